// For the papers' schedulers, in which the first worker hands commands to the others: turns the
// published descriptors into a stream of tasks, and counts which descriptors are finished. The
// first worker itself sends prepared answers and executes exclusive descriptors. Its core owns it.
#pragma once

#include <cstdint>
#include <vector>

#include "statemachine/execution/executor.h"

namespace annulus::statemachine {

struct ScheduledTask {
  Descriptor* descriptor = nullptr;
  Task task;
  /// An interval that covers every class that it touches.
  ClassId first{};
  ClassId last{};

  bool conflicts_with(const ScheduledTask& other) const {
    return first <= other.last && other.first <= last;
  }
};

class TaskSource {
 public:
  TaskSource(ExecutionContext& context, Executor& first_executor)
      : context_(context), executor_(first_executor), unfinished_(context.ring.capacity()) {}

  /// Returns false if no task is published, or if the first worker's replies have to wait.
  bool next(ScheduledTask& scheduled);
  /// Returns false if the descriptor of the last task has no other one.
  bool next_of_same_descriptor(ScheduledTask& scheduled);
  /// `count` tasks of the descriptor have been executed.
  void on_executed(const Descriptor& descriptor, std::uint32_t count = 1);

  std::uint64_t finished() const { return finished_; }
  /// Sends the first worker's replies. Returns true if nothing is left to do.
  bool end_turn() { return executor_.send() && finished_ == context_.ring.end(); }

 private:
  std::uint32_t& unfinished(std::uint64_t position) {
    return unfinished_[position % unfinished_.size()];
  }
  void open(Descriptor& descriptor);

  ExecutionContext& context_;
  Executor& executor_;
  const ClassFilter everything_ = ClassFilter::everything();
  Descriptor* open_ = nullptr;
  DescriptorReader reader_;
  std::uint64_t next_position_ = 0;
  std::uint64_t finished_ = 0;
  std::vector<std::uint32_t> unfinished_;  // tasks by position, plus one while it is open
};

}  // namespace annulus::statemachine
