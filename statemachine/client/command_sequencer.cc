#include "statemachine/client/command_sequencer.h"

#include <algorithm>
#include <utility>

namespace annulus::statemachine {
namespace {

/// Replies usually release held commands much sooner than this.
constexpr Nanos kReleaseAgain = kMillisecond;

bool asks_for_stale(const Submission& submission) {
  return (submission.flags & kStaleRead) == kStaleRead;
}

}  // namespace

[[gnu::always_inline]] inline bool CommandSequencer::must_wait(const Submission& submission) {
  if (!queues_.is_in_session(submission.command.stream)) return false;
  // The body of a read decides how it is sent, and the user has yet to write that.
  if (is_short_read(submission)) return follows_write(submission);
  return queues_.stream(submission.command.stream).first != ReadQueues::kNoRead;
}

inline Admittance CommandSequencer::judge(const Submission& submission, Nanos now) {
  return context_.admission.judge(submission.command.cost.kind, submission.command.stream, now);
}

[[gnu::always_inline]] inline bool CommandSequencer::is_admitted(const Submission& submission,
                                                                 Nanos now) {
  using enum Admittance::Verdict;
  if (context_.options.ordered_streams != 0) return true;  // Its user has asked already.
  const Admittance admittance = judge(submission, now);
  return admittance.verdict == kFree ||
         (admittance.verdict == kFits && turns_[admittance.is_heavy ? 1 : 0].empty());
}

/// The user writes a command's body after it is admitted, so only a held one can be looked at.
void CommandSequencer::classify(HeldCommands::Held& held) {
  std::uint16_t& kind = held.submission.command.cost.kind;
  if (std::exchange(held.is_classified, true) || kind == 0) return;
  const Router& router = context_.indexer.router();
  const std::uint8_t service = held.submission.service;
  const OwnedService* const owned = router.knows(service) ? router.owned(service) : nullptr;
  if (owned != nullptr && owned->takes_constant_time({nullptr, held.body()})) {
    kind += kConstantTime;
  }
}

/// A session whose command has to take its turn joins the queue.
bool CommandSequencer::admit_held(HeldCommands::Held& held, Nanos now) {
  using enum Admittance::Verdict;
  if (context_.options.ordered_streams != 0) return true;
  Admittance admittance = judge(held.submission, now);
  if (admittance.verdict == kFree) return true;
  if (!held.is_classified) {
    classify(held);
    admittance = judge(held.submission, now);
    if (admittance.verdict == kFree) return true;
  }
  const std::uint32_t session = held.submission.command.session;
  FairQueue<std::uint32_t>& queue = turns_[admittance.is_heavy ? 1 : 0];
  if (admittance.verdict == kFits) {
    const bool has_turn = std::exchange(turn_, {}) == session;
    if (has_turn) queue.charge(admittance.cost);
    if (has_turn || queue.empty()) return true;
  }
  const bool is_burst = admittance.verdict == kKindFull;
  held_.reason_of(session) = is_burst ? HoldReason::kBurst : HoldReason::kCost;
  if (!is_burst && !std::exchange(sessions_[session].awaits_turn, true)) {
    queue.push(session, admittance.last_cost);
  }
  return false;
}

/// Other groups do not execute a read that asks one group about itself.
inline consensus::PartitionMask CommandSequencer::partitions_for(
    const Submission& submission) const {
  const std::uint32_t place = submission.command.place;
  const bool is_for_one = place >= PartitionMap::answered_by(0) &&
                          (submission.flags & kReadOnly) != 0 && context_.groups.is_divided();
  return is_for_one ? context_.groups.group_at(place) : consensus::kAllPartitions;
}

[[gnu::always_inline]] inline SubmitOutcome CommandSequencer::start(const Submission& submission,
                                                                    Nanos now,
                                                                    std::span<std::byte>& body) {
  PendingCommand command = submission.command;
  const std::uint32_t stream = command.stream;
  command.cost = context_.admission.estimate(command.cost.kind, stream);
  const std::uint8_t flags = submission.flags;
  const bool keeps_order = queues_.is_ordered(stream);
  if (keeps_order && is_short_read(submission)) return queue_read(submission, command, body);
  ClientSession& session = sessions_[command.session];
  if (session.name != nullptr && !is_short_read(submission)) [[unlikely]] {
    const SubmitOutcome outcome = announce_number(submission.command, now);
    if (outcome != SubmitOutcome::kAccepted) return outcome;
  }
  ReadBatches& reads = sender_.reads();
  const bool has_pieces = is_long(submission);
  const bool is_stale = !has_pieces && asks_for_stale(submission);
  const bool is_ordered =
      has_pieces || !reads.serves(flags, command.place, now) || reads.has_ordered(stream);
  // A read that may be stale has no number in its session, so it need not wait for the window.
  if ((!is_stale && session.window_full()) || (session.sends_pieces && (!is_stale || is_ordered)) ||
      (keeps_order &&
       dispatcher_.holds_back_write(stream, SessionHandle{command.session}, has_pieces))) {
    return SubmitOutcome::kWindowFull;
  }
  const std::uint32_t bytes = command_bytes(submission.bytes);
  const bool has_room = has_pieces    ? long_commands_.has_room_for(submission.bytes)
                        : keeps_order ? dispatcher_.make_room(stream, bytes, now)
                        : is_ordered  ? sender_.make_room(bytes, now, partitions_for(submission))
                                      : reads.admit(bytes, command, is_stale, now);
  if (!has_room) return SubmitOutcome::kBusy;

  CommandHeader header{.bytes = submission.bytes, .service = submission.service, .flags = flags};
  if (is_stale || flags == kOrderedRead) header.flags = kReadOnly;
  if (is_stale) {
    ++session.outstanding;
  } else if (is_short_read(submission)) {
    header.session = session.id;
    header.sequence = session.next;
    header.acked_distance = session.take_read() | (is_ordered ? 0 : kNoWriteAwaited);
  } else {
    header.session = session.id;
    header.sequence = command.sequence = sessions_.take_sequence(session, now);
    header.acked_distance = session.acked_distance(command.sequence);
    if (!command.is_sequenced_read) session.write_last = command.sequence;
    if (session.name != nullptr) ++session.name->next_sequenced;
  }
  if (is_ordered) reads.on_ordered_submitted(stream);
  if (has_pieces) {
    body = long_commands_.add(command, submission.service, submission.bytes);
  } else {
    if (is_ordered && !keeps_order) reads.await_reads_of(stream);
    body = (is_ordered ? sender_.builder() : reads.builder()).append(header, command);
  }
  context_.admission.charge(command.cost);
  if (keeps_order) dispatcher_.on_write(command, has_pieces);
  return SubmitOutcome::kAccepted;
}

SubmitOutcome CommandSequencer::submit(const Submission& submission, Nanos now,
                                       std::span<std::byte>& body) {
  const ClientSession& session = sessions_[submission.command.session];
  ClientSessionName* const numbers = is_short_read(submission) ? nullptr : session.name.get();
  if (numbers != nullptr) [[unlikely]] {
    // A long read would take a sequence, and so count as a write.
    if ((submission.flags & kReadOnly) != 0) return SubmitOutcome::kTooLarge;
    // The highest number is kept for Client::close_name().
    const std::uint64_t number = submission.command.tag;
    const bool is_reserved = number == UINT64_MAX && submission.service != kSystemService;
    if (number <= numbers->last_submitted || is_reserved) return SubmitOutcome::kNumberUsed;
  }
  if (session.held != 0) release(submission.command.session, now);
  const SubmitOutcome outcome =
      session.held != 0 || must_wait(submission) || !is_admitted(submission, now)
          ? hold(submission, body)
          : start(submission, now, body);
  if (outcome == SubmitOutcome::kAccepted) {
    completions_.on_submitted();
    if (numbers != nullptr) numbers->last_submitted = submission.command.tag;
  } else {
    context_.count(outcome == SubmitOutcome::kBusy ? ClientCounter::kSubmitBusy
                                                   : ClientCounter::kSubmitWindowFull);
  }
  return outcome;
}

/// The cluster counts the writes of a named session, so only a gap in their numbers must be sent.
SubmitOutcome CommandSequencer::announce_number(const PendingCommand& write, Nanos now) {
  const ClientSession& session = sessions_[write.session];
  if (write.tag == session.name->next_sequenced) return SubmitOutcome::kAccepted;
  if (session.window_full() || session.sends_pieces) return SubmitOutcome::kWindowFull;
  return sessions_.send_number(write, sender_, now) ? SubmitOutcome::kAccepted
                                                    : SubmitOutcome::kBusy;
}

inline SubmitOutcome CommandSequencer::queue_read(const Submission& read,
                                                  const PendingCommand& command,
                                                  std::span<std::byte>& body) {
  const bool is_in_session = queues_.is_in_session(read.command.stream);
  ClientSession& session = sessions_[read.command.session];
  if (is_in_session && !asks_for_stale(read) && (session.window_full() || session.sends_pieces)) {
    return SubmitOutcome::kWindowFull;
  }
  if (queues_.is_full()) return SubmitOutcome::kBusy;
  if (is_in_session) ++session.outstanding;
  context_.admission.charge(command.cost);
  body = queues_.add(command, read.service, read.flags, read.bytes);
  dispatcher_.on_read(read.command.stream);
  return SubmitOutcome::kAccepted;
}

/// Whether the read may get a sequence. That saves two round trips if another write follows, but
/// every replica executes it. So reads leave the log again once the writes are answered. In a named
/// session, it would count as a write.
bool CommandSequencer::follows_write(const Submission& read) {
  const ReadQueues::Stream& stream = queues_.stream(read.command.stream);
  const ClientSession& session = sessions_[read.command.session];
  return stream.writes != 0 && stream.first == ReadQueues::kNoRead && session.name == nullptr &&
         stream.session == read.command.session && session.acked_below <= session.write_last &&
         read.command.place <= PartitionMap::kSeveral &&
         context_.indexer.router().knows(read.service) &&
         context_.writes_fenced == context_.writes_given_up;
}

/// Replicas refuse a command that has kReadOnly and writes, so it must keep that flag.
bool CommandSequencer::only_reads(const HeldCommands::Held& read) {
  return context_.indexer.router().only_reads({read.submission.service, read.body()});
}

/// The held commands count as they will when they are sent.
bool CommandSequencer::has_window_for(const Submission& submission) {
  const std::uint32_t index = submission.command.session;
  const ClientSession& session = sessions_[index];
  // A long command may end with kNotSent, and nothing must run behind it then.
  if (session.held != 0 && is_long(held_.last_of(index).submission)) return false;
  if (asks_for_stale(submission) && !is_long(submission)) return true;
  return !session.window_full(session.held) && !session.sends_pieces;
}

SubmitOutcome CommandSequencer::hold(const Submission& submission, std::span<std::byte>& body) {
  if (context_.options.reorders_reads) return SubmitOutcome::kBusy;
  if (!queues_.is_in_session(submission.command.stream) || !has_window_for(submission)) {
    return SubmitOutcome::kWindowFull;
  }
  if (held_.is_full()) return SubmitOutcome::kBusy;
  ++sessions_[submission.command.session].held;
  next_deadline_ = std::min(next_deadline_, submission.command.deadline);
  body = held_.add(submission);
  return SubmitOutcome::kAccepted;
}

/// A session that is popped either sends a command, or joins no queue, or joins one in which it has
/// to wait. So the loop ends.
void CommandSequencer::give_turns(bool is_heavy, Nanos now) {
  for (FairQueue<std::uint32_t>& queue = turns_[is_heavy ? 1 : 0]; !queue.empty();) {
    const std::uint32_t index = queue.front();
    ClientSession& session = sessions_[index];
    const bool is_waiting = session.held != 0 && session.state != SessionState::kExpired;
    if (is_waiting) {
      const Admittance first = judge(held_.first_of(index).submission, now);
      if (first.verdict == Admittance::Verdict::kWindowFull && first.is_heavy == is_heavy) return;
    }
    queue.pop();
    session.awaits_turn = false;
    turn_ = index;
    if (is_waiting && session.id != 0) release(index, now);
    turn_.reset();
  }
}

/// Whether a command that was sent now might meet its deadline on the way. Its outcome would then
/// be unknown, and the replicas would execute it for nobody.
bool CommandSequencer::is_too_late(const PendingCommand& command, Nanos now) const {
  const Nanos timeout = command.deadline - command.submitted;
  const Nanos needed = timeout / 16 + 2 * context_.admission.expected_delay();
  return now >= command.deadline - std::min(needed, timeout / 2);
}

Nanos CommandSequencer::release_all(Nanos now) {
  give_turns(false, now);
  give_turns(true, now);
  held_.for_each_session([&](std::uint32_t index) {
    const ClientSession& session = sessions_[index];
    const bool is_open = session.state != SessionState::kExpired && session.id != 0;
    if (is_open && release(index, now)) return;
    // A session's later commands may count on its earlier ones, so they are refused together.
    context_.count(ClientCounter::kRefusedOverload, is_open ? session.held : 0);
    held_.take_first(index, [&](const HeldCommands::Held& held) {
      end_held(held.submission, is_open ? CommandStatus::kNotSent : CommandStatus::kNoSuchSession,
               now);
      return true;
    });
  });
  completions_.hand_over(now);
  return held_.empty() ? kNever : std::min(next_deadline_, now + kReleaseAgain);
}

/// Returns false if the first command that stays will not be admitted in time, or at all.
bool CommandSequencer::release(std::uint32_t session, Nanos now) {
  if (const auto& name = sessions_[session].name; name != nullptr && name->is_stopped) return false;
  bool is_refused = false;
  HoldReason& reason = held_.reason_of(session);
  held_.take_first(session, [&](HeldCommands::Held& held) {
    const bool is_sequenced = must_wait(held.submission);
    if (is_sequenced && !is_short_read(held.submission)) {
      reason = HoldReason::kOrder;
      return false;
    }
    if (!admit_held(held, now)) {
      is_refused = is_too_late(held.submission.command, now);
      return false;
    }
    Submission submission = held.submission;
    submission.command.held_for = reason;
    if (is_sequenced) {
      submission.command.is_sequenced_read = only_reads(held);
      if (submission.command.is_sequenced_read) submission.flags = 0;
    }
    std::span<std::byte> body;
    if (start(submission, now, body) != SubmitOutcome::kAccepted) {
      reason = HoldReason::kRoom;
      return false;
    }
    std::ranges::copy(held.body(), body.data());
    on_released(session);
    return true;
  });
  return !is_refused;
}

void CommandSequencer::expire(Nanos extension, Nanos now) {
  if (now < next_deadline_) return;
  next_deadline_ = kNever;
  held_.for_each_session([&](std::uint32_t session) {
    held_.take_any(session, [&](HeldCommands::Held& held) {
      PendingCommand& command = held.submission.command;
      if (extension != 0 && command.deadline <= now && !std::exchange(command.is_extended, true)) {
        command.deadline = now + extension;
      }
      if (command.deadline > now) {
        next_deadline_ = std::min(next_deadline_, command.deadline);
        return false;
      }
      end_held(held.submission, CommandStatus::kOutcomeUnknown, now);
      return true;
    });
  });
  completions_.hand_over(now);
}

void CommandSequencer::end_held(const Submission& submission, CommandStatus status, Nanos now) {
  const PendingCommand& command = submission.command;
  if (!is_short_read(submission)) sessions_[command.session].stop_if_named();
  on_released(command.session);
  completions_.fail_held(command, status, now);
}

/// The request that closes a session waits for its held commands.
void CommandSequencer::on_released(std::uint32_t index) {
  ClientSession& session = sessions_[index];
  CHECK(session.held != 0);
  if (--session.held == 0 && session.closing) sessions_.enqueue(index);
}

}  // namespace annulus::statemachine
