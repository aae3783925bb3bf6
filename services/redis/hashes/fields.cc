#include "services/redis/hashes/fields.h"

#include <algorithm>
#include <string>
#include <utility>
#include <vector>

#include "services/kv/work_meter.h"

namespace annulus::statemachine::kv::redis {

Position Fields::search(std::string_view field) {
  key_ = room_.of(field);
  return is_unsorted(items_) ? items_.search_unsorted(key_) : items_.search(key_);
}

std::optional<std::string_view> Fields::find(std::string_view field) {
  const Position position = search(field);
  if (!position.found) return std::nullopt;
  return items_.at(position.rank).value;
}

bool Fields::put(std::string_view field, std::string_view value) {
  const Position position = search(field);
  store(position, value);
  return !position.found;
}

bool Fields::add(std::string_view field, std::string_view value) {
  const Position position = search(field);
  if (!position.found) store(position, value);
  return !position.found;
}

bool Fields::remove(std::string_view field) {
  const Position position = search(field);
  if (position.found) items_.erase(position.rank);
  return position.found;
}

void Fields::store(Position position, std::string_view value) {
  const Item item{key_, value};
  const std::uint64_t weight = items_.weight() + item_weight(item);
  if (weight > kPackedWeightMax && is_unsorted(items_) &&
      (!position.found || weight - item_weight(items_.at(position.rank)) > kPackedWeightMax)) {
    sort();
    position = items_.search(key_);
  }
  position.found ? items_.replace(position.rank, item) : items_.insert(position.rank, item);
}

/// The journal and the undo log refer to items by rank, so they must see every move.
void Fields::sort() {
  std::vector<std::pair<std::string, std::string>> all;
  all.reserve(items_.size());
  for (std::uint64_t rank = 0; rank < items_.size(); ++rank) {
    const Item item = items_.at(rank);
    all.emplace_back(item.key, item.value);
  }
  count_sorting(4 * all.size());
  if (std::ranges::is_sorted(all)) return;
  std::ranges::sort(all);
  items_.erase(0, all.size());
  for (const auto& [key, value] : all) items_.insert(items_.size(), {key, value});
}

}  // namespace annulus::statemachine::kv::redis
