// For the papers' schedulers, in which the first worker hands commands to the others: turns the
// published descriptors into a stream of tasks, and counts which descriptors are finished. The
// first worker itself sends prepared answers, executes exclusive descriptors, and seals each class
// for a cut as soon as that class's earlier tasks are executed. Its core owns it.
#pragma once

#include <atomic>
#include <cstdint>
#include <deque>
#include <vector>

#include "statemachine/execution/worker/executor.h"

namespace annulus::statemachine {

struct ScheduledTask {
  Descriptor* descriptor = nullptr;
  Task task;
  /// An interval that covers every class that it touches.
  ClassId first{};
  ClassId last{};
  /// The key classes in that interval that are stored by themselves.
  std::uint32_t first_unit = 0;
  std::uint32_t end_unit = 0;

  bool conflicts_with(const ScheduledTask& other) const {
    return first <= other.last && other.first <= last;
  }
};

class TaskSource {
 public:
  TaskSource(ExecutionContext& context, Executor& first_executor);

  /// Returns false if no task is published, or if the first worker's replies have to wait.
  bool next(ScheduledTask& scheduled);
  /// Returns false if the descriptor of the last task has no other one.
  bool next_of_same_descriptor(ScheduledTask& scheduled);
  /// Call it as soon as possible, in any order.
  void on_executed(const ScheduledTask& scheduled);
  /// Any thread: false while one of the task's classes is still to be sealed for an earlier cut. A
  /// scheduler need not ask if it holds a task back until on_executed() of all earlier ones that
  /// have a class in common with it.
  bool may_execute(const ScheduledTask& scheduled) const;

  std::uint64_t finished() const { return finished_; }
  /// Sends the first worker's replies. Returns true if nothing is left to do.
  bool end_turn() { return executor_.send() && finished_ == context_.ring.end(); }

 private:
  static constexpr std::uint64_t kNoCut = ~std::uint64_t{0};
  struct UnsealedCut {
    Cut* cut = nullptr;
    std::uint64_t position = 0;
    std::vector<std::uint32_t> awaited;  // by unit: the unfinished tasks before the cut
  };

  std::uint32_t& unfinished(std::uint64_t position) {
    return unfinished_[position % unfinished_.size()];
  }
  void open(Descriptor& descriptor);
  void begin_sealing(const Descriptor& descriptor);
  void update_barrier(std::uint32_t unit);
  void finish_one(std::uint64_t position);

  ExecutionContext& context_;
  Executor& executor_;
  const ClassFilter everything_ = ClassFilter::everything();
  Descriptor* open_ = nullptr;
  DescriptorReader reader_;
  std::uint64_t next_position_ = 0;
  std::uint64_t finished_ = 0;
  /// By position: its tasks or its unsealed units, plus one while it is open.
  std::vector<std::uint32_t> unfinished_;
  std::vector<std::uint32_t> running_;  // tasks by unit
  std::deque<UnsealedCut> unsealed_;
  /// By unit: the position of the first cut for which it is not sealed. The release store in
  /// update_barrier() pairs with may_execute().
  std::vector<std::atomic<std::uint64_t>> barriers_;
};

}  // namespace annulus::statemachine
