#include "statemachine/execution/speculation/speculation.h"

#include <algorithm>

namespace annulus::statemachine {
namespace {

constexpr std::size_t kRetainedAnswerBytes = 1U << 20U;

/// A tail stores a command of one class as it is, and any other one as its changes and its answer.
bool is_stored_whole(const Task& task) {
  return task.shared == nullptr && task.header->service != kSystemService;
}

}  // namespace

bool Speculation::execute(const Descriptor& descriptor, const Task& task) {
  const SharedCommand* const shared = task.shared;
  if (shared == nullptr) {
    if (!executor_.is_wanted(task)) return true;
    if (task.verdict == Verdict::kRepeat || !executor_.is_valid(task)) return false;
  }
  const CommandHeader& header = shared != nullptr ? *shared->header : *task.header;
  Batch& batch = batch_at(descriptor.position);
  const Mark begin = batch.end();
  const std::size_t bytes_before = batch.held_bytes();
  const ServiceCaller::Attempt attempt{
      .inverses = batch.inverses,
      .changes = is_stored_whole(task) ? nullptr : &batch.changes,
      .guessed_owners = shared != nullptr && shared->guess == Guess::kTry ? shared->owners : 0};

  ServiceCaller& caller = executor_.caller();
  caller.hints().hold_in(&batch.hints);
  const std::optional<Outcome> outcome =
      shared != nullptr ? caller.attempt(shared->service, shared->command, is_read(header), attempt)
                        : caller.attempt(header.service, task.command(), is_read(header), attempt);
  caller.hints().hold_in(nullptr);
  if (!outcome) {
    batch.truncate(begin);
    return false;
  }

  const bool is_undecided =
      descriptor.state.load(std::memory_order_relaxed) != Descriptor::State::kDecided;
  executor_.counters()[WorkerCounter::kEarly].add(is_undecided ? 1 : 0);
  batch.commands.push_back({task, begin, outcome->status, is_undecided, caller.meter().take()});
  batch.answer_bytes.insert(batch.answer_bytes.end(), outcome->bytes.data(),
                            outcome->bytes.data() + outcome->bytes.size());
  held_bytes_ += batch.held_bytes() - bytes_before;
  return true;
}

Speculation::Batch& Speculation::batch_at(std::uint64_t position) {
  CHECK(has_slot_for(position));
  // Starting over at the first slot keeps the others from taking memory under a light load.
  if (empty()) first_ = end_ = 0;
  if (empty() || newest_position() != position) at(end_++).position = position;
  Batch& batch = at(end_ - 1);
  batch.guesses_end = guesses_end_;
  batch.outputs = executor_.caller().outputs().buffer();
  return batch;
}

void Speculation::Batch::truncate(const Mark& mark) {
  inverses.apply(mark.inverses);
  changes.drop(mark.changes);
  hints.resize(mark.hints);
  if (outputs != nullptr) outputs->rewind(mark.outputs);
  answer_bytes.resize(mark.answer_bytes);
  if (answer_bytes.empty() && answer_bytes.capacity() > kRetainedAnswerBytes)
    answer_bytes.shrink_to_fit();
}

bool Speculation::is_confirmed(CommandPlace guesses_end) {
  if (guesses_end > confirmed_) confirmed_ = context_.guesses.reached_by_all();
  return guesses_end <= confirmed_;
}

/// The beginning of a batch must not wait for its end, because another worker may need one of those
/// answers before it can pass the later guesses.
bool Speculation::commit_oldest() {
  Batch& batch = at(first_);
  Descriptor& descriptor = context_.ring.at(batch.position);
  if (descriptor.state.load(std::memory_order_acquire) != Descriptor::State::kDecided) return false;
  const bool is_whole = is_confirmed(batch.guesses_end);
  const std::size_t first = batch.committed;
  while (batch.committed != batch.commands.size()) {
    const HeldCommand& held = batch.commands[batch.committed];
    if (!is_whole && CommandPlace(batch.position, held.task.index_in_batch()) > confirmed_) break;
    if (batch.committed == first) executor_.select(descriptor);
    const bool is_last = ++batch.committed == batch.commands.size();
    commit(descriptor, batch, held, is_last ? batch.end() : batch.commands[batch.committed].begin);
  }
  if (!is_whole) return batch.committed != first;
  held_bytes_ -= batch.held_bytes();
  batch.inverses.release();
  batch.committed = 0;
  batch.commands.clear();
  batch.outputs = nullptr;  // They stay until the descriptor is retired.
  batch.truncate({});
  ++first_;
  return true;
}

void Speculation::commit(Descriptor& descriptor, const Batch& batch, const HeldCommand& held,
                         const Mark& end) {
  const Task& task = held.task;
  const Outcome outcome{
      held.status,
      std::span{batch.answer_bytes}.first(end.answer_bytes).subspan(held.begin.answer_bytes)};
  executor_.counters()[WorkerCounter::kAnsweredEarly].add(held.was_undecided ? 1 : 0);
  for (std::size_t i = held.begin.hints; i < end.hints; ++i) {
    executor_.caller().hints().raise(batch.hints[i]);
  }
  SharedCommand* const shared = task.shared;
  executor_.caller().meter().add(held.cost);
  if (shared == nullptr) {
    executor_.report_cost(task.index, {task.header->service, task.command().body});
  } else if (shared->concerns_only(worker_)) {
    executor_.report_cost(shared->index, {shared->service, shared->command.body});
  }
  if (is_stored_whole(task)) {
    return executor_.commit(task.index, task.command(), task.key_class, outcome);
  }
  for (std::size_t i = held.begin.changes; i < end.changes; ++i) {
    executor_.caller().tails().add_held(batch.changes, i);
  }
  if (shared == nullptr) {
    executor_.answer(task.index, *task.header, task.key_class, outcome);
  } else if (shared->concerns_only(worker_)) {
    executor_.answer(*shared, outcome);
  } else {
    collector_.add_part(descriptor, *shared, 0, {}, outcome);
  }
}

void Speculation::roll_back(CommandPlace place) {
  guesses_end_ = std::min(guesses_end_, place);
  for (; !empty() && newest_position() >= place.position(); --end_) {
    Batch& batch = at(end_ - 1);
    Mark mark = batch.end();
    while (!batch.commands.empty() &&
           CommandPlace(batch.position, batch.commands.back().task.index_in_batch()) >= place) {
      CHECK(batch.commands.size() > batch.committed);
      mark = batch.commands.back().begin;
      batch.commands.pop_back();
    }
    executor_.counters()[WorkerCounter::kRolledBack].add(batch.inverses.count() - mark.inverses);
    held_bytes_ -= batch.held_bytes();
    batch.truncate(mark);
    held_bytes_ += batch.held_bytes();
    batch.guesses_end = std::min(batch.guesses_end, place);
    if (!batch.commands.empty()) return;
  }
}

}  // namespace annulus::statemachine
