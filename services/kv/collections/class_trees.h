// The trees of one key class as a whole. It frees those of deleted keys a little at a time, so that
// deleting a key of any size is quick, and it takes over the pages of a class that was loaded.
#pragma once

#include <atomic>
#include <cstdint>
#include <limits>
#include <span>
#include <utility>
#include <vector>

#include "services/kv/collections/collection_head.h"
#include "services/kv/collections/page_heap.h"

namespace annulus::statemachine::kv {

/// How much garbage may still be freed. Freeing stops when either member is used up.
struct FreeingBudget {
  /// One step frees this many pages, which fill half a segment. All replicas take it at the same
  /// command, so it has to be short.
  static constexpr std::int64_t kPagesPerStep = 32;

  static FreeingBudget one_step() { return {.pages = kPagesPerStep}; }
  bool is_spent() const { return pages <= 0 || weight <= 0; }

  std::int64_t pages = std::numeric_limits<std::int64_t>::max();
  std::int64_t weight = std::numeric_limits<std::int64_t>::max();
};

class ClassTrees {
 public:
  struct Tree {
    TreeHead head;
    bool is_sequence = false;
  };

  /// `total_garbage_weight` is the sum of garbage_weight() over all classes.
  ClassTrees(PageHeap heap, std::atomic<std::int64_t>& total_garbage_weight)
      : heap_(std::move(heap)), total_garbage_weight_(total_garbage_weight) {}

  PageHeap& heap() { return heap_; }
  const PageHeap& heap() const { return heap_; }
  /// An upper bound on what the unfreed items of discarded trees weighed. It is 0 only if all their
  /// pages have been freed.
  std::int64_t garbage_weight() const { return garbage_weight_; }

  /// No key has this tree any more. It frees one step of the tree at once, and returns the weight
  /// of the rest. Pages of other trees may move.
  std::int64_t discard(const TreeHead& head);
  /// No key has this tree any more. No page is freed or moved now.
  void discard_later(const TreeHead& head) {
    garbage_.push_back(head.root);
    set_garbage_weight(garbage_weight_ + static_cast<std::int64_t>(head.weight.get()));
  }
  /// Frees pages of discarded trees, and takes them off the budget. Pages of other trees may move.
  void collect(FreeingBudget& budget) {
    if (garbage_weight_ != 0 && !budget.is_spent()) free_garbage(0, garbage_weight_, budget);
  }

  /// Forgets everything, because the segments have been destroyed.
  void clear();
  /// Takes in the installed segments of a class whose keys have these `trees`. Returns false if
  /// they do not fit together.
  bool adopt(std::span<const SegmentId> segments, std::span<const Tree> trees);

 private:
  void free_garbage(std::size_t keep, std::int64_t weight, FreeingBudget& budget);
  std::int64_t take_apart(const Page& page);
  void set_garbage_weight(std::int64_t weight);

  PageHeap heap_;
  /// Pages that are to be freed, with all that they refer to.
  std::vector<PageNumber> garbage_;
  std::int64_t garbage_weight_ = 0;
  std::atomic<std::int64_t>& total_garbage_weight_;
};

}  // namespace annulus::statemachine::kv
