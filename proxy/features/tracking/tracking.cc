#include "proxy/features/tracking/tracking.h"

#include <utility>

#include "proxy/features/tracking/tracking_commands.h"

namespace annulus::proxy {
namespace {

/// The feed runs for this long after the last key has left the table, since a start costs a write.
constexpr Nanos kFeedLinger = 3 * kSecond;
/// It bounds the replies that wait for their turn, which ReplyMemory does not see.
constexpr std::size_t kWaitingBytesMax = 256U << 20U;

bool runs_script(const CommandInfo& command) {
  return command.find_keys != nullptr && command.group == "scripting";
}

bool reads_named_keys(const CommandInfo& command) {
  return command.has(redis::kReads) && !command.has(redis::kWrites) && !runs_script(command);
}

}  // namespace

Tracking::Tracking(ThreadState& state, PerThread<Tracking>& all, ChangeFeed& feed,
                   ConnectionTable& connections, ReplyQueue& replies, InvalidationSender& sender,
                   Sink& sink)
    : state_(state),
      feed_(feed),
      connections_(connections),
      replies_(replies),
      sink_(sink),
      sender_(sender) {
  all.push_back(this);
}

bool Tracking::configure(Connection& connection, redis::Arguments arguments, Nanos now) {
  connection.settling = connection.pending != 0;
  if (connection.settling) return false;
  TrackingOptions options;
  std::string error = parse_tracking_options(arguments, connection, options);
  if (error.empty() && options.is_on && options.broadcasts && !await_start(connection, now)) {
    return false;
  }
  // Earlier writes are reported under the old options.
  if (!await_round(connection)) return false;
  std::shared_ptr<RedirectTarget> target;
  if (error.empty() && options.redirect) {
    target = sender_.find_target(*options.redirect, now);
    if (target == nullptr) error = kNoRedirectTarget;
  }
  if (!error.empty()) {
    replies_.answer_error(connection, error);
    return true;
  }
  if (options.is_on) {
    const std::uint64_t reader = connection.tracker != nullptr ? connection.tracker->reader : 0;
    connection.tracker = std::make_shared<Tracker>(
        Tracker{.options = std::move(options), .target = std::move(target), .reader = reader});
    invalidator_.update_client(connection);
  } else {
    turn_off(connection);
  }
  replies_.answer_ok(connection);
  return true;
}

void Tracking::turn_off(Connection& connection) {
  if (connection.tracker == nullptr) return;
  invalidator_.remove_client(connection);
  connection.tracker.reset();
}

void Tracking::forget(Connection& connection) {
  if (connection.is_sentinel) return;
  sender_.forget(connection);
  blocked_.erase(&connection);
  writers_.erase(&connection);
  parked_.erase(&connection);
  caught_up_.erase(&connection);
  if (connection.tracker == nullptr) return;
  turn_off(connection);
  std::erase_if(commands_, [&](const auto& entry) {
    if (replies_.connection_of(entry.first) != &connection) return false;
    waiting_bytes_ -= entry.second.reply.size();
    if (entry.second.answer) replies_.abandon(entry.first);
    return true;
  });
}

bool Tracking::admit(Connection& connection, const CommandInfo& command, Nanos now) {
  if (command.id == CommandId::kPing || command.id == CommandId::kInfo) {
    return connection.transaction.open() || await_round(connection);
  }
  const bool may_read = reads_named_keys(command) || runs_script(command) ||
                        (command.id == CommandId::kExec && connection.transaction.open());
  return !may_read || !connection.tracker->caches_next() || await_start(connection, now);
}

/// Nothing that may be cached is read before the replicas log their changes.
bool Tracking::await_start(Connection& connection, Nanos now) {
  needed_at_ = now;
  feed_.start(now);
  if (feed_.state() != ChangeFeed::State::kStarting) return true;
  connection.parked = true;
  parked_[&connection] = 0;
  return false;
}

bool Tracking::await_round(Connection& connection) {
  if (caught_up_.erase(&connection) != 0 || !is_live() || state_.refuses_commands) return true;
  connection.parked = true;
  parked_[&connection] = feed_.request_round();
  return false;
}

void Tracking::on_executed(Connection& connection, const CommandInfo& command,
                           redis::Arguments arguments, bool is_sent) {
  Tracker& tracker = *connection.tracker;
  if (tracker.caches_next() && reads_named_keys(command) && !connection.transaction.failed()) {
    redis::for_each_key(command, arguments,
                        [&tracker](const redis::Key& key) { tracker.queued_keys.add(key.name); });
  }
  if (command.id == CommandId::kClientCaching) {
    tracker.is_exception |= objection_to_caching(connection, arguments[2]).empty();
  }
  if (connection.transaction.open()) return;
  if (!command.name.starts_with("client|")) tracker.is_exception = false;
  statemachine::kv::ReadKeys keys = std::exchange(tracker.queued_keys, {});
  if (!is_sent && connection.waiter == 0) return;
  Command& awaited = is_sent ? commands_[connection.slots_last] : blocked_[&connection];
  awaited = {std::move(keys), runs_script(command), feed_.rounds(), feed_.reported_through()};
}

/// The reply counts as being as old as the command, because a timeout has no position of its own.
void Tracking::on_unblocked(Connection& connection) {
  const auto entry = blocked_.extract(&connection);
  if (entry.empty()) return;
  const Command& command = entry.mapped();
  invalidator_.on_read(connection, command.keys, command.reported_through, command.rounds_before);
}

bool Tracking::take_if_tracked(const statemachine::Completion& completion, Nanos now) {
  const auto found = commands_.find(completion.tag);
  if (found == commands_.end()) return false;
  Connection& connection = *replies_.connection_of(completion.tag);
  Command& command = found->second;
  statemachine::Completion& answer = command.answer.emplace(completion);
  if (completion.write_id != 0 && is_live()) {
    command.awaited_round = feed_.request_round();
    if (connection.tracker->options.skips_own_writes) {
      invalidator_.on_own_write(connection, completion.write_id, command.awaited_round);
    }
  }
  if (command.awaited_round != 0 || connection.slots_first != completion.tag) {
    command.reply.assign(completion.reply.begin(), completion.reply.end());
    answer.reply = command.reply;
    waiting_bytes_ += command.reply.size();
    if (waiting_bytes_ > kWaitingBytesMax && command.reply.size() > Chunk::kBytes) {
      connections_.abort(connection, ProxyCounter::kCloseNoMemory);
    }
  }
  write_replies(connection, now);
  return true;
}

/// A key enters the table only when its reply is in the output, which no message can then overtake.
/// The reply to a write leaves together with the invalidations that the write has caused.
void Tracking::write_replies(Connection& connection, Nanos now) {
  for (;;) {
    const auto next = commands_.find(connection.slots_first);
    if (next == commands_.end()) return;
    Command& command = next->second;
    if (!command.answer) return;
    statemachine::Completion& answer = *command.answer;
    if (is_live() && command.awaited_round > feed_.rounds() &&
        raw(answer.as_of) > feed_.reported_through()) {
      writers_.insert(&connection);
      return;
    }
    statemachine::kv::ReadKeys& keys = connection.tracker->reply_keys;
    keys = std::move(command.keys);
    if (command.is_script) keys.take_note(answer.reply);
    sink_.complete(answer, now);
    // A write may have been executed before the instance of its answer.
    const std::uint64_t as_of = answer.write_id != 0 ? command.reported_through : raw(answer.as_of);
    invalidator_.on_read(connection, std::exchange(keys, {}), as_of, command.rounds_before);
    waiting_bytes_ -= command.reply.size();
    commands_.erase(next);
  }
}

void Tracking::follow_feed(Nanos now) {
  if (const std::optional<ChangeFeed::Round> round = feed_.take_round(now)) {
    for (Connection* const writer : std::exchange(writers_, {})) write_replies(*writer, now);
    invalidator_.apply(*round);
    std::erase_if(parked_, [this](const auto& entry) {
      const bool waits =
          is_live() ? entry.second > feed_.rounds() : feed_.state() == ChangeFeed::State::kStarting;
      if (waits) return false;
      if (entry.second != 0) caught_up_.insert(entry.first);
      connections_.resume(*entry.first);
      return true;
    });
  }
  const bool is_trimming = invalidator_.trim();
  if (is_trimming) connections_.wake();
  state_.tracks_keys = !invalidator_.table().empty();
  if (state_.tracks_keys || is_trimming) needed_at_ = now;
  const bool is_awaited = !parked_.empty() || !writers_.empty();
  if (now - needed_at_ < kFeedLinger || is_awaited || !feed_.try_stop()) feed_.send(now);
}

TrackingTotals tracking_totals(const PerThread<Tracking>& all) {
  TrackingTotals totals;
  for (const Tracking* tracking : all) {
    const Invalidator& invalidator = tracking->invalidator();
    totals.clients += invalidator.clients();
    totals.keys += invalidator.table().keys();
    totals.items += invalidator.table().items();
    totals.prefixes += invalidator.table().prefixes();
  }
  return totals;
}

}  // namespace annulus::proxy
