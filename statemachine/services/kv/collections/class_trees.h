// The trees of one key class as a whole. It frees those of deleted keys a little at a time, so that
// deleting a key of any size is quick, and it takes over the pages of a class that was loaded.
#pragma once

#include <cstdint>
#include <span>
#include <utility>
#include <vector>

#include "statemachine/services/kv/collections/collection_head.h"
#include "statemachine/services/kv/collections/page_heap.h"

namespace annulus::statemachine::kv {

class ClassTrees {
 public:
  struct Tree {
    TreeHead head;
    bool is_sequence = false;
  };

  explicit ClassTrees(PageHeap heap) : heap_(std::move(heap)) {}

  PageHeap& heap() { return heap_; }
  const PageHeap& heap() const { return heap_; }

  /// No key has this tree any more. Pages of other trees may move.
  void discard(const TreeHead& head);
  /// Frees some pages of discarded trees. Pages of other trees may move.
  void collect();

  /// Forgets everything, because the segments have been destroyed.
  void clear();
  /// Takes in the installed segments of a class whose keys have these `trees`. Returns false if
  /// they do not fit together.
  bool adopt(std::span<const SegmentId> segments, std::span<const Tree> trees);

 private:
  void free_garbage(std::size_t keep, std::uint64_t budget);

  PageHeap heap_;
  /// Pages that are to be freed, with all that they refer to.
  std::vector<PageNumber> garbage_;
};

}  // namespace annulus::statemachine::kv
