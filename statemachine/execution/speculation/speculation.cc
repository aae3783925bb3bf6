#include "statemachine/execution/speculation/speculation.h"

#include "dataplane/defect.h"

namespace annulus::statemachine {
namespace {

/// A batch that holds more than this in answers and inverses waits for its decision.
constexpr std::size_t kHeldBytesMax = 1U << 20U;

void release_long_answers(std::vector<std::byte>& bytes) {
  if (bytes.capacity() > 4 * kHeldBytesMax) bytes = std::vector<std::byte>();
}

}  // namespace

bool Speculation::execute(std::uint64_t position, const Task& task) {
  const SharedCommand* const shared = task.shared;
  if (shared == nullptr && !executor_.is_wanted(task)) return true;
  if (shared == nullptr && !executor_.is_valid(task)) return false;
  const Command command = shared != nullptr ? shared->command : task.command();
  const CommandHeader& header = *command.header;
  Batch& batch = batch_at(position);
  if (batch.held_bytes() > kHeldBytesMax) return false;
  // The last answer or inverse of a batch may be long, so only one batch may exceed the limit.
  for (std::uint64_t earlier = first_; batch.answers.empty() && earlier + 1 < end_; ++earlier) {
    if (at(earlier).held_bytes() > kHeldBytesMax) return false;
  }
  // The effects of a shared write would have to be recorded at once, before they are decided.
  const bool would_record = shared != nullptr && executor_.caller().tails().is_recording();
  if (!is_read(header) && (would_record || !keep_inverse(batch, header.service, command))) {
    return false;
  }
  executor_.caller().hints().hold_in(&batch.hints);
  // A write is passed off as a read, so that it is recorded only when it is committed.
  const Outcome outcome = executor_.caller().execute(header.service, command, true);
  executor_.caller().hints().hold_in(nullptr);
  executor_.counters()[WorkerCounter::kEarly].add();
  const HeldAnswer answer{.header = &header,
                          .home = shared != nullptr ? shared->home : task.key_class,
                          .index = shared != nullptr ? shared->index : task.index,
                          .status = outcome.status,
                          .bytes = static_cast<std::uint32_t>(outcome.bytes.size())};
  batch.answers.push_back(answer);
  const std::size_t at = batch.answer_bytes.size();
  batch.answer_bytes.resize(at + answer.bytes);
  std::ranges::copy(outcome.bytes, batch.answer_bytes.data() + at);
  if (DEFECT(kReplyBeforeDecision)) {
    CommandHeader as_read = header;
    as_read.flags = kReadOnly;
    executor_.answer(answer.index, as_read, answer.home, outcome);
  }
  return true;
}

Speculation::Batch& Speculation::batch_at(std::uint64_t position) {
  if (!empty() && at(end_ - 1).position == position) return at(end_ - 1);
  CHECK(end_ - first_ < kUndecidedBatchesMax);
  Batch& batch = at(end_++);
  batch.position = position;
  batch.answers.clear();
  batch.answer_bytes.clear();
  batch.hints.clear();
  return batch;
}

/// An atomic group records its parts in the tails one by one, so it waits for its decision.
bool Speculation::keep_inverse(Batch& batch, std::uint8_t service, const Command& command) {
  OwnedService* const owned =
      service == kSystemService ? nullptr : context_.executing[service]->owned();
  return owned != nullptr && batch.inverses.add(*owned, worker_, command);
}

bool Speculation::settle() {
  const Descriptor& descriptor = context_.ring.at(oldest_position());
  switch (descriptor.state.load(std::memory_order_acquire)) {
    case Descriptor::State::kProposed:
      return false;
    case Descriptor::State::kDecided:
      executor_.select(descriptor);
      commit(at(first_));
      release_long_answers(at(first_++).answer_bytes);
      break;
    case Descriptor::State::kCancelled:
      // The sequencer cancels all undecided batches together.
      while (!empty()) {
        Batch& batch = at(--end_);
        executor_.counters()[WorkerCounter::kRolledBack].add(batch.inverses.count());
        batch.inverses.apply();
        release_long_answers(batch.answer_bytes);
      }
      break;
  }
  return true;
}

void Speculation::commit(Batch& batch) {
  batch.inverses.release();
  for (const std::uint64_t topic : batch.hints) executor_.caller().hints().raise(topic);
  const std::byte* bytes = batch.answer_bytes.data();
  for (const HeldAnswer& answer : batch.answers) {
    executor_.commit(answer.index, Task{.header = answer.header}.command(), answer.home,
                     {answer.status, {bytes, answer.bytes}});
    bytes += answer.bytes;
  }
  executor_.counters()[WorkerCounter::kAnsweredEarly].add(batch.answers.size());
}

}  // namespace annulus::statemachine
