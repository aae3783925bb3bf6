// Walks whole trees without trusting their bytes: after a class was loaded, and when a replica
// verifies its hashes.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "services/kv/collections/collection_head.h"
#include "services/kv/collections/tree_pages.h"

namespace annulus::statemachine::kv {

/// Whether the leaf has items, all of which lie within it.
bool has_sound_run(const Page& leaf);

class TreeCheck {
 public:
  explicit TreeCheck(const PageHeap& heap) : heap_(heap), reached_(heap.end()) {}

  /// Whether the pages form a tree that has what `head` says, and shares none with an earlier one.
  bool matches(const TreeHead& head, bool is_sequence);
  /// Whether the pages of a long item have its hash, and belong to nothing that was checked
  /// earlier.
  bool check_chain(const ItemStub& stub);
  /// Whether a page belongs to one of the trees so far.
  bool has_reached(PageNumber number) const { return reached_[number]; }

 private:
  const Page* reach(PageNumber number);
  bool check_node(PageNumber number, std::uint32_t depth);
  bool check_leaf(const Page& page, std::uint32_t depth);

  const PageHeap& heap_;
  std::vector<bool> reached_;
  std::string scratch_;
  // These are of the tree that is being walked.
  TreeHead sum_;
  bool is_sequence_ = false;
  std::uint64_t last_hash_ = 0;
  std::optional<std::uint32_t> leaf_depth_;
};

}  // namespace annulus::statemachine::kv
