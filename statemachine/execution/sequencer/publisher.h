// The sequencer's end of the ring of descriptors. It publishes a descriptor when the workers may
// execute it without passing a memory limit, retires those that they have finished, and does what
// needs all of them idle: moving key classes, and trimming the cached answers.
#pragma once

#include <atomic>
#include <cstdint>
#include <vector>

#include "statemachine/execution/execution_context.h"
#include "statemachine/execution/parallelizers/parallelizer.h"
#include "statemachine/execution/sequencer/memory_budget.h"
#include "statemachine/execution/sequencer/worker_times.h"
#include "statemachine/execution/worker_counters.h"

namespace annulus::statemachine {

class OutputDelivery;
class SpeculationTrial;
class WaitingCommands;

class Publisher {
 public:
  /// `moves_classes` says whether workers own classes.
  Publisher(ExecutionContext& context, const Parallelizer& parallelizer, bool moves_classes,
            SpeculationTrial& trial, OutputDelivery& outputs, WorkerCounters& counters);

  /// Tries to publish a descriptor that had to wait. Returns true if another one may be filled.
  bool is_ready() {
    return (!is_waiting_ || resume()) && (is_loading_ ? can_defer() : !ring_.full());
  }
  bool is_waiting() const { return is_waiting_; }
  /// Publishes the ring's next descriptor, which is decided, now or in a later is_ready().
  void publish();
  /// Publishes it as proposed, or returns false if there may be no room for it.
  bool publish_proposed();

  /// All workers have stopped in the descriptor at `first`, and the state has grown by an unknown
  /// amount. It charges that descriptor and the later ones anew. If they do not fit, or without
  /// `may_share`, the first worker executes them alone. None of them may be proposed.
  void charge_again(std::uint64_t first, bool may_share);
  /// Whether several workers own key classes.
  bool has_several_owners() const { return moves_classes_; }
  /// Whether a descriptor in the ring has a guessed command.
  bool has_guesses() const { return ring_.retired() < guesses_end_; }
  /// Whether the first worker is executing descriptors alone, while the others wait.
  bool is_exclusive() const { return is_waiting_ && !has_unpublished_ && !ring_.empty(); }

  /// Retires the finished descriptors, and returns their number.
  std::uint32_t retire(Nanos now);
  /// Whether the workers have finished all that was published. Call it only in order to wait for
  /// that, since it counts the waits.
  bool await_idle();

  /// While a state is being loaded, descriptors go to `commands` instead of the ring, and the
  /// workers never count as idle. A descriptor that had to wait is dropped. Null means that the
  /// load has failed.
  void begin_loading(WaitingCommands* commands, consensus::Instance root);
  void end_loading();
  bool is_loading() const { return is_loading_; }

  WorkerTimes& worker_times() { return times_; }
  bool wants_upkeep() const {
    return (has_move_ || context_.state.answers.wants_trim()) && !is_loading_;
  }
  /// The workers must be idle.
  void do_upkeep();
  /// The state or a memory limit has changed while the workers were idle.
  void on_state_changed() { budget_.forget(); }

  /// Any thread: the last instance that all workers have executed. Pairs with set_executed().
  consensus::Instance executed() const {
    return consensus::Instance{executed_.load(std::memory_order_acquire)};
  }
  void set_executed(consensus::Instance instance) {
    executed_.store(raw(instance), std::memory_order_release);
  }
  /// From the first frame of a value until it is executed.
  const dataplane::Histogram& executed_ns() const { return executed_ns_; }

 private:
  bool resume();
  bool can_defer() const;
  void count(const Descriptor& descriptor);
  bool may_exceed_charge(const Descriptor& descriptor) const;
  bool charge(const Descriptor& descriptor);
  void make_exclusive(Descriptor& descriptor);
  void hand_over(Descriptor& descriptor, Descriptor::State state, bool exclusive);

  ExecutionContext& context_;
  DescriptorRing& ring_;
  const Parallelizer& parallelizer_;
  const bool moves_classes_;
  SpeculationTrial& trial_;
  OutputDelivery& outputs_;
  WorkerCounters& counters_;
  MemoryBudget budget_;
  /// The service_bit() of each service that declares no growth, and checks its limit itself.
  std::uint32_t self_limited_services_ = 0;
  bool is_waiting_ = false;       // for idle workers, before or after an exclusive descriptor
  bool has_unpublished_ = false;  // the ring's next descriptor is filled
  bool is_counted_wait_ = false;
  bool is_loading_ = false;
  WaitingCommands* waiting_commands_ = nullptr;
  consensus::Instance deferred_through_{};
  std::uint64_t guesses_end_ = 0;  // follows the last position with a guessed command
  bool has_move_ = false;
  std::uint32_t batches_since_balance_ = 0;
  WorkerTimes times_;
  Nanos last_turn_at_ = 0;
  std::atomic<std::uint64_t> executed_{0};
  dataplane::Histogram executed_ns_;
};

}  // namespace annulus::statemachine
