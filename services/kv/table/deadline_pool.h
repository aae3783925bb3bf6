// The memory of all DeadlineTrees of one table. Several workers may take and return nodes at a
// time. Nodes that were returned are used again, so only a new peak of deadlines touches new
// memory.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>

#include "dataplane/mapping.h"
#include "services/kv/table/kv_segment_store.h"

namespace annulus::statemachine::kv {

/// Says when an entry needs a sweep, and where it is. Neither depends on the layout of segments, so
/// all replicas put the same deadlines into the same order.
struct Deadline {
  Expiry time = kNoExpiry;
  /// The class, position and tag as they lie in the key's hash, and the key space between them.
  std::uint64_t locator = 0;

  static std::uint64_t locator_of(std::uint32_t key_class, std::uint32_t position,
                                  std::uint16_t tag, Bytes key) {
    return std::uint64_t{key_class} << 56U | std::uint64_t{position} << 24U |
           std::uint64_t{space_of(as_text(key))} << 16U | tag;
  }
  static std::uint8_t space_in(std::uint64_t locator) {
    return static_cast<std::uint8_t>(locator >> 16U);
  }
  static Deadline of(std::uint32_t key_class, const KvEntry& entry, std::uint16_t tag) {
    return {entry.first_expiry(), locator_of(key_class, entry.position, tag, entry.key_span())};
  }

  bool operator==(const Deadline&) const = default;
  /// Comparing one long number needs no branch.
  bool operator<(const Deadline& other) const {
    return (Uint128{time} << 64U | locator) < (Uint128{other.time} << 64U | other.locator);
  }
};

/// A leaf holds deadlines in ascending order. A branch holds the last deadline of each child,
/// except of one that ends the tree, which no search needs.
struct alignas(64) DeadlineNode {
  enum class Id : std::uint32_t { kNone = 0 };
  static constexpr std::uint32_t kCountMax = 24;
  /// Only a root has fewer.
  static constexpr std::uint32_t kCountMin = kCountMax / 4;

  std::uint32_t count;
  std::uint32_t height;  // 0 for a leaf
  /// The next node in the pool's stack. A worker may still read it when another has taken the node,
  /// and the exchange of the stack's top then fails. That exchange also orders all accesses.
  std::atomic<Id> below;
  std::array<Deadline, kCountMax> deadlines;
  std::array<Id, kCountMax> children;

  bool is_leaf() const { return height == 0; }
  const Deadline& last() const { return deadlines[count - 1]; }
};
static_assert(sizeof(DeadlineNode) == 512);

class DeadlinePool {
 public:
  using Id = DeadlineNode::Id;

  /// Reserves address space for the deadlines of all entries that `segments` is meant for.
  explicit DeadlinePool(const KvSegmentStore& segments);

  DeadlineNode& operator[](Id id) const { return nodes_[static_cast<std::uint32_t>(id)]; }
  /// Returns an empty node. Like KvSegmentStore::allocate(), it ends the process if there is none.
  Id allocate(std::uint32_t height);
  /// Takes back a node with all that is below it, in constant time.
  void release(Id id);
  /// How many nodes have ever been in use.
  std::uint32_t touched_nodes() const { return unused_next_.load(std::memory_order_relaxed) - 1; }

 private:
  Id take_released();
  Id take_unused();

  const std::uint64_t reserved_bytes_;
  const std::uint32_t count_max_;
  dataplane::Mapping memory_;
  DeadlineNode* const nodes_;
  /// The top of the stack of released nodes. Its high half counts the changes, so that a top that
  /// went and came again is not taken for the same. take_released() acquires what release() wrote.
  alignas(64) std::atomic<std::uint64_t> released_{0};
  /// It guards no other memory, so it needs no ordering.
  std::atomic<std::uint32_t> unused_next_{1};
};

}  // namespace annulus::statemachine::kv
