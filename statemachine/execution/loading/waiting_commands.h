// Executes the order while units are still being loaded. A command runs at once if its units are
// loaded and nothing waits for them. Otherwise it waits in one FIFO for each of them, and asks the
// loader for those units. The other workers only load meanwhile. The sequencer's core owns it.
// A script shows only by running which units it needs, so nothing that follows it is taken until it
// has run. A read that would hold up all units until the load ends is answered kTryAgain instead.
#pragma once

#include <cstdint>
#include <deque>
#include <list>
#include <memory>
#include <optional>
#include <vector>

#include "statemachine/execution/checkpointing/unexecuted_writes.h"
#include "statemachine/execution/loading/load_budget.h"
#include "statemachine/execution/loading/partial_execution.h"
#include "statemachine/execution/loading/unit_builder.h"
#include "statemachine/execution/outputs/output_delivery.h"
#include "statemachine/execution/worker/executor.h"

namespace annulus::statemachine {

class WaitingCommands {
 public:
  /// The units that the link's root does not store count as loaded. All arguments outlive it.
  WaitingCommands(ExecutionContext& context, Executor& executor, LoadProgress& progress);

  /// Whether take() may be called. Commands are sequenced only after the answers of long commands
  /// are loaded, because those have no order among each other.
  bool is_ready();
  /// Returns false, with nothing charged, if the growth may not fit beside what waits.
  bool charge(const Growth& growth);
  const MemoryBudget& budget() { return budget_.current(); }
  /// Takes the content of a decided descriptor, whose batch must be in memory of its own.
  void take(Descriptor& descriptor);
  /// Executes waiting commands whose units have been loaded. Returns how much it did.
  std::uint32_t poll();
  /// Polls, and returns true if no command can run until a further unit is loaded.
  bool settle();
  /// Completes the records of the open cut with the writes that wait, and marks the units that are
  /// not loaded. Returns false if some units have to be loaded first, and requests those.
  bool complete_cut(Cut& cut);
  /// By unit: whether it has the effects and the cached answers of all commands taken so far.
  std::vector<bool> current_units() const;

  std::uint32_t units_missing() const { return units_missing_; }
  std::uint64_t commands() const { return commands_; }
  bool is_finished() const { return units_missing_ == 0 && commands_ == 0 && !open_; }

 private:
  struct Batch {
    Descriptor descriptor;
    std::uint32_t waiting = 0;
    std::uint32_t deliveries = 0;      // They count as waiting, and run after all its commands.
    bool is_new = false;               // It was ordered after the load began.
    std::vector<std::uint32_t> units;  // that its outputs wait for, until they are requested
    std::list<Batch>::iterator place;
  };
  /// The batch whose commands are being taken. It stays open while `task` waits.
  struct OpenBatch {
    Batch* batch = nullptr;
    DescriptorReader reader;
    Task task;
    bool is_old = false;
    std::uint32_t commands = 0;
    bool is_waiting = false;
    std::vector<std::uint32_t> awaited = {};  // units; none if it waits for the whole load
  };
  /// A command with several units. Each executes its part alone, or else they all meet.
  struct Joint {
    std::uint64_t number = 0;  // in the order
    bool is_divided = false;
    bool is_answered = false;
    std::uint32_t units_left = 0;
    std::vector<std::uint32_t> units;  // of a meeting
    std::vector<Part> parts;
  };
  struct Waiter {
    Batch* batch = nullptr;  // null if it has run early
    Task task;
    std::shared_ptr<Joint> joint;
    bool is_delivery = false;  // of the batch's outputs
  };
  struct Unit {
    std::vector<Waiter> fifo;
    std::size_t first = 0;
    std::size_t examined = 0;    // for running early
    std::size_t requested = 0;   // The meetings before this have had their units requested.
    std::size_t repeated = 0;    // Those before this have had them requested for a read, too.
    std::size_t recordable = 0;  // Those before this keep no cut from being made.
    std::size_t recorded = 0;    // Those before this are in a cut.
    bool is_loaded = false;
    bool has_image = false;
    bool is_requested = false;
    bool is_awaited = false;  // Somebody waits for its FIFO, even if it is loaded.
    bool is_at_meeting = false;

    bool is_free() const { return is_loaded && first == fifo.size(); }
  };

  void take_open_batch();
  bool take_partial(OpenBatch& open);
  bool can_resume(const OpenBatch& open) const;
  void renew_budget();
  void take_single(Batch& batch, const Task& task, bool is_awaited);
  void take_shared(Batch& batch, const Task& task, bool is_awaited);
  void take_deliveries(Batch& batch);
  bool answer_report(const SharedCommand& command);
  bool needs_whole_load(const SharedCommand& command) const;
  bool turn_away(const SharedCommand& command);
  bool find_units(const SharedCommand& command);
  void request(std::uint32_t unit, bool repeats = false);
  bool pass_delivery(std::uint32_t unit, Batch& batch);
  bool prepare_for_cut(std::uint32_t unit);
  void run(std::uint32_t unit, std::uint32_t& budget);
  bool run_early(std::uint32_t unit, std::uint32_t& budget);
  void execute_part(const Waiter& waiter, std::uint32_t first_unit, std::uint32_t last_unit);
  void merge_parts(const Waiter& waiter);
  void execute(Batch& batch, const Task& task);
  void end_wait(Batch& batch);
  void end_batch(Batch& batch);

  ExecutionContext& context_;
  const UnitTable& table_;
  Executor& executor_;
  OutputDelivery outputs_{context_, executor_};
  PartialExecution partial_{context_, executor_};
  UnexecutedWrites unexecuted_{context_, executor_};
  LoadBudget budget_{context_};
  bool is_budget_outdated_ = false;
  LoadProgress& progress_;
  std::optional<OpenBatch> open_;
  std::vector<Unit> units_;
  std::uint32_t units_missing_ = 0;
  std::list<Batch> batches_;
  std::uint64_t commands_ = 0;
  std::uint64_t taken_ = 0;             // batches and commands, to number them
  std::deque<std::uint32_t> runnable_;  // units
  std::vector<std::uint32_t> touched_;  // by the last find_units(), ascending
};

}  // namespace annulus::statemachine
