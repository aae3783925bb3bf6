// Stores and loads the B-tree one key class at a time. A class lies entirely in its segments, so it
// has no extra bytes. The only write that spans classes is kClear, whose effect empties a class.
#pragma once

#include <cstdint>
#include <functional>
#include <span>
#include <utility>
#include <vector>

#include "services/btree/btree_tree.h"
#include "statemachine/class_storage.h"

namespace annulus::statemachine::btree {

class BtreeStorage final : public ClassStorage {
 public:
  /// Returns the share of the room that a worker keeps.
  using FindOwner = std::function<BtreeTree::Owner&(std::uint32_t owner)>;

  BtreeStorage(BtreeTree& tree, FindOwner find_owner)
      : tree_(tree), find_owner_(std::move(find_owner)) {}

  ClassSummary summarize(std::uint32_t key_class, std::vector<std::byte>* extra) const override;
  Status load_class(std::uint32_t owner, std::uint32_t key_class,
                    std::span<const SegmentId> segments, std::span<const std::byte> extra) override;
  void record_effects(std::uint32_t owner, const Command& command, CommandStatus status,
                      const KeyClasses& classes, EffectSink& effects) override;
  bool apply_effect(std::uint32_t owner, std::uint32_t key_class,
                    std::span<const std::byte> effect) override;

 private:
  BtreeTree& tree_;
  const FindOwner find_owner_;
};

}  // namespace annulus::statemachine::btree
