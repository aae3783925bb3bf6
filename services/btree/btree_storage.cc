#include "services/btree/btree_storage.h"

#include <algorithm>
#include <string>

namespace annulus::statemachine::btree {

namespace {
/// An effect is this one byte. It is stored on disk, so the value must never change.
constexpr std::byte kEmptyClassEffect{1};
}  // namespace

ClassSummary BtreeStorage::summarize(std::uint32_t key_class,
                                     std::vector<std::byte>* /*extra*/) const {
  const KeyClass& of = tree_.key_class(key_class);
  return {of.weight, of.hash};
}

Status BtreeStorage::load_class(std::uint32_t owner, std::uint32_t key_class,
                                std::span<const SegmentId> segments,
                                std::span<const std::byte> extra) {
  if (key_class >= kKeyClasses) {
    return Error{"the B-tree has no key class " + std::to_string(key_class)};
  }
  if (!extra.empty()) {
    return Error{"B-tree key class " + std::to_string(key_class) +
                 " has data outside its segments: it is damaged, or from a later release"};
  }
  return tree_.load(find_owner_(owner), key_class, segments);
}

void BtreeStorage::record_effects(std::uint32_t /*owner*/, const Command& command,
                                  CommandStatus status, const KeyClasses& classes,
                                  EffectSink& effects) {
  if (status != CommandStatus::kOk || command.body.size() < sizeof(BtreeHead)) return;
  const auto& head = *reinterpret_cast<const BtreeHead*>(command.body.data());
  if (static_cast<BtreeOp>(head.op) != BtreeOp::kClear) return;
  // Most of the classes are never used. Leaving those out spares each of them a tail.
  for (std::uint32_t c = classes.first; c <= std::min(classes.last, kKeyClasses - 1); ++c) {
    if (tree_.key_class(c).emptied) std::ranges::fill(effects.add(c, 1), kEmptyClassEffect);
  }
}

bool BtreeStorage::apply_effect(std::uint32_t owner, std::uint32_t key_class,
                                std::span<const std::byte> effect) {
  if (key_class >= kKeyClasses || effect.size() != 1 || effect[0] != kEmptyClassEffect) {
    return false;
  }
  tree_.clear(find_owner_(owner), key_class);
  return true;
}

}  // namespace annulus::statemachine::btree
