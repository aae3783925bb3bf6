#include "services/kv/table/deadline_tree.h"

#include <algorithm>
#include <cstring>
#include <utility>

#include "dataplane/prefetch.h"

namespace annulus::statemachine::kv {
namespace {

/// The index of the first deadline that is not before `wanted`, or else that of the last one. It
/// finds the quarter of the node and then the place in it, each by comparisons that neither branch
/// nor wait for each other. That takes half the time of a binary search.
std::uint32_t search_deadlines(const DeadlineNode& node, Deadline wanted) {
  constexpr std::uint32_t kQuarter = DeadlineNode::kCountMax / 4;
  const std::uint32_t last = node.count - 1;
  const auto is_before = [&](std::uint32_t at) {
    return std::uint32_t{at < last} & std::uint32_t{node.deadlines[at] < wanted};
  };
  const std::uint32_t first = kQuarter * (is_before(kQuarter - 1) + is_before(2 * kQuarter - 1) +
                                          is_before(3 * kQuarter - 1));
  std::uint32_t found = first;
#pragma GCC unroll 8
  for (std::uint32_t i = 0; i < kQuarter - 1; ++i) found += is_before(first + i);
  return found;
}

/// Lets the cache misses of a search overlap.
void prefetch_deadlines(const DeadlineNode& node) {
  for (std::size_t at = 0; at < sizeof(node); at += 64) {
    dataplane::prefetch_to_read(reinterpret_cast<const std::byte*>(&node) + at);
  }
}

/// Moves the items from index `from` on so that they begin at `to`.
void shift_deadlines(DeadlineNode& node, std::uint32_t from, std::uint32_t to) {
  const std::size_t moved = node.count - from;
  std::memmove(node.deadlines.data() + to, node.deadlines.data() + from, moved * sizeof(Deadline));
  if (!node.is_leaf()) {
    std::memmove(node.children.data() + to, node.children.data() + from,
                 moved * sizeof(DeadlineNode::Id));
  }
  node.count = node.count - from + to;
}

/// Moves items between two neighbours until the left one has `left_count`.
void move_border(DeadlineNode& left, DeadlineNode& right, std::uint32_t left_count) {
  const auto copy = [](const DeadlineNode& from, std::uint32_t first, std::uint32_t count,
                       DeadlineNode& to, std::uint32_t at) {
    std::copy_n(from.deadlines.data() + first, count, to.deadlines.data() + at);
    if (!from.is_leaf()) std::copy_n(from.children.data() + first, count, to.children.data() + at);
  };
  if (left_count < left.count) {
    shift_deadlines(right, 0, left.count - left_count);
    copy(left, left_count, left.count - left_count, right, 0);
  } else {
    copy(right, 0, left_count - left.count, left, left.count);
    shift_deadlines(right, left_count - left.count, 0);
  }
  left.count = left_count;
}

/// Splits a full child, into which `coming` is about to go. If that is among the latest, the left
/// part will probably get no more, so it keeps as many as it may.
void split_deadline_node(DeadlinePool& pool, DeadlineNode& parent, std::uint32_t index,
                         Deadline coming) {
  constexpr std::uint32_t kKeptMax = DeadlineNode::kCountMax - DeadlineNode::kCountMin;
  DeadlineNode& left = pool[parent.children[index]];
  const DeadlineNode::Id right = pool.allocate(left.height);
  move_border(left, pool[right],
              left.deadlines[kKeptMax - 1] < coming ? kKeptMax : DeadlineNode::kCountMax / 2);
  shift_deadlines(parent, index, index + 1);
  parent.deadlines[index] = left.last();
  parent.children[index + 1] = right;
}

/// Merges the child at `index` with the next one, or else shares their items equally.
void balance_deadline_nodes(DeadlinePool& pool, DeadlineNode& parent, std::uint32_t index) {
  DeadlineNode& left = pool[parent.children[index]];
  DeadlineNode& right = pool[parent.children[index + 1]];
  const std::uint32_t sum = left.count + right.count;
  move_border(left, right, sum <= DeadlineNode::kCountMax ? sum : sum / 2);
  parent.deadlines[index] = left.last();
  if (right.count != 0) return;
  pool.release(parent.children[index + 1]);
  shift_deadlines(parent, index + 2, index + 1);
}

/// Returns true if nodes were merged, or have exchanged items.
// NOLINTNEXTLINE(misc-no-recursion): a tree has at most a dozen levels
bool erase_deadline(DeadlinePool& pool, DeadlineNode& node, Deadline deadline) {
  const std::uint32_t index = search_deadlines(node, deadline);
  if (node.is_leaf()) {
    CHECK(node.deadlines[index] == deadline);
    shift_deadlines(node, index + 1, index);
    return false;
  }
  DeadlineNode& child = pool[node.children[index]];
  const bool has_balanced = erase_deadline(pool, child, deadline);
  node.deadlines[index] = child.last();
  if (child.count >= DeadlineNode::kCountMin) return has_balanced;
  balance_deadline_nodes(pool, node, std::min(index, node.count - 2));
  return true;
}

}  // namespace

std::span<const Deadline> DeadlineTree::front(const DeadlinePool& pool) const {
  const DeadlineNode* node = &pool[root_];
  while (!node->is_leaf()) node = &pool[node->children[0]];
  return {node->deadlines.data(), node->count};
}

void DeadlineTree::insert(DeadlinePool& pool, Deadline deadline) {
  const bool fits_last_leaf = last_leaf_ != DeadlineNode::Id::kNone &&
                              pool[last_leaf_].count != DeadlineNode::kCountMax &&
                              !(deadline < pool[last_leaf_].deadlines[0]);
  DeadlineNode& leaf = pool[fits_last_leaf ? last_leaf_ : make_room(pool, deadline)];
  std::uint32_t index = leaf.count++;
  for (; index != 0 && deadline < leaf.deadlines[index - 1]; --index) {
    leaf.deadlines[index] = leaf.deadlines[index - 1];
  }
  leaf.deadlines[index] = deadline;
}

/// Returns the leaf for a new deadline. It splits full nodes on its way down, so a parent always
/// has room for another child.
DeadlineNode::Id DeadlineTree::make_room(DeadlinePool& pool, Deadline deadline) {
  if (empty()) root_ = pool.allocate(0);
  if (pool[root_].count == DeadlineNode::kCountMax) {
    const DeadlineNode::Id child = std::exchange(root_, pool.allocate(pool[root_].height + 1));
    pool[root_].count = 1;
    pool[root_].children[0] = child;
  }
  DeadlineNode::Id id = root_;
  bool ends_tree = true;
  while (!pool[id].is_leaf()) {
    DeadlineNode& node = pool[id];
    std::uint32_t index = node.count - 1;
    if (index != 0 && !(node.deadlines[index - 1] < deadline)) {
      index = search_deadlines(node, deadline);
      prefetch_deadlines(pool[node.children[index]]);
    }
    if (pool[node.children[index]].count == DeadlineNode::kCountMax) {
      split_deadline_node(pool, node, index, deadline);
      if (node.deadlines[index] < deadline) ++index;
    }
    ends_tree &= index == node.count - 1;
    id = node.children[index];
  }
  last_leaf_ = ends_tree ? id : DeadlineNode::Id::kNone;
  return id;
}

DeadlineNode::Id DeadlineTree::prefetch_leaf(const DeadlinePool& pool, Deadline deadline) const {
  CHECK(!empty());
  DeadlineNode::Id id = root_;
  for (std::uint32_t height = pool[id].height; height != 0; --height) {
    const DeadlineNode& node = pool[id];
    id = node.children[node.deadlines[0] < deadline ? search_deadlines(node, deadline) : 0];
    prefetch_deadlines(pool[id]);
  }
  return id;
}

void DeadlineTree::erase(DeadlinePool& pool, Deadline deadline, DeadlineNode::Id likely_leaf) {
  DeadlineNode& leaf = pool[likely_leaf];
  const std::uint32_t index = search_deadlines(leaf, deadline);
  // The parent stays as it is if the leaf keeps its last deadline, and enough others.
  if (leaf.deadlines[index] == deadline && index + 1 != leaf.count &&
      leaf.count > DeadlineNode::kCountMin) {
    return shift_deadlines(leaf, index + 1, index);
  }
  DeadlineNode& root = pool[root_];
  if (erase_deadline(pool, root, deadline) || root.count == 0) last_leaf_ = DeadlineNode::Id::kNone;
  if (root.count > (root.is_leaf() ? 0 : 1)) return;
  root.count = 0;
  pool.release(std::exchange(root_, root.is_leaf() ? DeadlineNode::Id::kNone : root.children[0]));
}

void DeadlineTree::clear(DeadlinePool& pool) {
  if (!empty()) pool.release(root_);
  *this = {};
}

}  // namespace annulus::statemachine::kv
