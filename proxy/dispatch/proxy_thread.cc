#include "proxy/dispatch/proxy_thread.h"

#include <algorithm>
#include <utility>

#include "proxy/connections/logins.h"

namespace annulus::proxy {
namespace {

using statemachine::CommandStatus;
using statemachine::Completion;

constexpr Nanos kMaintenanceInterval = 10 * kMillisecond;
/// The thread sleeps at most this long if its transport has no descriptor that could wake it.
constexpr Nanos kBlindSleepMax = 100 * kMicrosecond;
constexpr std::uint32_t kServedPerTurnMax = 256;
/// Each send is a system call of some microseconds, and new commands wait for the end of the turn.
constexpr std::uint32_t kFlushedPerTurnMax = 64;
/// A turn serves no further connection after this many commands, which fill a few batches. Their
/// values are then still in the cache for the next stages on this core, and the first clients get
/// their replies while the next are served.
constexpr std::uint64_t kCommandsPerTurn = 192;
/// An empty input buffer keeps at most this much memory, while it is open and after it is closed.
constexpr std::uint32_t kInputKeptMax = 196'608;
constexpr std::uint32_t kClosedInputKeptMax = 16'384;
/// So many larger buffers are retained for up to a second. Otherwise a client that sends one long
/// command after another would cause a page fault for every 4 KiB.
constexpr std::size_t kInputsRetainedMax = 32;

statemachine::ClientOptions with_sessions(statemachine::ClientOptions client,
                                          const ProxyOptions& options) {
  const std::uint32_t places = client.map != nullptr ? client.map->partitions() : 1;
  const std::uint32_t sessions =
      options.sessions + SessionPool::kLongSessions +
      places * (BlockedCommands::kSessions.sessions_max + HubClient::kSessions.sessions_max);
  // The client has to find a group down before the commands for the others time out.
  if (places > 1) client.deadline = options.deadline;
  client.sessions_max = std::max(client.sessions_max, 2 * sessions);
  client.session_window_max =
      std::max({client.session_window_max, options.session_window, HubClient::kSessions.window});
  client.ordered_streams = options.stream(OwnStream::kChanges) + 1;
  client.streams = options.stream(OwnStream::kCount);
  client.reports_load = false;   // The proxy has its own counters.
  client.reorders_reads = true;  // Neither the connections nor the jobs wait for each other.
  return client;
}

std::string stage_name(const ThreadState& state) {
  const std::vector<ThreadState*>& threads = state.shared.threads;
  const auto index = std::ranges::find(threads, &state) - threads.begin();
  return index == 0 ? "proxy" : "proxy" + std::to_string(index + 1);
}

}  // namespace

ProxyThread::ProxyThread(ThreadState& state, ThreadParts& parts, Listener* listener,
                         const ThreadClient& client, const consensus::Configuration& configuration)
    : state_(state),
      parts_(parts),
      listener_(listener),
      name_(stage_name(state)),
      client_(with_sessions(client.options, state.options), configuration, *client.transport,
              *this),
      submitter_(state, client_, sessions_, clock_, memory_, replies_, publishers_, settings_,
                 gate_, statemachine::whole_body_bytes_max(client.options.value_bytes_max)) {
  retained_inputs_.reserve(kInputsRetainedMax);
  if (has_founding_partitions(client_)) state.partitions = client_.map()->partitions();
}

ProxyThread::~ProxyThread() {
  for (Connection& connection : connections_.all()) {
    connection.close_reason = ProxyCounter::kCloseShutdown;
    if (connection.open()) destroy(connection);
  }
}

Status ProxyThread::open() {
  if (Status opened = connections_.open(); !opened) return opened;
  if (transport_descriptor_ >= 0) connections_.watch(transport_descriptor_);
  if (listener_ == nullptr) return {};
  listener_->attach(connections_);
  if (state_.options.sentinel) {
    client_.attach(beacons_);
    sentinel_ = std::make_unique<Sentinel>(*state_.options.sentinel, beacons_, state_, connections_,
                                           replies_, local_);
    dispatcher_.set_sentinel(*sentinel_);
  }
  return {};
}

dataplane::PollResult ProxyThread::poll(Nanos now, std::uint32_t budget) {
  if (state_.shared.pauses_wanted.load(std::memory_order_relaxed) != 0) return {0, now};
  const dataplane::TurnGap::Turn own(state_.turn_gap);
  return own ? turn(now, budget) : dataplane::PollResult{0, now};
}

dataplane::PollResult ProxyThread::turn(Nanos now, std::uint32_t budget) {
  if (state_.started_at == kNever) {
    state_.started_at = now;
    maintained_at_ = now - kMaintenanceInterval;
  }
  if (now - maintained_at_ >= kMaintenanceInterval) maintain(now);
  if (std::exchange(has_closed_waiter_, false)) drop_closed_waiters();
  const ConnectionTable::Events events = connections_.poll_events(now);
  if (listener_ != nullptr) listener_->poll(events.can_accept, now);
  jobs_.poll<TurnPhase::kBeforeCommands>(now);
  retry_in_order(WaitsFor::kCluster, now);
  retry_in_order(WaitsFor::kLongSession, now);
  if (gate_.has_waiters()) retry_admitted(now);
  has_answers_ = false;
  std::uint32_t served = serve_publishers(now);
  served += serve_ready(now);
  jobs_.poll<TurnPhase::kAfterCommands>(now);
  const dataplane::PollResult client = client_.poll(now, budget);
  state_.acceptors = client_.acceptors();
  state_.group_starts =
      client_.has_places() ? static_cast<std::uint32_t>(client_.group_starts()) : 1;
  jobs_.poll<TurnPhase::kAfterAnswers>(now);
  if (sentinel_ != nullptr) sentinel_->poll(health_.is_confirmed(), now);
  connections_.close_inactive(memory_.is_short(), now);
  const std::uint32_t flushed = std::min(connections_.dirty().size(), kFlushedPerTurnMax);
  served += flushed;
  // A connection that becomes dirty in this loop, or has more to send, waits for the next turn.
  for (std::uint32_t count = flushed; count > 0; --count) {
    Connection& connection = connections_.dirty().pop();
    if (connection.open()) flush(connection, now);
  }
  memory_.poll(now);
  const std::uint32_t work = events.count + served + client.work;
  if (work != 0 && served == 0) ++upkeep_turns_;
  return {work, next_deadline(now, client.deadline)};
}

void ProxyThread::maintain(Nanos now) {
  maintained_at_ = now;
  state_.statistics.sample(now);
  sessions_.maintain(now);
  follow_store_limit();
  SharedState& shared = state_.shared;
  for (std::size_t i = 0; state_.is_first() && i < shared.totals.values().size(); ++i) {
    const auto counter = static_cast<ProxyCounter>(i);
    shared.totals[counter].set(total_count(shared, counter));
  }
  if (now - inputs_trimmed_at_ >= kSecond) {
    inputs_trimmed_at_ = now;
    for (Connection* const connection : retained_inputs_) {
      if (connection->input.stored().empty()) trim_input(*connection, kInputKeptMax);
    }
    retained_inputs_.clear();
  }
  if (now - memory_trimmed_at_ < kSecond) return;
  submitter_.trim_memory();
  if (memory_.chunks().trim()) memory_trimmed_at_ = now;
}

Nanos ProxyThread::next_deadline(Nanos now, Nanos client_deadline) const {
  if (connections_.has_work()) return now;
  Nanos deadline = std::min(
      {client_deadline, maintained_at_ + kSecond, jobs_.deadline(now), memory_.deadline()});
  if (listener_ != nullptr) deadline = std::min(deadline, listener_->deadline());
  if (sentinel_ != nullptr) deadline = std::min(deadline, sentinel_->deadline(now));
  for (const WaitQueue& waiting : waiting_) {
    if (waiting.empty()) continue;
    if (has_answers_ || has_closed_waiter_) return now;
    deadline = std::min(deadline, waiting.front().waiting_since + state_.options.deadline);
  }
  if (gate_.has_waiters()) deadline = has_answers_ ? now : std::min(deadline, gate_.deadline());
  return transport_descriptor_ < 0 ? std::min(deadline, now + kBlindSleepMax) : deadline;
}

void ProxyThread::enqueue(Connection& connection, Nanos now) {
  if (connection.waits_for != WaitsFor::kAdmission) {
    return queue_for(connection.waits_for).push(connection);
  }
  gate_.enqueue(connection, connection.waiting_since + state_.options.deadline, now);
}

/// The next connection in the same place must not inherit the wait.
void ProxyThread::drop_closed_waiters() {
  for (WaitQueue& waiting : waiting_) {
    for (std::uint32_t left = waiting.size(); left != 0; --left) {
      if (Connection& each = waiting.pop(); each.takes_commands()) waiting.push(each);
    }
  }
}

/// Returns whether the connection has to wait again. A command's deadline starts when it is next.
bool ProxyThread::retry(Connection& connection, Nanos now) {
  if (!connection.takes_commands()) return false;
  if (now - connection.waiting_since >= state_.options.deadline) connection.refuse_next = true;
  const dataplane::Counter& sent = state_.counters[ProxyCounter::kCommandsReplicated];
  const std::uint64_t sent_before = sent.get();
  const bool waits = serve(connection, now) == Progress::kWaiting;
  if (waits && sent.get() != sent_before) connection.waiting_since = now;
  return waits;
}

/// Serves the connections in the order in which they began to wait, until one must wait again.
void ProxyThread::retry_in_order(WaitsFor reason, Nanos now) {
  WaitQueue& waiting = queue_for(reason);
  while (!waiting.empty()) {
    Connection& connection = waiting.front();
    const bool waits = retry(connection, now);
    if (waits && connection.waits_for == reason) return;
    waiting.pop();
    if (waits) enqueue(connection, now);
  }
}

void ProxyThread::retry_admitted(Nanos now) {
  gate_.begin_round(has_answers_, now);
  while (Connection* const connection = gate_.next(now)) {
    if (connection->waiter != 0) {
      blocked_.resume(*connection, now);
    } else if (retry(*connection, now)) {
      enqueue(*connection, now);
    }
  }
}

/// Publishers that have waited come before new ones. They queue again if they have more to send.
std::uint32_t ProxyThread::serve_publishers(Nanos now) {
  std::uint32_t served = 0;
  for (; Connection* const connection = publishers_.release(now); ++served) {
    connections_.resume(*connection);
    serve_or_queue(*connection, now);
  }
  return served;
}

std::uint32_t ProxyThread::serve_ready(Nanos now) {
  const CommandStatistics& statistics = state_.statistics;
  const std::uint64_t enough = statistics.commands() + kCommandsPerTurn;
  const std::uint32_t count = std::min(connections_.ready().size(), kServedPerTurnMax);
  std::uint32_t served = 0;
  for (; served < count && statistics.commands() < enough; ++served)
    serve_or_queue(connections_.ready().pop(), now);
  return served;
}

void ProxyThread::serve_or_queue(Connection& connection, Nanos now) {
  // A blocked connection runs no command, but only a read shows that its TLS client has left.
  if (!connection.takes_commands() || (connection.is_waiting() && connection.waiter == 0)) return;
  if (serve(connection, now) != Progress::kWaiting) return;
  state_.counters[ProxyCounter::kBackPressure].add();
  connection.waiting_since = now;
  enqueue(connection, now);
}

Progress ProxyThread::serve(Connection& connection, Nanos now) {
  if (connection.write_blocked && is_anonymous(state_, connection)) return Progress::kPaused;
  Progress progress = Progress::kStarved;
  std::string_view stored = connection.input.stored();
  if (!stored.empty() && stored.size() >= connection.parser.needed()) {
    progress = dispatcher_.run(connection, stored, now);
    connection.input.keep(stored);
    if (stored.empty()) retain_or_trim_input(connection);
  }
  if (progress == Progress::kStarved && connection.readable) progress = receive(connection, now);
  const bool is_starved = progress == Progress::kStarved;
  if (connection.is_idle()) connection.pipeline.on_idle(now);
  if (is_starved && connection.ended) {
    connections_.close_after_replies(connection, ProxyCounter::kCloseByClient);
  } else if (progress == Progress::kYielded || (is_starved && connection.readable)) {
    connections_.ready().push(connection);
  }
  return progress;
}

/// Reads from the socket once, and runs the commands that are then complete.
Progress ProxyThread::receive(Connection& connection, Nanos now) {
  if (connection.input.is_full() && !connection.input.grow(state_.shared.long_input_budget)) {
    connection.parser.skip_command();
    return Progress::kYielded;
  }
  const std::size_t stored = connection.input.stored().size();
  std::span<char> buffer = connection.input.prepare_read(read_buffer_);
  if (is_anonymous(state_, connection)) [[unlikely]] {
    if (stored >= kAnonymousInputBytesMax) {
      replies_.answer_error(connection, kLongAnonymousCommand);
      connections_.close_after_replies(connection, ProxyCounter::kCloseProtocolError);
      return Progress::kClosing;
    }
    buffer = buffer.first(kAnonymousInputBytesMax);
  }
  const std::optional<std::size_t> added = connection.read(buffer.subspan(stored));
  if (!added) {
    connections_.abort(connection, connection.close_reason);
    return Progress::kClosing;
  }
  // No event reports TLS's close_notify as a hang-up.
  if (connection.ended && connection.waiter != 0) {
    connections_.close_after_replies(connection, ProxyCounter::kCloseByClient);
  }
  state_.counters[ProxyCounter::kBytesIn].add(*added);
  connection.bytes_since_progress += *added;
  connection.active_at = now;
  connection.has_checked_border = false;
  connection.pipeline.on_input(*added, now);
  std::string_view input(buffer.data(), stored + *added);
  const bool may_have_command = *added > 0 && input.size() >= connection.parser.needed();
  const Progress progress =
      may_have_command ? dispatcher_.run(connection, input, now) : Progress::kStarved;
  connection.input.keep(input);
  if (input.empty()) retain_or_trim_input(connection);
  return progress;
}

void ProxyThread::retain_or_trim_input(Connection& connection) {
  if (connection.input.peak_bytes() <= kInputKeptMax) return;
  // Memory beyond the connection's block is taken from a budget that others may need.
  if (connection.input.is_long()) return trim_input(connection, kInputKeptMax);
  if (std::ranges::count(retained_inputs_, &connection) != 0) return;
  if (retained_inputs_.size() == kInputsRetainedMax) return trim_input(connection, kInputKeptMax);
  retained_inputs_.push_back(&connection);
}

void ProxyThread::trim_input(Connection& connection, std::uint32_t kept_bytes_max) {
  if (connection.input.peak_bytes() <= kept_bytes_max) return;
  if (connection.input.is_long()) dispatcher_.trim_memory();
  connection.input.release(state_.shared.long_input_budget);
}

void ProxyThread::flush(Connection& connection, Nanos now) {
  if (connection.aborted) return destroy(connection);
  if (!connection.out.empty() && !connection.write_blocked) {
    const std::optional<std::size_t> taken = connection.write();
    if (!taken) return destroy(connection);
    connection.out.consume(memory_.chunks(), *taken);
    state_.counters[ProxyCounter::kBytesOut].add(*taken);
    connection.active_at = now;
    if (connection.write_blocked) {
      memory_.note_stall(connection, now);
    } else if (!connection.out.empty()) {
      connections_.dirty().push(connection);
    }
  }
  if (connection.is_idle()) connection.pipeline.on_idle(now);
  if (connection.closing) {
    // The client of a stopping proxy may still be sending. Closing a socket with unread input
    // discards the replies that the kernel has not delivered yet.
    const bool must_deliver = connection.close_reason == ProxyCounter::kCloseShutdown;
    if (connection.pending == 0 && !connection.parked && connection.out.empty() &&
        (!must_deliver || connection.bytes_delivered() == connection.bytes_sent)) {
      destroy(connection);
    }
  } else if (connection.flushes_until_move != 0 && move_if_due(connection)) {
    return;
  } else if (!connection.is_waiting() &&
             (connection.readable || connection.ended || !connection.input.stored().empty())) {
    connections_.ready().push(connection);  // It may have been paused for these replies.
  }
}

/// A connection moves to the first thread for a blocking command. It leaves again after many
/// replies without one, or else a pool whose connections block now and then would all end up there.
bool ProxyThread::move_if_due(Connection& connection) {
  if (connection.flushes_until_move > 1) {
    --connection.flushes_until_move;
    return false;
  }
  const bool is_idle = connection.pending == 0 && !connection.parked && connection.out.empty();
  if (!is_idle || !connection.can_move()) return false;
  connection.flushes_until_move = 0;
  ConnectionTable& target =
      state_.is_first() ? connections_.least_loaded() : *parts_.tables.front();
  if (&target == &connections_) return false;
  connection.is_unrestricted = false;  // AccessControl must look at it on the other thread.
  connections_.move(connection, target);
  return true;
}

void ProxyThread::destroy(Connection& connection) {
  // The client may connect again as soon as it sees the close, and the first thread must have room.
  --state_.shared.clients_open(connection.is_sentinel);
  connection.close_socket();
  has_closed_waiter_ |= connection.queued.waiting;
  gate_.withdraw(connection);
  if (connection.waiter != 0) blocked_.forget(connection);
  if (connection.is_sentinel) sentinel_->forget(connection);
  subscribers_.forget(connection);
  tracking_.forget(connection);
  replies_.forget(connection);
  monitors_.forget(connection);
  client_.forget_unsettled_writes(connection.index);
  connection.discard_transaction(memory_.chunks());
  trim_input(connection, kClosedInputKeptMax);
  connections_.release(connection);
}

void ProxyThread::on_completions(std::span<const Completion> completions, Nanos now) {
  has_answers_ = true;
  for (const Completion& completion : completions) {
    if (BackgroundJob::is_job_tag(completion.tag)) {
      if (completion.status == statemachine::kGrantRevoked) settings_.request_reading();
      jobs_.on_answer(completion, now);
      continue;
    }
    const CommandStatus status = completion.status;
    publishers_.on_completed(static_cast<std::uint32_t>(completion.tag));
    if (status != CommandStatus::kOk && status != CommandStatus::kNotFound &&
        status != CommandStatus::kRefused) {
      Connection* const connection = replies_.connection_of(completion.tag);
      if (status == CommandStatus::kTryAgain && connection != nullptr &&
          submitter_.repeater().repeat(*connection, completion.tag, now)) {
        continue;
      }
      if (status == statemachine::kGrantRevoked) settings_.on_revoked(connection);
      state_.counters[ProxyCounter::kErrorReplies].add();
    }
    if (status != CommandStatus::kOutcomeUnknown) sessions_.set_cluster_silent(false);
    if (!tracking_.take(completion, now)) complete(completion, now);
  }
}

void ProxyThread::complete(const Completion& completion, Nanos now) {
  const CommandStatus status = completion.status;
  replies_.complete(completion, now, [&](Connection& connection, Slot& slot, RespWriter& writer) {
    if (status == CommandStatus::kOk || status == CommandStatus::kNotFound) {
      connection.has_moved = false;
    }
    if (status == CommandStatus::kOutcomeUnknown || connection.has_unsettled_write) [[unlikely]] {
      connection.has_unsettled_write = client_.has_unsettled_write(connection.index);
    }
    memory_.note_reply(connection, slot.reply_units, completion.reply.size());
    dispatcher_.render(connection, slot, completion, now, writer);
  });
}

void ProxyThread::on_status(const statemachine::kv::KvStatus& status, Nanos asked_at) {
  state_.shared.store_history.note_size(status.used_bytes);
  submitter_.partition_budget().learn(status, asked_at);
  state_.shared.store_limit_bytes = status.limit_bytes;
  follow_store_limit();
}

/// A thread that has only subscribers asks for no status, so it relies on the other threads.
void ProxyThread::follow_store_limit() {
  const std::uint64_t bytes = state_.shared.store_limit_bytes;
  if (bytes == 0) return;
  subscribers_.hub_client().set_store_limit(bytes);
  publishers_.set_store_limit(bytes);
}

/// A long reply stays with the cluster until it is the next one for its connection, and fits.
bool ProxyThread::has_room_for(std::uint64_t tag, std::uint64_t bytes) {
  if (BackgroundJob::is_job_tag(tag)) return true;
  const Connection* const connection = replies_.connection_of(tag);
  return connection == nullptr ||
         (connection->slots_first == tag && memory_.fits_long_reply(*connection, bytes));
}

void ProxyThread::on_hints(std::span<const std::uint64_t> topics, Nanos now) {
  for (const std::uint64_t topic : topics) jobs_.on_hint(topic, now);
}

}  // namespace annulus::proxy
