#include "statemachine/client/batch_timeouts.h"

#include <algorithm>
#include <utility>

namespace annulus::statemachine {
namespace {

/// How often the batches without an answer are checked.
constexpr Nanos kCheckUnanswered = 2 * kMillisecond;

}  // namespace

/// The commands of a group that is down fill the windows of sessions that all groups share. Only
/// those that have asked for more time than usual go on waiting.
void BatchTimeouts::stop_waiting_for(consensus::PartitionMask down, Nanos now) {
  const consensus::Proposer& proposer = sender_.proposer();
  const std::uint64_t next = proposer.next_sequence();
  for (std::uint64_t sequence = next - proposer.outstanding(); sequence < next; ++sequence) {
    if (!proposer.outstanding(sequence)) continue;
    PendingBatch& batch = sender_.at(sequence);
    for (PendingCommand& command : batch.commands) {
      const bool is_patient = command.deadline - command.submitted > context_.options.deadline;
      if (is_patient || command.takes_any_answer() || !intersects(command.needs(), down)) continue;
      command.deadline = batch.deadline = context_.next_deadline = now;
    }
  }
}

void BatchTimeouts::expire_commands(bool was_paused, Nanos now) {
  if (context_.groups.is_divided()) {
    const consensus::PartitionMask down = context_.groups.find_newly_down(was_paused, now);
    if (down != consensus::PartitionMask{}) stop_waiting_for(down, now);
  }
  completions_.expire_reads(was_paused ? kExtensionAfterPause : 0, now);
  if (now < context_.next_deadline) return;
  context_.next_deadline = kNever;
  const consensus::Proposer& proposer = sender_.proposer();
  const std::uint64_t next = proposer.next_sequence();
  for (std::uint64_t sequence = next - proposer.outstanding(); sequence < next; ++sequence) {
    if (proposer.outstanding(sequence)) expire(sender_.at(sequence), was_paused, now);
  }
  if (PendingBatch* const filling = sender_.builder().batch()) expire(*filling, was_paused, now);
  for (std::uint64_t left = sender_.reads().reader().places_used(); left != 0; left &= left - 1) {
    expire(sender_.reads().first_of(left), was_paused, now);
  }
}

void BatchTimeouts::expire(PendingBatch& batch, bool was_paused, Nanos now) {
  const bool is_due = batch.deadline <= now;
  if (is_due) batch.deadline = kNever;
  for (std::uint32_t i = 0; is_due && i < batch.count(); ++i) {
    PendingCommand& command = batch.commands[i];
    if (command.done) continue;
    if (was_paused && command.deadline <= now && !std::exchange(command.is_extended, true)) {
      command.deadline = now + kExtensionAfterPause;
    }
    if (command.deadline <= now) {
      replies_.finish(batch, i, CommandStatus::kOutcomeUnknown, {}, now);
    } else {
      batch.deadline = std::min(batch.deadline, command.deadline);
    }
  }
  context_.next_deadline = std::min(context_.next_deadline, batch.deadline);
  if (!is_due) return;
  const bool is_sent = &batch != sender_.builder().batch() && !sender_.reads().is_filling(batch);
  if (batch.unanswered == 0 && is_sent) sender_.drop(batch);
  completions_.hand_over(now);
}

/// The later writes of the batch's sessions have come too early. They follow it at once, because
/// new writes would otherwise overtake them, and come too early in their turn.
bool BatchTimeouts::reorder_with_later_writes(std::uint64_t first, bool is_oldest, Nanos now) {
  if (!sender_.flush(now)) return false;
  const auto is_open_write = [](const PendingCommand& command) {
    return !command.done && command.kind == PendingCommand::Kind::kCommand && command.sequence != 0;
  };
  const auto is_held_back = [&](const PendingCommand& command) {
    return is_open_write(command) && is_resending_[command.session];
  };
  is_resending_.assign(context_.options.sessions_max, false);
  const consensus::Proposer& proposer = sender_.proposer();
  const std::uint64_t next = proposer.next_sequence();
  for (std::uint64_t sequence = first; sequence < next; ++sequence) {
    if (!proposer.outstanding(sequence)) continue;
    PendingBatch& batch = sender_.at(sequence);
    if (sequence != first && std::ranges::none_of(batch.commands, is_held_back)) continue;
    for (const PendingCommand& command : batch.commands) {
      if (is_open_write(command)) is_resending_[command.session] = true;
    }
    if (!sender_.reorder(batch, is_oldest && sequence == first, now)) return false;
  }
  return true;
}

/// A batch that every replica was asked about twice, in vain, is ordered again. Its executed writes
/// are then answered from the cache, and its reads are executed again. The batches go oldest first,
/// so that writes that were skipped after a gap in their session now arrive in order.
void BatchTimeouts::retry_unanswered(Nanos now) {
  const consensus::Proposer& proposer = sender_.proposer();
  if (proposer.outstanding() == 0 || now < retry_at_) return;
  retry_at_ = now + kCheckUnanswered;
  const std::uint64_t next = proposer.next_sequence();
  const std::uint64_t oldest = next - proposer.outstanding();
  for (std::uint64_t sequence = oldest; sequence < next; ++sequence) {
    if (!proposer.outstanding(sequence)) continue;
    PendingBatch& batch = sender_.at(sequence);
    // A batch may wait for a group that is down for any time, but must not keep the window from
    // moving.
    const bool awaits_down_group = intersects(batch.missing, context_.groups.down());
    if (batch.is_misrouted && now < batch.reorder_at) {
      context_.next_deadline =
          std::min(context_.next_deadline, std::max(batch.reorder_at, retry_at_));
      return;
    }
    if (batch.is_misrouted && !batch.is_outdated) {
      if (!reorder_with_later_writes(sequence, sequence == oldest, now)) return;
      continue;
    }
    if (batch.is_misrouted ||
        (awaits_down_group && next - sequence > context_.options.batches_in_flight / 2)) {
      if (!sender_.reorder(batch, sequence == oldest, now)) return;
      continue;
    }
    const std::uint32_t queries = proposer.queries_unanswered(sequence);
    if (queries == 0 || queries < 2 * proposer.answerers(sequence) || now < batch.reorder_at) {
      if (awaits_down_group) continue;
      return;
    }
    if (proposer.reply_is_arriving(sequence, now)) return;
    if (replies_.awaits_replier(batch, now)) continue;
    if (!sender_.reorder(batch, sequence == oldest, now)) return;
  }
}

}  // namespace annulus::statemachine
