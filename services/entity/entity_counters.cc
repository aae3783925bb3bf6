#include "services/entity/entity_counters.h"

namespace annulus::statemachine {

std::vector<std::pair<std::string, std::uint64_t>> EntityCounters::totals() const {
  std::vector<std::pair<std::string, std::uint64_t>> all(size_.load(std::memory_order_acquire));
  for (std::size_t i = 0; i < all.size(); ++i) {
    all[i].first = names_[i];
    for (const Row& row : rows_) all[i].second += row.values[i].load(std::memory_order_relaxed);
  }
  return all;
}

std::optional<std::uint32_t> EntityCounters::find(std::string_view name) const {
  for (std::uint32_t i = size_.load(std::memory_order_acquire); i-- > 0;) {
    if (names_[i] == name) return i;
  }
  return std::nullopt;
}

std::optional<std::uint32_t> EntityCounters::index_of(std::string_view name) {
  constexpr std::size_t kNameBytesMax = 48;
  if (const auto known = find(name)) return known;
  if (name.empty() || name.size() > kNameBytesMax ||
      name.find_first_not_of("abcdefghijklmnopqrstuvwxyz0123456789_") != std::string_view::npos) {
    return std::nullopt;
  }
  const std::scoped_lock lock(adding_);
  if (const auto added_meanwhile = find(name)) return added_meanwhile;
  const std::uint32_t index = size_.load(std::memory_order_relaxed);
  if (index == kCountersMax) return kOther;
  names_[index] = name;
  size_.store(index + 1, std::memory_order_release);
  return index;
}

}  // namespace annulus::statemachine
