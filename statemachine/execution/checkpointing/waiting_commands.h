// Executes the order while units are still being loaded. A command runs at once if its units are
// loaded and nothing waits for them. Otherwise it waits in one FIFO for each of them, and asks the
// loader for those units. The other workers only load meanwhile. The sequencer's core owns it.
#pragma once

#include <cstdint>
#include <deque>
#include <list>
#include <memory>
#include <vector>

#include "statemachine/execution/checkpointing/unit_builder.h"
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
  /// Takes the content of a decided descriptor, whose batch must be in memory of its own.
  void take(Descriptor& descriptor);
  /// Executes waiting commands whose units have been loaded. Returns how much it did.
  std::uint32_t poll();
  /// Polls, and returns true if no command can run until a further unit is loaded.
  bool settle();
  /// By unit: whether it has the effects and the cached answers of all commands taken so far.
  std::vector<bool> current_units() const;

  std::uint32_t units_missing() const { return units_missing_; }
  std::uint64_t commands() const { return commands_; }
  bool is_finished() const { return units_missing_ == 0 && commands_ == 0; }

 private:
  struct Batch {
    Descriptor descriptor;
    std::uint32_t waiting = 0;
    std::uint32_t deliveries = 0;  // They count as waiting, and run after all its commands.
    bool is_new = false;           // It was ordered after the load began.
    std::list<Batch>::iterator place;
  };
  /// A command with several units. Each executes its part alone, or else they all meet.
  struct Joint {
    std::uint64_t number = 0;  // in the order
    bool is_divided = false;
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
    std::size_t examined = 0;   // for running early
    std::size_t requested = 0;  // The meetings before this have had their units requested.
    std::size_t repeated = 0;   // Those before this have had them requested for a read, too.
    bool is_loaded = false;
    bool has_image = false;
    bool is_requested = false;
    bool is_at_meeting = false;

    bool is_free() const { return is_loaded && first == fifo.size(); }
  };

  void take_single(Batch& batch, const Task& task, bool is_awaited);
  void take_shared(Batch& batch, const Task& task, bool is_awaited);
  void take_deliveries(Batch& batch);
  bool find_units(const SharedCommand& command);
  void request(std::uint32_t unit, bool repeats = false);
  void run(std::uint32_t unit, std::uint32_t& budget);
  bool run_early(std::uint32_t unit, std::uint32_t& budget);
  void execute_part(const Waiter& waiter, std::uint32_t first_unit, std::uint32_t last_unit);
  void merge_parts(const Waiter& waiter);
  void execute(Batch& batch, const Task& task);
  void end_wait(Batch& batch);

  ExecutionContext& context_;
  const UnitTable& table_;
  Executor& executor_;
  OutputDelivery outputs_{context_, executor_};
  LoadProgress& progress_;
  std::vector<Unit> units_;
  std::uint32_t units_missing_ = 0;
  std::list<Batch> batches_;
  std::uint64_t commands_ = 0;
  std::uint64_t taken_ = 0;             // batches and commands, to number them
  std::deque<std::uint32_t> runnable_;  // units
  std::vector<std::uint32_t> touched_;  // by the last find_units(), ascending
};

}  // namespace annulus::statemachine
