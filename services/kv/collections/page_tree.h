// A counted B+tree of items, on the pages of one key class. All changes are by rank. If the caller
// keeps the items sorted by key, search() finds the rank of a key. The tree keeps the path to the
// leaf that it used last, so a change after a lookup does not descend again.
#pragma once

#include <algorithm>
#include <array>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "services/kv/collections/collection_head.h"
#include "services/kv/collections/item_buffer.h"
#include "services/kv/collections/tree_pages.h"

namespace annulus::statemachine::kv {

class PageTree {
 public:
  /// With `is_sequence`, the items have no keys, and the hash covers their order.
  PageTree(PageHeap& heap, const TreeHead& head, bool is_sequence, Rules rules)
      : heap_(&heap), head_(head), is_sequence_(is_sequence), may_slide_(rules.slides_runs()) {}

  /// Its root is kNoPage while the tree is empty.
  const TreeHead& head() const { return head_; }

  Position search(std::string_view key) const;
  /// Reading neighbouring ranks in either direction takes constant time for each.
  Item at(std::uint64_t rank, std::string& scratch) const {
    return read_item(*heap_, encoded_at(rank), scratch);
  }
  std::string_view key_at(std::uint64_t rank, std::size_t bytes_max, std::string& scratch) const {
    const std::string_view encoded = encoded_at(rank);
    if (!is_stub(encoded)) return decode_item(encoded).key.substr(0, bytes_max);
    const ItemStub& stub = stub_of(encoded);
    return read_chain(*heap_, stub, std::min<std::size_t>(stub.key_bytes, bytes_max), scratch);
  }

  /// See RunView::short_key().
  std::optional<std::string_view> short_key_at(std::uint64_t rank) const {
    const std::uint32_t index = seek(rank);
    return run_of(heap_->read(path_.leaf)).short_key(index);
  }

  /// The item must not lie in this tree.
  void insert(std::uint64_t rank, const Item& item);
  void replace(std::uint64_t rank, const Item& item);
  void erase(std::uint64_t first, std::uint64_t count);
  /// These fill an empty tree, a page at a time.
  void assign(const ItemBuffer& items);
  void assign(const PageTree& source);

 private:
  struct Step {
    PageNumber branch;
    std::uint32_t slot;
  };
  /// It leads to a leaf that has the `count` items from rank `first` on, unless `count` is 0.
  struct Path {
    std::array<Step, kTreeDepthMax> steps;
    std::uint32_t depth = 0;
    PageNumber leaf = kNoPage;
    std::uint64_t first = 0;
    std::uint64_t count = 0;
  };

  void descend(std::uint64_t rank) const;
  /// Makes the path lead to an item, and returns its index in the leaf.
  std::uint32_t seek(std::uint64_t rank) const {
    if (rank - path_.first >= path_.count) descend(rank);
    return static_cast<std::uint32_t>(rank - path_.first);
  }
  std::string_view encoded_at(std::uint64_t rank) const {
    DCHECK(rank < head_.count);
    const std::uint32_t index = seek(rank);
    return run_of(heap_->read(path_.leaf))[index];
  }
  std::uint64_t computed_hash() const;
  std::uint64_t hash_before(std::uint64_t rank) const;
  std::uint64_t hash_term(std::uint64_t before, std::uint64_t hash) const;
  void relink(std::uint64_t rank, std::uint64_t old_before, std::uint64_t new_before);

  RunEditor edit_leaf(PageNumber leaf, std::size_t bytes);
  PageNumber add_first_leaf();
  PageNumber split_leaf(std::uint64_t rank, std::uint32_t& index, std::size_t added_bytes);
  void describe(Branch& branch, std::uint32_t slot) const;
  PageNumber add_child(PageNumber parent, std::uint32_t slot, PageNumber child);
  void add_to_counts(std::uint64_t items);
  void update_after_growth(PageNumber sibling);
  void update_after_change(std::uint32_t index, std::uint32_t erased, std::size_t old_bytes);
  void update_after_shrinking();
  bool merge_children(Branch& parent, std::uint32_t left);

  PageHeap* heap_;
  TreeHead head_;
  bool is_sequence_;
  bool may_slide_;
  mutable Path path_;
};

}  // namespace annulus::statemachine::kv
