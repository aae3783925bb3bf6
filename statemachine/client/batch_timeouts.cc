#include "statemachine/client/batch_timeouts.h"

#include <algorithm>
#include <utility>

namespace annulus::statemachine {
namespace {

/// How often the batches without an answer are checked.
constexpr Nanos kCheckUnanswered = 2 * kMillisecond;
/// How long a client that was paused listens before it gives up what became due meanwhile.
constexpr Nanos kExtensionAfterPause = kSecond;

}  // namespace

void BatchTimeouts::expire_commands(bool was_paused, Nanos now) {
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
  const bool is_sent =
      &batch != sender_.builder().batch() && &batch != sender_.reads().builder().batch();
  if (batch.unanswered == 0 && is_sent) sender_.drop(batch);
  completions_.hand_over(now);
}

/// A batch that every replica was asked about twice, in vain, is ordered again. Its executed writes
/// are then answered from the cache, and its reads are executed again. The batches go oldest first,
/// so that writes that were skipped after a gap in their session now arrive in order.
void BatchTimeouts::retry_unanswered(Nanos now) {
  const consensus::Proposer& proposer = sender_.proposer();
  if (proposer.outstanding() == 0 || now < retry_at_) return;
  retry_at_ = now + kCheckUnanswered;
  const std::uint32_t queries = 2 * proposer.answerers();
  const std::uint64_t next = proposer.next_sequence();
  const std::uint64_t oldest = next - proposer.outstanding();
  for (std::uint64_t sequence = oldest; sequence < next; ++sequence) {
    if (!proposer.outstanding(sequence)) continue;
    PendingBatch& batch = sender_.at(sequence);
    if (proposer.queries_unanswered(sequence) < queries || now < batch.reorder_at) return;
    if (proposer.reply_is_arriving(sequence, now)) return;
    if (replies_.awaits_replier(batch, now)) continue;
    if (!sender_.reorder(batch, sequence == oldest, now)) return;
  }
}

}  // namespace annulus::statemachine
