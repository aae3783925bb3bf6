// The deadlines of all entries that expire or have fields that do, without the flushed ones.
// KvTable keeps it exact at every feature level, and sweep_earliest() reads it. It is neither
// stored nor hashed, since it follows from the entries. Each class's part belongs to the owner of
// the class.
#pragma once

#include <array>
#include <cstdint>
#include <span>

#include "services/kv/table/deadline_tree.h"

namespace annulus::statemachine::kv {

class ExpiryIndex {
 public:
  explicit ExpiryIndex(const KvSegmentStore& segments) : pool_(segments) {}

  /// Changes the time of one entry's Deadline. With kNoExpiry it had none, or has none any more.
  void move(std::uint64_t locator, Expiry from, Expiry to);
  /// Forgets the deadlines of a class that are not in the spaces `kept`, in constant time.
  void clear(std::uint32_t key_class, SpaceMask kept = 0);

  /// Returns deadlines of a class that `now` has reached, or nothing if it has none. The first is
  /// the class's earliest. The others follow it soon, and may be used only to prefetch. They are
  /// valid until the class changes.
  std::span<const Deadline> due(std::uint32_t key_class, std::uint64_t now) {
    OfClass& of_class = classes_[key_class];
    return now < of_class.due_from ? std::span<const Deadline>{} : find_due(of_class, now);
  }
  const DeadlinePool& pool() const { return pool_; }

 private:
  struct alignas(64) OfClass {
    /// No deadline is earlier. It spares a tick the look into the trees.
    std::uint64_t due_from = UINT64_MAX;
    /// It is still in its tree although its entry has changed, unless its time is kNoExpiry. It is
    /// erased before the trees are read, or when another takes its place. So no write waits for the
    /// memory of a leaf.
    Deadline outdated;
    DeadlineNode::Id leaf_of_outdated = DeadlineNode::Id::kNone;
    SpaceMask used_spaces = 0;
    /// Each key space has its own tree, so that a flush need not look at single deadlines.
    std::array<DeadlineTree, kKeySpaces> trees;
  };

  void erase_outdated(OfClass& of_class);
  std::span<const Deadline> find_due(OfClass& of_class, std::uint64_t now);

  DeadlinePool pool_;
  std::array<OfClass, kKeyClasses> classes_;
};

}  // namespace annulus::statemachine::kv
