// Verifies one large tree in steps of bounded length, as it was at the first step. Commands run
// between the steps, so a leaf that is about to change is verified at that moment. Steps run while
// no worker executes, and only the owner of the tree's class changes its pages.
#pragma once

#include <cstdint>
#include <vector>

#include "services/kv/collections/tree_check.h"

namespace annulus::statemachine::kv {

class TreeAudit final : private PageObserver {
 public:
  /// Reads the branches, which are about a hundredth of the pages. No audit may be running.
  void begin(PageHeap& heap, const TreeHead& head, bool is_sequence);
  /// An audit ends by itself when its heap is cleared.
  bool is_running() const { return heap_ != nullptr && heap_->has_observer(); }
  /// Goes on until `budget` instructions are used up. Returns false if the tree is damaged, which
  /// ends the audit.
  bool step(TreeCheck& chains, std::int64_t& budget);
  void cancel();

 private:
  /// What its branch says of a leaf, and what the leaf adds to the hash of a list.
  struct Leaf {
    PageNumber number = kNoPage;
    std::uint64_t count = 0;
    KeyPrefix prefix{};
    bool is_verified = false;
    std::uint64_t first_hash = 0;
    std::uint64_t last_hash = 0;
  };

  void before_change(PageNumber number) override;
  std::uint32_t height_of(PageNumber root) const;
  bool list_leaves(const Leaf& node, std::uint32_t height);
  bool verify(std::size_t index);
  bool is_sound_leaf(PageNumber number) const;

  PageHeap* heap_ = nullptr;
  TreeHead head_;
  TreeHead sum_;
  bool is_sequence_ = false;
  bool is_damaged_ = false;
  std::vector<Leaf> leaves_;               // in their order
  std::vector<std::uint32_t> unverified_;  // by page: the index in leaves_ plus 1, or 0
  std::size_t next_leaf_ = 0;
  std::uint32_t next_item_ = 0;  // of that leaf; the chains of earlier items are verified
};

}  // namespace annulus::statemachine::kv
