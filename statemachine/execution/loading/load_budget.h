// Keeps a MemoryBudget while a state is being loaded, when the services cannot be asked for their
// room. It goes by the weights that the root records, and by those of the classes that are loaded.
// The sequencer's core owns it.
#pragma once

#include <cstdint>
#include <functional>
#include <vector>

#include "statemachine/execution/execution_context.h"
#include "statemachine/execution/sequencer/memory_budget.h"

namespace annulus::statemachine {

class LoadBudget {
 public:
  /// Nothing may have been loaded of the link's root yet. `context` outlives it.
  explicit LoadBudget(const ExecutionContext& context);

  MemoryBudget& current() { return budget_; }
  /// Returns what was charged for the commands that have been executed. The caller then has to
  /// charge those that still wait. No command may have run on a class that is not loaded.
  void renew(const std::function<bool(std::uint32_t unit)>& is_loaded);

 private:
  /// They are those of the root, because an upgrade waits for the end of the load.
  Rules rules() const { return context_.state.versions.active().rules(); }
  std::uint64_t weight_in_memory(std::uint32_t unit) const;

  const ExecutionContext& context_;
  std::vector<std::uint64_t> rooms_;    // by service, as of the root
  std::vector<std::uint64_t> weights_;  // by unit, as of the root
  MemoryBudget budget_;
};

}  // namespace annulus::statemachine
