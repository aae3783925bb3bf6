#include "services/kv/table/expiry_index.h"

#include <algorithm>
#include <bit>
#include <utility>

namespace annulus::statemachine::kv {

void ExpiryIndex::move(std::uint64_t locator, Expiry from, Expiry to) {
  if (from == to) return;
  OfClass& of_class = classes_[class_of(locator)];
  const std::uint8_t space = Deadline::space_in(locator);
  DeadlineTree& tree = of_class.trees[space];
  if (to != kNoExpiry) {
    tree.insert(pool_, {to, locator});
    of_class.used_spaces |= mask_of_space(space);
    of_class.due_from = std::min(of_class.due_from, to);
  }
  if (from == kNoExpiry) return;
  erase_outdated(of_class);
  of_class.outdated = {from, locator};
  of_class.leaf_of_outdated = tree.prefetch_leaf(pool_, of_class.outdated);
}

void ExpiryIndex::erase_outdated(OfClass& of_class) {
  const Deadline outdated = std::exchange(of_class.outdated, {});
  if (outdated.time == kNoExpiry) return;
  const std::uint8_t space = Deadline::space_in(outdated.locator);
  of_class.trees[space].erase(pool_, outdated, of_class.leaf_of_outdated);
  if (of_class.trees[space].empty()) of_class.used_spaces &= ~mask_of_space(space);
}

void ExpiryIndex::clear(std::uint32_t key_class, SpaceMask kept) {
  OfClass& of_class = classes_[key_class];
  erase_outdated(of_class);
  for (SpaceMask rest = of_class.used_spaces & ~kept; rest != 0; rest &= rest - 1) {
    of_class.trees[std::countr_zero(rest)].clear(pool_);
  }
  of_class.used_spaces &= kept;
}

std::span<const Deadline> ExpiryIndex::find_due(OfClass& of_class, std::uint64_t now) {
  erase_outdated(of_class);
  std::span<const Deadline> earliest;
  for (SpaceMask rest = of_class.used_spaces; rest != 0; rest &= rest - 1) {
    const std::span<const Deadline> front = of_class.trees[std::countr_zero(rest)].front(pool_);
    if (earliest.empty() || front[0] < earliest[0]) earliest = front;
  }
  of_class.due_from = earliest.empty() ? UINT64_MAX : earliest[0].time;
  std::size_t count = 0;
  while (count < earliest.size() && earliest[count].time <= now) ++count;
  return earliest.first(count);
}

}  // namespace annulus::statemachine::kv
