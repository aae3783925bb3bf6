// A B+tree of deadlines, in which equal ones may occur several times. New deadlines are mostly the
// latest, and a sweep takes the earliest, so both find their nodes in the cache. ExpiryIndex owns
// the trees, and passes the same pool to every call.
#pragma once

#include <span>

#include "services/kv/table/deadline_pool.h"

namespace annulus::statemachine::kv {

class DeadlineTree {
 public:
  bool empty() const { return root_ == DeadlineNode::Id::kNone; }
  /// Returns one or more of the earliest deadlines, in order. The tree must not be empty.
  std::span<const Deadline> front(const DeadlinePool& pool) const;

  void insert(DeadlinePool& pool, Deadline deadline);
  /// Finds the leaf of a deadline that the tree has, and starts to load it.
  DeadlineNode::Id prefetch_leaf(const DeadlinePool& pool, Deadline deadline) const;
  /// `likely_leaf` is from prefetch_leaf(). Since then, the tree may only have had insertions.
  void erase(DeadlinePool& pool, Deadline deadline, DeadlineNode::Id likely_leaf);
  /// It takes constant time.
  void clear(DeadlinePool& pool);

 private:
  DeadlineNode::Id make_room(DeadlinePool& pool, Deadline deadline);

  DeadlineNode::Id root_ = DeadlineNode::Id::kNone;
  DeadlineNode::Id last_leaf_ = DeadlineNode::Id::kNone;  // if it is known
};

}  // namespace annulus::statemachine::kv
