// Recomputes the hash of one key class from its stored bytes, in steps of bounded length. Commands
// run between the steps, so the table reports each change of an entry that the audit has passed.
// Steps run while no worker executes, and only the owner of the audited class reports changes.
#pragma once

#include <array>
#include <cstdint>
#include <optional>

#include "services/kv/collections/tree_audit.h"
#include "services/kv/table/kv_directory.h"

namespace annulus::statemachine::kv {

class KvTable;

/// Whoever recomputes a class in one pause trusts the head of a heavier collection.
constexpr std::uint64_t kAuditedTreeWeightMax = 2U << 20U;

/// Does a whole class at once. It trusts the head of a collection above `tree_weight_max`.
ContentHash recompute_class_hash(const KvTable& table, std::uint32_t key_class,
                                 std::uint64_t tree_weight_max = UINT64_MAX);

class KvAudit {
 public:
  /// Goes on with `key_class`, or begins it, until `budget` instructions are used up. Returns the
  /// hash once the class is complete.
  std::optional<ContentHash> step(KvTable& table, std::uint32_t key_class, std::int64_t& budget);

  void on_added(const KvClass& key_class, const KvEntry& entry) {
    if (has_passed(key_class, entry)) [[unlikely]] {
      progress_.sum_for(entry).add(entry.hash);
    }
  }
  void on_removed(const KvClass& key_class, const KvEntry& entry) {
    if (has_passed(key_class, entry)) [[unlikely]] {
      progress_.sum_for(entry).remove(entry.hash);
    }
  }
  /// The class has lost all of its entries, and may get others that are not reported.
  void on_emptied(const KvClass& key_class) {
    if (&key_class == audited_) progress_ = {};
  }
  /// The class has lost the entries of all spaces but `kept`.
  void on_flushed(const KvClass& key_class, SpaceMask kept);

 private:
  struct alignas(64) Progress {
    std::uint64_t next_position = 0;
    std::array<ContentHash, kKeySpaces> sums;  // of the entries below `next_position`

    ContentHash& sum_for(const KvEntry& entry) { return sums[space_of(as_text(entry.key_span()))]; }
  };

  bool has_passed(const KvClass& key_class, const KvEntry& entry) const {
    return &key_class == audited_ && entry.position < progress_.next_position;
  }

  void add_entry(KvTable& table, std::uint32_t key_class, const KvEntry& entry, TreeCheck& trees);

  const KvClass* audited_ = nullptr;  // All workers read this.
  Progress progress_;
  TreeAudit large_tree_;
  bool has_damaged_tree_ = false;
};

}  // namespace annulus::statemachine::kv
