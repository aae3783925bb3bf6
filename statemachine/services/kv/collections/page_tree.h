// A counted B+tree of items, on the pages of one key class. All changes are by rank. If the caller
// keeps the items sorted by key, search() finds the rank of a key.
#pragma once

#include <array>
#include <cstdint>
#include <string>
#include <string_view>

#include "statemachine/services/kv/collections/collection_head.h"
#include "statemachine/services/kv/collections/tree_pages.h"

namespace annulus::statemachine::kv {

class PageTree {
 public:
  /// With `is_sequence`, the hash covers the order of the items, which no keys imply.
  PageTree(PageHeap& heap, const TreeHead& head, bool is_sequence)
      : heap_(&heap), head_(head), is_sequence_(is_sequence) {}

  /// Its root is kNoPage while the tree is empty.
  const TreeHead& head() const { return head_; }

  Position search(std::string_view key) const;
  /// Reading neighbouring ranks in either direction takes constant time for each.
  Item at(std::uint64_t rank, std::string& scratch) const {
    return read_item(*heap_, encoded_at(rank), scratch);
  }
  std::string_view key_at(std::uint64_t rank, std::size_t bytes_max, std::string& scratch) const;

  /// The item must not lie in this tree.
  void insert(std::uint64_t rank, const Item& item);
  void replace(std::uint64_t rank, const Item& item);
  void erase(std::uint64_t first, std::uint64_t count);

 private:
  struct Step {
    PageNumber branch;
    std::uint32_t slot;
  };
  struct Path {
    std::array<Step, kTreeDepthMax> steps;
    std::uint32_t depth = 0;
    PageNumber leaf = kNoPage;
    std::uint32_t index = 0;  // in the leaf
  };
  struct LeafRange {
    PageNumber leaf = kNoPage;
    std::uint64_t first = 0;
    std::uint64_t count = 0;
  };

  Path descend(std::uint64_t rank) const;
  std::string_view encoded_at(std::uint64_t rank) const;
  std::uint64_t hash_before(std::uint64_t rank) const;
  std::uint64_t hash_term(std::uint64_t before, std::uint64_t hash) const;
  void relink(std::uint64_t rank, std::uint64_t old_before, std::uint64_t new_before);

  RunEditor edit_leaf(PageNumber leaf, std::size_t bytes);
  PageNumber split_leaf(Path& path, std::uint64_t rank, std::size_t added_bytes);
  void describe(Branch& branch, std::uint32_t slot) const;
  PageNumber add_child(PageNumber parent, std::uint32_t slot, PageNumber child);
  void update_after_growth(const Path& path, PageNumber sibling);
  void update_after_shrinking(const Path& path);
  bool merge_children(Branch& parent, std::uint32_t left);

  PageHeap* heap_;
  TreeHead head_;
  bool is_sequence_;
  mutable LeafRange last_read_;
};

}  // namespace annulus::statemachine::kv
