// Lets one write pass the memory limit by as much as evictable keys weigh, so that no key vanishes
// in the middle of a script or a transaction (MemoryLimit::begin_overdraft()). A moderate excess is
// left to the proxies, which evict cold keys. For the rest it names victims itself. All replicas
// must decide alike, so it cannot go by the UseRecords: it takes keys in the order of their hashes,
// from a place that changes with each write.
#pragma once

#include <cstdint>
#include <vector>

#include "services/kv/table/kv_table.h"
#include "statemachine/execution/outputs/output_receiver.h"

namespace annulus::statemachine::kv {

class Overdraft {
 public:
  /// `table` and `hub` outlive it. No other worker may execute anything while it is used.
  Overdraft(const KvTable& table, const OutputReceiver& hub) : table_(table), hub_(hub) {}

  /// A write begins while the state has this weight.
  void begin(std::int64_t weight);
  /// Whether the write may take the state to `weight`. What was allowed once stays allowed.
  [[gnu::noinline]] bool allows(std::int64_t weight, Rules rules);
  /// The weight that must be evicted for the write that has left the state at `weight`.
  std::int64_t debt(std::int64_t weight, Rules rules) const;
  /// Chooses keys that weigh `owed`, from the hash `start` on. It takes those with the `spared`
  /// hashes only if no other key may be evicted.
  std::vector<Victim> choose_victims(std::int64_t owed, std::uint64_t start,
                                     std::vector<std::uint64_t> spared) const;
  std::int64_t evictable_weight() const;

 private:
  std::int64_t tolerated_excess(Rules rules) const;

  const KvTable& table_;
  const OutputReceiver& hub_;
  /// A write pays only for its own growth. Proxies remove any older excess, with better victims.
  std::int64_t free_up_to_ = 0;
  std::int64_t allowed_ = 0;  // beyond that
};

/// Whether the owner's weight may grow to `weight`.
inline bool may_grow_to(const KvTable::Owner& owner, std::int64_t weight, std::int64_t weight_max) {
  return weight <= weight_max ||
         (owner.overdraft != nullptr && owner.overdraft->allows(weight, owner.rules));
}

}  // namespace annulus::statemachine::kv
