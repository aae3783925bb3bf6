#include "proxy/features/blocking/blocked_commands.h"

#include <algorithm>
#include <array>
#include <charconv>
#include <cstring>

#include "proxy/protocol/commands/reply.h"
#include "proxy/protocol/commands/service_reply.h"
#include "services/entity/entity_protocol.h"
#include "services/kv/kv_topics.h"
#include "services/redis/body.h"
#include "services/redis/call.h"
#include "services/redis/keys/put_back.h"
#include "services/redis/streams/stream_reads.h"
#include "statemachine/batch/enforced_settings.h"

namespace annulus::proxy {
namespace {

namespace kv = statemachine::kv;

constexpr Nanos kAttemptInterval = kSecond;
constexpr Nanos kDeferredMax = 10 * kMillisecond;
/// No hint says that a key has expired, so a waiter asks for its TTL. It does so only after this
/// time, which spares busy consumers the question. It is attempted this long after the expiry.
constexpr Nanos kExpiryDelay = 20 * kMillisecond;
/// A failover gives many hints for every topic, and each costs an attempt for every line.
constexpr Nanos kWakeAllInterval = 100 * kMillisecond;
/// After a pause of this process, an answer may be read before the event that its client has left.
constexpr Nanos kLateAnswer = 100 * kMillisecond;
constexpr std::uint32_t kWokenTogetherMax = 32;
/// Longer timeouts are as good as none, and would overflow.
constexpr std::uint64_t kTimeoutMsMax = std::uint64_t{1} << 40U;
/// Other commands with many keys have the same limit.
constexpr std::uint64_t kBlockingKeysMax = 65'535;
/// For each key a waiter has a line, a place in it, and entries in the lists of lines. The attempts
/// of XREAD also have an id in place of each "$".
constexpr std::uint64_t kBytesPerBlockedKey = 256;
/// Every waiter may have so much, so that large commands cannot keep ordinary ones from waiting.
constexpr std::uint64_t kUnchargedBytes = 16'384;
/// A stopping proxy answers this instead of closing the connection if the pipeline has written,
/// because the client's library would send those writes again.
constexpr std::string_view kStopping =
    "not executed: the proxy is stopping; connect to another one";

std::uint64_t count_keys(std::span<const std::byte> body) {
  const kv::redis::ParsedBody parsed(body);
  CHECK(parsed.valid());
  std::uint64_t keys = 0;
  for_each_key(parsed.command(), parsed.arguments(), [&keys](const kv::redis::Key&) { ++keys; });
  return keys;
}

/// Commands with the same number compete: if one finds nothing in a key, neither do the others.
std::uint64_t demand_of(const kv::redis::ParsedBody& parsed, std::uint64_t ticket) {
  const auto hash = [](std::string_view text) { return dataplane::hash_bytes(kv::as_bytes(text)); };
  const kv::redis::Arguments arguments = parsed.arguments();
  if (parsed.command().name == "xread") return ticket;
  if (parsed.command().name != "xreadgroup") return hash(parsed.command().group);
  const bool names_group_first = kv::redis::equals_ignoring_case(arguments[1], "group");
  return names_group_first ? ~hash(arguments[2]) : ticket;
}

kv::redis::BodyHead& head_of(std::vector<std::byte>& body) {
  return *reinterpret_cast<kv::redis::BodyHead*>(body.data());
}

/// Returns false unless the body is an XREADGROUP that now asks for fewer entries.
bool ask_for_fewer_entries(std::vector<std::byte>& body) {
  const kv::redis::ParsedBody parsed(body);
  const std::vector<std::string> words = with_smaller_count(parsed.command(), parsed.arguments());
  if (words.empty()) return false;
  const std::vector<std::string_view> arguments(words.begin(), words.end());
  const kv::redis::BodyHead head = parsed.head();
  body.resize(kv::redis::body_bytes(arguments));
  kv::redis::encode(head, arguments, body);
  return true;
}

}  // namespace

BlockedCommands::BlockedCommands(ThreadState& state, PerThread<BlockedCommands>& all,
                                 statemachine::Client& client, ClockSync& clock,
                                 ConnectionTable& connections, ReplyQueue& replies,
                                 Tracking& tracking, OverloadGate& gate)
    : state_(state),
      client_(client),
      clock_(clock),
      connections_(connections),
      replies_(replies),
      tracking_(tracking),
      gate_(gate) {
  all.push_back(this);
  connections.set_close_observer(*this);
}

std::string BlockedCommands::start(Connection& connection, std::uint32_t place,
                                   const Request& request, Nanos now) {
  clock_.tell_time(nullptr, now);
  // A TLS client can end its stream without closing its side of the TCP connection.
  if (connection.hung_up || connection.ended) {
    connections_.close_after_replies(connection, ProxyCounter::kCloseByClient);
    return {};
  }
  // A worker that took a job now might not have the time to record it.
  if (state_.is_draining) {
    if (connection.pipeline.has_written()) {
      return connection.pipeline.refuse(kStopping, Retry::kByApplication);
    }
    connections_.close_after_replies(connection, ProxyCounter::kCloseShutdown);
    return {};
  }
  std::vector<std::byte> body(request.body_bytes());
  request.encode(body);
  const bool reads_events = request.shape() == ReplyShape::kEvents;
  const std::uint64_t keys = reads_events ? 1 : count_keys(body);
  if (keys > kBlockingKeysMax) return "ERR too many keys: one command may name at most 65535";
  const std::uint64_t bytes = body.size() + keys * kBytesPerBlockedKey;
  const std::uint64_t charged_bytes = bytes - std::min(bytes, kUnchargedBytes);
  if (!state_.shared.long_input_budget.take(charged_bytes)) {
    return "ERR command is too large: the proxy's memory for long and blocked commands is used "
           "up; wait for fewer keys at a time, or try again later";
  }
  connection.parked = true;
  connection.waiter = ++ticket_last_;
  Waiter& waiter = waiters_[ticket_last_];
  waiter.ticket = ticket_last_;
  waiter.connection = &connection;
  waiter.body = std::move(body);
  waiter.charged_bytes = charged_bytes;
  waiter.place = place;
  waiter.service = request.service();
  waiter.kind = gate_.kind_of(connection, request.translation().arguments());
  waiter.muted = connection.muted();
  waiter.arrived_at = now;
  waiter.ends_at = now + state_.options.deadline;
  reads_events ? wait_for_events(waiter, request) : join_lines(waiter);
  // All threads read the flags beside this one, so it is written only once.
  std::atomic<bool>& serves_job_queues = state_.shared.serves_job_queues;
  if (waiter.flags != statemachine::kReadOnly &&
      !serves_job_queues.load(std::memory_order_relaxed)) {
    serves_job_queues.store(true, std::memory_order_relaxed);
  }
  if (std::ranges::any_of(waiter.lines,
                          [this](auto line) { return is_being_woken(line->second); })) {
    set_timer(waiter, now + kDeferredMax);
  } else {
    queue(waiter);
    send_queued(now);
  }
  return {};
}

void BlockedCommands::join_lines(Waiter& waiter) {
  head_of(waiter.body).flags |= kv::redis::kMayBlock;
  const kv::redis::ParsedBody parsed(waiter.body);
  const kv::redis::CommandInfo& command = parsed.command();
  waiter.flags = command.has(kv::redis::kWrites) ? 0 : statemachine::kReadOnly;
  waiter.removes_elements = UndeliveredElements::removes_elements(command);
  waiter.reads_group = command.name == "xreadgroup";
  const std::uint64_t demand = demand_of(parsed, waiter.ticket);
  const bool has_destination = command.name == "blmove" || command.name == "brpoplpush";
  for_each_key(command, parsed.arguments(), [&](const kv::redis::Key& key) {
    if (has_destination && !waiter.lines.empty()) return;
    join_line(waiter, kv::topic_of(kv::StoredKey(parsed.head().database, key.name)), demand);
  });
}

void BlockedCommands::join_line(Waiter& waiter, std::uint64_t topic, std::uint64_t demand) {
  const auto [line, is_new] = lines_.try_emplace({topic, demand});
  if (is_new) client_.listen(topic);
  if (line->second.waiters.insert(waiter.ticket).second) waiter.lines.push_back(line);
}

/// Subscribers do not compete, so each has a line of its own.
void BlockedCommands::wait_for_events(Waiter& waiter, const Request& request) {
  const redis::Arguments arguments = request.translation().arguments();
  const ServiceRequest& read = request.service_request();
  waiter.events =
      std::make_unique<EventWait>(EventWait{std::string(arguments[1]), std::string(arguments[2]),
                                            read.count(), read.block_ms().value_or(0)});
  waiter.flags = statemachine::kReadOnly;
  join_line(waiter, statemachine::entity::event_topic(waiter.service, arguments[2]), waiter.ticket);
}

bool BlockedCommands::is_permitted(const Connection& connection, const User& user) const {
  const Waiter& waiter = waiters_.at(connection.waiter);
  if (waiter.events != nullptr) {
    const std::array<std::string_view, 4> words{"service.events", waiter.events->service_name,
                                                waiter.events->entity, "$"};
    return !user.permissions.check(*find_command(words[0]), words);
  }
  const redis::ParsedBody parsed(waiter.body);
  return !user.permissions.check(parsed.command(), parsed.arguments());
}

bool BlockedCommands::is_being_woken(const Line& line) const {
  const Waiter& first = waiters_.at(*line.waiters.begin());
  return first.connection->blocked && (line.may_have_changed || first.is_attempting());
}

bool BlockedCommands::unblock(std::uint64_t client_id, bool with_error) {
  const std::span<Connection> all = connections_.all();
  const auto target = std::ranges::find(all, client_id, &Connection::id);
  if (target == all.end() || !target->blocked) return false;
  end_early(*target, with_error ? Ending::kUnblockedError : Ending::kTimeout);
  return true;
}

void BlockedCommands::end_for_stop(Connection& connection) {
  if (connection.pipeline.has_written()) return end_early(connection, Ending::kStopping);
  connections_.close_after_replies(connection, ProxyCounter::kCloseShutdown);
}

void BlockedCommands::end_early(Connection& connection, Ending ending) {
  Waiter& waiter = waiters_.at(connection.waiter);
  waiter.ending = std::max(waiter.ending, ending);
  waiter.ends_at = 0;
  if (waiter.state != State::kInFlight) end_unserved(waiter);
}

void BlockedCommands::forget(Connection& connection) {
  Waiter& waiter = waiters_.at(connection.waiter);
  if (waiter.state == State::kInFlight && waiter.removes_elements) {
    undelivered_.adopt(tag_for(waiter.ticket), std::move(waiter.body));
  }
  remove(waiter);
}

void BlockedCommands::on_hint(std::uint64_t topic, Nanos now) {
  if (topic == consensus::kEveryTopic && !lines_.empty()) {
    wake_all_at_ = std::max(now, woke_all_at_ + kWakeAllInterval);
  }
  for (auto line = lines_.lower_bound({topic, 0});
       line != lines_.end() && line->first.first == topic; ++line) {
    line->second.has_hint = true;
    note_change(line);
  }
}

void BlockedCommands::note_change(Lines::iterator line) {
  line->second.may_have_changed = true;
  lines_to_wake_.push_back(line->first);
}

void BlockedCommands::poll(Nanos now) {
  if (now >= wake_all_at_) {
    wake_all_at_ = kNever;
    woke_all_at_ = now;
    for (auto line = lines_.begin(); line != lines_.end(); ++line) note_change(line);
  }
  while (!timers_.empty() && timers_.begin()->first <= now) {
    on_timer(waiters_.at(timers_.begin()->second), now);
  }
  for (const Lines::key_type& key : lines_to_wake_) {
    if (const auto line = lines_.find(key); line != lines_.end()) wake(line->second, now);
  }
  lines_to_wake_.clear();
  if (undelivered_.has_unsent()) undelivered_.send(sessions_, now);
  send_queued(now);
}

Nanos BlockedCommands::deadline(Nanos now) const {
  if (!lines_to_wake_.empty()) return now;
  const Nanos timer = timers_.empty() ? kNever : timers_.begin()->first;
  return std::min({timer, wake_all_at_, undelivered_.deadline(now),
                   queued_.empty() ? kNever : now + kMillisecond});
}

/// Nobody overtakes a waiter whose attempt may have come too early. Its answer wakes the line
/// again.
void BlockedCommands::wake(Line& line, Nanos now) {
  if (!line.may_have_changed) return;
  std::uint32_t left = std::max(line.successes, 1U);
  for (const Ticket ticket : line.waiters) {
    Waiter& waiter = waiters_.at(ticket);
    if (left-- == 0 || waiter.is_attempting()) break;
    clock_.tell_time(nullptr, now);
    queue(waiter);
  }
}

void BlockedCommands::queue(Waiter& waiter) {
  waiter.follows_hint = false;
  for (const Lines::iterator line : waiter.lines) {
    waiter.follows_hint |= line->second.has_hint;
    if (*line->second.waiters.begin() != waiter.ticket) continue;
    line->second.may_have_changed = line->second.has_hint = false;
  }
  if (waiter.connection->blocked) {
    // A tag rule, a split or a merge may have moved its keys. The replicas refuse separated ones.
    const std::uint32_t place = client_.place_of(waiter.service, waiter.body);
    if (place != statemachine::PartitionMap::kNowhere) waiter.place = place;
  }
  waiter.state = State::kQueued;
  set_timer(waiter, waiter.ends_at);
  queued_.push_back(waiter.ticket);
}

void BlockedCommands::send_queued(Nanos now) {
  for (std::size_t left = queued_.size(); left != 0; --left, queued_.pop_front()) {
    const auto found = waiters_.find(queued_.front());
    if (found != waiters_.end() && !attempt(found->second, now)) return;
  }
}

void BlockedCommands::resume(Connection& connection, Nanos now) {
  Waiter& waiter = waiters_.at(connection.waiter);
  CHECK(waiter.state == State::kHeld);
  waiter.state = State::kQueued;
  if (!attempt(waiter, now)) queued_.push_back(waiter.ticket);
}

/// Returns false if the waiter is still queued, because the sessions have no room.
bool BlockedCommands::attempt(Waiter& waiter, Nanos now) {
  Connection& connection = *waiter.connection;
  if (connection.closing) {  // It was aborted, and is not freed yet.
    on_closing(connection);
    return true;
  }
  // A revoked waiter is closed or gets a new grant as soon as the proxy has read the settings.
  if (sessions_.is_down(waiter.place) || waiter.revoked_grant == connection.grant) {
    queued_.push_back(waiter.ticket);
    return true;
  }
  // Many attempts that find nothing must not raise the limit for those that find much.
  const auto kind = static_cast<std::uint16_t>(OverloadGate::kind_at(waiter.place, waiter.kind) |
                                               (waiter.follows_hint ? statemachine::kFollowUp : 0));
  if (!gate_.admits(connection, kind, now)) {
    waiter.state = State::kHeld;
    gate_.enqueue(connection, kNever, now);  // The waiter's own timer ends its wait.
    return true;
  }
  if (waiter.events == nullptr) {
    head_of(waiter.body).time = static_cast<std::uint64_t>(clock_.time().now_ms());
  }
  if (waiter.flags != statemachine::kReadOnly) set_events(head_of(waiter.body), state_.events);
  const statemachine::SubmitOutcome outcome =
      sessions_.submit({waiter.place, waiter.flags, connection.index, tag_for(waiter.ticket),
                        waiter.body, waiter.service, connection.grant, kind},
                       now);
  if (outcome == statemachine::SubmitOutcome::kBusy) return false;
  waiter.state = State::kInFlight;
  waiter.sent_grant = connection.grant;
  set_timer(waiter, kNever);
  if (outcome == statemachine::SubmitOutcome::kTooLarge) {
    on_answer({.tag = waiter.ticket, .status = statemachine::CommandStatus::kTooLarge}, now);
  }
  return true;
}

void BlockedCommands::on_answer(const statemachine::Completion& completion, Nanos now) {
  using statemachine::CommandStatus;
  const auto found = waiters_.find(id_of(completion) & ~kExpiryIdBit);
  if (found == waiters_.end()) return undelivered_.on_answer(completion, now);
  Waiter& waiter = found->second;
  if ((id_of(completion) & kExpiryIdBit) != 0) {
    return learn_expiry(waiter, kv::as_text(completion.reply), now);
  }
  Connection& client = *waiter.connection;
  if (waiter.removes_elements && completion.latency > kLateAnswer && client.has_hung_up()) {
    connections_.abort(client, ProxyCounter::kCloseByClient);
  }
  if (waiter.removes_elements && (client.hung_up || client.ended || client.aborted)) {
    forget(client);
    return undelivered_.on_answer(completion, now);
  }
  const bool is_revoked = completion.status == statemachine::kGrantRevoked;
  if (is_revoked) waiter.revoked_grant = waiter.sent_grant;
  if (is_revoked || completion.status == CommandStatus::kNoSuchSession) {  // It was not executed.
    return now >= waiter.ends_at ? end_unserved(waiter) : queue(waiter);
  }
  if (waiter.events != nullptr) return on_events(waiter, completion, now);
  if (completion.status == CommandStatus::kNoSpace && now < waiter.ends_at &&
      ask_for_fewer_entries(waiter.body)) {
    return queue(waiter);
  }
  if (completion.status == CommandStatus::kNotFound &&
      completion.reply.size() >= sizeof(kv::redis::BlockedHead)) {
    return on_blocked(waiter, kv::as_text(completion.reply), now);
  }
  for (const Lines::iterator line : waiter.lines) {
    line->second.successes = std::min(line->second.successes + 1, kWokenTogetherMax);
  }
  client.pipeline.on_sent(waiter.flags != statemachine::kReadOnly);
  std::string_view reply = kv::as_text(completion.reply);
  if (waiter.removes_elements) kv::redis::take_expiry_note(reply);
  if (!waiter.muted) replies_.send(client, reply, completion.status);
  if (client.tracker != nullptr) tracking_.on_unblocked(client);
  remove(waiter);
}

void BlockedCommands::on_events(Waiter& waiter, const statemachine::Completion& completion,
                                Nanos now) {
  namespace entity = statemachine::entity;
  const std::string_view answer = kv::as_text(completion.reply);
  const bool is_ok = completion.status == statemachine::CommandStatus::kOk;
  const auto page = is_ok ? entity::decode_events(answer) : std::nullopt;
  std::string reply = events_reply(completion.status, answer);
  if (page && page->events.empty()) {
    EventWait& wait = *waiter.events;
    wait.timeout_reply = std::move(reply);
    // Another attempt from "$" would miss the events in between.
    const std::string retry = entity::read_events_request(wait.entity, page->next, wait.count);
    const kv::Bytes bytes = kv::as_bytes(retry);
    waiter.body.assign(bytes.begin(), bytes.end());
    return keep_waiting(waiter, wait.timeout_ms, now);
  }
  if (!waiter.muted) replies_.send(*waiter.connection, reply);
  if (waiter.connection->tracker != nullptr) tracking_.on_unblocked(*waiter.connection);
  remove(waiter);
}

void BlockedCommands::on_blocked(Waiter& waiter, std::string_view answer, Nanos now) {
  kv::redis::BlockedHead head{};
  std::memcpy(&head, answer.data(), sizeof head);
  if (const kv::Bytes retry = kv::as_bytes(answer.substr(sizeof head)); !retry.empty()) {
    waiter.body.resize(sizeof(kv::redis::BodyHead));
    waiter.body.insert(waiter.body.end(), retry.begin(), retry.end());
  }
  head_of(waiter.body).flags |= kv::redis::kHasWaited;
  keep_waiting(waiter, head.timeout_ms, now);
}

void BlockedCommands::keep_waiting(Waiter& waiter, std::uint64_t timeout_ms, Nanos now) {
  if (!std::exchange(waiter.connection->blocked, true) && waiter.ending < Ending::kStopping) {
    waiter.ends_at = timeout_ms == 0 || timeout_ms > kTimeoutMsMax
                         ? kNever
                         : waiter.arrived_at + static_cast<Nanos>(timeout_ms) * kMillisecond;
  }
  waiter.state = State::kWaiting;
  for (const Lines::iterator line : waiter.lines) {
    line->second.successes = 0;
    if (line->second.may_have_changed) lines_to_wake_.push_back(line->first);
  }
  if (now >= waiter.ends_at) return end_unserved(waiter);
  waiter.will_ask_expiry = waiter.reads_group;
  set_timer(waiter,
            std::min(waiter.ends_at, now + (waiter.reads_group ? kExpiryDelay : kAttemptInterval)));
}

void BlockedCommands::set_timer(Waiter& waiter, Nanos at) {
  if (waiter.timer != kNever) timers_.erase({waiter.timer, waiter.ticket});
  waiter.timer = at;
  if (at != kNever) timers_.emplace(at, waiter.ticket);
}

void BlockedCommands::on_timer(Waiter& waiter, Nanos now) {
  if (waiter.state == State::kDeferred) {
    waiter.ends_at = now + state_.options.deadline;
    return queue(waiter);
  }
  if (now >= waiter.ends_at) return end_unserved(waiter);
  if (std::exchange(waiter.will_ask_expiry, false)) {
    ask_expiry(waiter, now);
  } else {
    for (const Lines::iterator line : waiter.lines) {
      if (*line->second.waiters.begin() == waiter.ticket) note_change(line);
    }
  }
  set_timer(waiter, std::min(waiter.ends_at, now + kAttemptInterval));
}

/// A question that cannot be sent now is left out, because the next attempt finds the expiry too.
void BlockedCommands::ask_expiry(const Waiter& waiter, Nanos now) {
  const kv::redis::ParsedBody parsed(waiter.body);
  const kv::redis::BodyHead head{.database = parsed.head().database,
                                 .time = static_cast<std::uint64_t>(clock_.time().now_ms())};
  std::uint32_t questions_left = kSessions.window;
  for_each_key(parsed.command(), parsed.arguments(), [&](const kv::redis::Key& key) {
    if (questions_left == 0) return;
    --questions_left;
    const std::array<std::string_view, 2> question{"PTTL", key.name};
    std::vector<std::byte> body(kv::redis::body_bytes(question));
    kv::redis::encode(head, question, body);
    sessions_.submit(
        {waiter.place, statemachine::kReadOnly, state_.options.stream(OwnStream::kReads),
         tag_for(kExpiryIdBit | waiter.ticket), body},
        now);
  });
}

void BlockedCommands::learn_expiry(Waiter& waiter, std::string_view reply, Nanos now) {
  constexpr std::int64_t kNoTtl = -1;
  std::int64_t ttl_ms = kNoTtl;
  if (reply.starts_with(':'))
    std::from_chars(reply.data() + 1, reply.data() + reply.size(), ttl_ms);
  if (waiter.state != State::kWaiting || ttl_ms == kNoTtl ||
      ttl_ms > kAttemptInterval / kMillisecond) {
    return;
  }
  const Nanos expired_at = now + std::max<std::int64_t>(ttl_ms, 0) * kMillisecond;
  set_timer(waiter, std::min(waiter.timer, expired_at + kExpiryDelay));
}

void BlockedCommands::end_unserved(Waiter& waiter) {
  Connection& connection = *waiter.connection;
  std::string reply = connection.resp3 ? "_\r\n" : "*-1\r\n";
  if (waiter.ending == Ending::kUnblockedError) {
    reply = "-UNBLOCKED client unblocked via CLIENT UNBLOCK\r\n";
  } else if (waiter.ending == Ending::kStopping) {
    reply = "-" + connection.pipeline.refuse(kStopping, Retry::kByApplication) + "\r\n";
  } else if (!connection.blocked && waiter.state == State::kHeld && !state_.refuses_commands) {
    constexpr ProxyCounter kCounter = ProxyCounter::kRefusedOverload;
    state_.counters[kCounter].add(waiter.ending == Ending::kTimeout ? 1 : 0);
    reply =
        "-" + connection.pipeline.refuse(kTooManyCostly, Retry::kByApplication, kCounter) + "\r\n";
  } else if (!connection.blocked) {
    reply = "-" +
            connection.pipeline.refuse(kNotTakenInTime, Retry::kByLibrary,
                                       ProxyCounter::kNotAcceptedInTime) +
            "\r\n";
  } else if (waiter.events != nullptr) {
    reply = waiter.events->timeout_reply;
  }
  if (waiter.ending != Ending::kHungUp && !waiter.muted) replies_.send(connection, reply);
  if (connection.tracker != nullptr) tracking_.on_unblocked(connection);
  remove(waiter);
}

void BlockedCommands::remove(Waiter& waiter) {
  for (const Lines::iterator line : waiter.lines) {
    line->second.waiters.erase(waiter.ticket);
    if (line->second.waiters.empty()) {
      client_.unlisten(line->first.first);
      lines_.erase(line);
    } else if (line->second.may_have_changed || waiter.is_attempting()) {
      // Its attempt stood for the whole line, and has not shown that the key is empty.
      note_change(line);
    }
  }
  set_timer(waiter, kNever);
  gate_.withdraw(*waiter.connection);
  state_.shared.long_input_budget.give_back(waiter.charged_bytes);
  waiter.connection->waiter = 0;
  waiter.connection->blocked = false;
  connections_.resume(*waiter.connection);
  waiters_.erase(Ticket{waiter.ticket});
}

}  // namespace annulus::proxy
