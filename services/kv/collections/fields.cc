#include "services/kv/collections/fields.h"

#include <algorithm>
#include <string>
#include <utility>
#include <vector>

#include "services/kv/work_meter.h"

namespace annulus::statemachine::kv {

Position Fields::search(std::string_view field) {
  key_ = room_.of(field);
  return is_unsorted(items_) ? items_.search_unsorted(key_) : items_.search(key_);
}

std::optional<std::string_view> Fields::find(std::string_view field) {
  const Position position = search(field);
  if (!position.found) return std::nullopt;
  if (items_.has_passed(timer_of(position))) return std::nullopt;
  return items_.at(position.rank).value;
}

std::optional<Expiry> Fields::expiry_of(std::string_view field) {
  const Position position = search(field);
  const Expiry expiry = timer_of(position);
  if (!position.found || items_.has_passed(expiry)) return std::nullopt;
  return expiry;
}

Expiry Fields::timer_at(std::uint64_t rank) {
  return timers_.find(std::string(items_.key_at(rank)));
}

bool Fields::put(std::string_view field, std::string_view value, Expiry expiry) {
  if (!timers_.empty() || (expiry != kNoExpiry && expiry != kSameExpiry)) [[unlikely]] {
    return put_with_timers(field, value, expiry);
  }
  const Position position = search(field);
  store(position, value);
  return !position.found;
}

[[gnu::noinline]] bool Fields::put_with_timers(std::string_view field, std::string_view value,
                                               Expiry expiry) {
  Position position = search(field);
  Expiry before = timer_of(position);
  if (items_.has_passed(before)) {
    // The field's place in the order of insertion must not depend on whether it was swept.
    erase_expired(position.rank, std::exchange(before, kNoExpiry));
    position = search(field);
  }
  store(position, value);
  change_timer(before, expiry == kSameExpiry ? before : expiry);
  return !position.found;
}

bool Fields::add(std::string_view field, std::string_view value) {
  if (!timers_.empty()) return !contains(field) && put(field, value);
  const Position position = search(field);
  if (!position.found) store(position, value);
  return !position.found;
}

bool Fields::remove(std::string_view field) {
  const Position position = search(field);
  const Expiry expiry = timer_of(position);
  if (!position.found || items_.has_passed(expiry)) return false;
  erase(position.rank, expiry);
  return true;
}

void Fields::erase(std::uint64_t rank, Expiry expiry) {
  items_.erase(rank);
  if (!timers_.empty()) timers_.change(key_, expiry, kNoExpiry);
}

void Fields::erase_expired(std::uint64_t rank, Expiry expiry) {
  erase(rank, expiry);
  items_.count_expired_fields(1);
  has_removed_expired_ = true;
}

bool Fields::set_expiry(std::string_view field, Expiry expiry) {
  const std::optional<Expiry> before = expiry_of(field);
  if (!before || (*before == kNoExpiry && expiry == kNoExpiry)) return false;
  change_timer(*before, expiry);
  return true;
}

void Fields::change_timer(Expiry before, Expiry after) {
  const std::uint64_t added = FieldTimers::timer_weight(element_in(key_).size()) +
                              (timers_.empty() ? FieldTimers::kHeadWeight : 0);
  if (before == kNoExpiry && after != kNoExpiry && items_.is_packed() &&
      items_.weight() + added > kPackedWeightMax) {
    sort();
  }
  timers_.change(key_, before, after);
}

std::uint64_t Fields::remove_expired(std::uint64_t budget) {
  constexpr std::uint64_t kBytesPerCost = 4'096;
  std::uint64_t cost = 0;
  while (cost < budget && !timers_.empty()) {
    const Expiry expiry = items_.field_times().first;
    if (!items_.has_passed(expiry)) break;
    const std::uint64_t weight = items_.weight();
    const Position position = search(element_in(timers_.earliest_key()));
    CHECK(position.found);
    erase_expired(position.rank, expiry);
    cost += 1 + (weight - items_.weight()) / kBytesPerCost;
  }
  return cost;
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
  for (std::uint64_t rank = first_rank(); rank < items_.size(); ++rank) {
    const Item item = items_.at(rank);
    all.emplace_back(item.key, item.value);
  }
  count_sorting(4 * all.size());
  if (std::ranges::is_sorted(all)) return;
  std::ranges::sort(all);
  items_.erase(first_rank(), all.size());
  for (const auto& [key, value] : all) items_.insert(items_.size(), {key, value});
}

}  // namespace annulus::statemachine::kv
