// The engine's side of loading a state: at a kLoadRoot delivery it replaces the session directory,
// and has commands wait for their units until all of these are loaded. A merge of groups is such a
// load, of the givers' units only. The sequencer's core owns it.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>

#include "statemachine/execution/loading/waiting_commands.h"
#include "statemachine/execution/sequencer/division.h"
#include "statemachine/execution/sequencer/sequencer.h"

namespace annulus::statemachine {

class StateRestorer {
 public:
  /// `on_replaced` is called with the instance of a new root, before its units are loaded. The
  /// other arguments outlive it.
  StateRestorer(ExecutionContext& context, Sequencer& sequencer, Executor& first_executor,
                std::function<void(consensus::Instance)> on_replaced);

  LoadProgress& progress() { return progress_; }
  /// Finishes what precedes a kLoadRoot delivery. Returns false if it has to be called again.
  bool prepare_for_root();
  /// The workers must be idle, and no unit may be under construction.
  void load_root(consensus::Instance instance);
  /// Tells the loader what the division needs, and acts on its answer. Returns false while it
  /// waits.
  bool meet_need(Division& division);
  /// Whether there is no state to execute on, so that deliveries other than kLoadRoot are dropped.
  bool drops_deliveries() const { return drops_deliveries_; }
  /// Returns null unless a state is being loaded.
  WaitingCommands* waiting() { return waiting_ ? &*waiting_ : nullptr; }
  /// Returns how much it did.
  std::uint32_t poll() { return waiting_ ? advance() : 0; }

 private:
  std::uint32_t advance();
  void begin_load(const Status& prepared);
  void give_up();
  bool is_given_up() const { return link_.loads_announced.load() > announced_; }
  bool keeps_units() const { return waiting_ && link_.root.keeps_units; }
  Status keep_current_units();
  Status replace_state();
  Status check_fit() const;

  ExecutionContext& context_;
  StorageLink& link_;
  Sequencer& sequencer_;
  Executor& executor_;
  const std::function<void(consensus::Instance)> on_replaced_;
  LoadProgress progress_;
  std::optional<WaitingCommands> waiting_;
  std::uint64_t announced_ = 0;  // StorageLink::loads_announced at the last root
  bool drops_deliveries_ = false;
};

}  // namespace annulus::statemachine
