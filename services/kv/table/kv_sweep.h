// Removes expired entries at a tick of the clock, at the levels 4 to 6. All replicas must remove
// the same ones, whatever their segments look like, so only the content of each class decides. The
// sweep starts at a position that changes with each tick, and takes the expired entries in their
// order. It goes on while they lie close together, up to a fixed share of the class.
// It finds hashes with expired fields in the same way. earliest_sweep.h replaces it at level 7.
#pragma once

#include <cstdint>
#include <functional>

#include "services/kv/table/kv_table.h"

namespace annulus::statemachine::kv {

struct SweepOptions {
  /// The sweep also passes long stretches without expired entries, and so finds single ones.
  bool searches = false;
  /// If it is set, it is called for each entry before that is removed.
  std::function<void(std::uint32_t key_class, Bytes key)> on_expired{};
  /// It is called instead for a hash that loses fields. With `is_removed`, they are its last.
  std::function<void(std::uint32_t key_class, Bytes key, bool is_removed)> on_fields_expired{};

  /// Calls the one of these two that fits an entry which is about to be removed.
  void report_removal(std::uint32_t key_class, const KvEntry& entry) const;
};

/// Returns false if the sweep has searched, and has left no expired entry or field.
bool sweep_backlog(KvTable& table, KvTable::Owner& owner, const KeyClasses& classes,
                   const SweepOptions& options);

/// Whether a key has an entry that has expired, and has not been removed or replaced yet.
inline bool holds_expired(const KvTable& table, const KvTable::Probe& probe, Bytes key) {
  const KvEntry* const entry = table.find_even_expired(probe, key);
  return entry != nullptr && table.clocks().has_expired(*entry, class_of(probe.hash));
}

}  // namespace annulus::statemachine::kv
