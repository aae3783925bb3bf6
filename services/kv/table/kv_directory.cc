#include "services/kv/table/kv_directory.h"

#include <sys/mman.h>

#include <algorithm>
#include <bit>
#include <utility>

#include "services/kv/work_meter.h"

namespace annulus::statemachine::kv {

namespace {

/// Steps of a search among up to `places`, and the bytes of a row in which it stays. With its head
/// such a row has an odd number of cache lines, or the classes would share cache sets.
std::uint32_t steps_for(std::uint32_t places) {
  return std::max(static_cast<std::uint32_t>(std::bit_width(places)), 3u);
}
std::size_t row_bytes(std::uint32_t steps) { return 64 + (std::size_t{8} << steps); }

constexpr std::uint64_t kCountWork = 64;

/// `all` is the count of all spaces together.
template <typename Number>
Number sum_in_spaces(Number all, const std::array<KvSpaceTotals, kKeySpaces>& totals,
                     Number KvSpaceTotals::*count, SpaceMask spaces) {
  if (spaces == kAllSpaces) return all;
  Number sum = 0;
  for (std::uint8_t space = 1; space < kKeySpaces; ++space) {
    all -= totals[space].*count;
    if ((spaces & mask_of_space(space)) != 0) sum += totals[space].*count;
  }
  return sum + ((spaces & mask_of_space(0)) != 0 ? all : 0);
}

}  // namespace

/// Half of the segments are a reserve for merges, which should not spread out the near rows.
KvDirectory::KvDirectory(std::uint32_t segments_max)
    : near_steps_(steps_for(segments_max / 2 / kKeyClasses)),
      far_steps_(steps_for(segments_max)),
      near_bytes_(row_bytes(near_steps_)),
      far_bytes_(row_bytes(far_steps_) * kKeyClasses),
      near_(near_bytes_ * kKeyClasses),
      near_begin_(near_.data()),
      far_(dataplane::map_memory(far_bytes_)) {
  CHECK(segments_max < 1u << kPlaceIdBits);
  // Huge pages would take as much memory as the classes could ever need.
  (void)madvise(far_, far_bytes_, MADV_NOHUGEPAGE);
  for (std::uint32_t c = 0; c < kKeyClasses; ++c) rows_[c] = near_row(c);
}

KvDirectory::~KvDirectory() { munmap(far_, far_bytes_); }

KvDirectory::Row* KvDirectory::far_row(std::uint32_t key_class) const {
  return reinterpret_cast<Row*>(far_ + key_class * row_bytes(far_steps_));
}

/// The class has no segments, or too many for a near row.
Place KvDirectory::find_far(std::uint64_t hash, std::uint32_t& index) const {
  const Row* const row = rows_[class_of(hash)];
  if (row == near_row(class_of(hash))) return kNoPlace;
  index = search(row->places(), far_steps_, hash);
  return row->places()[index];
}

void KvDirectory::set(std::uint32_t key_class, std::uint32_t index, Place place) {
  DCHECK(index < state(key_class).places);
  rows_[key_class]->places()[index] = place;
}

void KvDirectory::insert(std::uint32_t key_class, std::uint32_t index, Place place) {
  const std::uint32_t size = state(key_class).places++;
  const bool near = rows_[key_class] == near_row(key_class);
  const bool stays = near && size + 1 < 1u << near_steps_;
  if (near && !stays) move_far(key_class, size);
  Place* const all = rows_[key_class]->places();
  std::copy_backward(all + index, all + size, all + size + 1);
  all[index] = place;
  if (!stays) return;
  const auto wanted = static_cast<std::uint32_t>(std::bit_width(size + 1));
  std::uint32_t steps = steps_.load(std::memory_order_relaxed);
  while (steps < wanted &&
         !steps_.compare_exchange_weak(steps, wanted, std::memory_order_relaxed)) {
  }
}

/// A class with many more segments than others gets the room that all of them would need.
void KvDirectory::move_far(std::uint32_t key_class, std::uint32_t size) {
  Place* const from = rows_[key_class]->places();
  Row* const to = far_row(key_class);
  std::copy_n(from, size, to->places());
  std::fill_n(from, size, kNoPlace);
  rows_[key_class] = to;
}

void KvDirectory::erase(std::uint32_t key_class, std::uint32_t index) {
  const std::uint32_t size = state(key_class).places--;
  DCHECK(index < size);
  Place* const all = rows_[key_class]->places();
  std::copy(all + index + 1, all + size, all + index);
  all[size - 1] = kNoPlace;
}

std::int64_t KvDirectory::total_weight(const KeyClasses& classes) const {
  std::int64_t sum = 0;
  for (std::uint32_t c = classes.first; c < kKeyClasses && c <= classes.last; ++c) {
    sum += weights_[c].bytes;
  }
  return sum;
}

std::int64_t KvDirectory::total_expiring(const KeyClasses& classes) const {
  std::int64_t sum = 0;
  for (std::uint32_t c = classes.first; c < kKeyClasses && c <= classes.last; ++c) {
    sum += state(c).expiring;
  }
  return sum;
}

[[gnu::noinline]] void KvDirectory::count_if_marked(std::uint32_t key_class, const KvEntry& entry,
                                                    int sign) {
  const std::uint8_t space = space_of(as_text(entry.key_span()));
  if (space == 0) return;
  if (space == kInternalSpace && holds_scripts(name_of(as_text(entry.key_span()))))
    outdate_scripts();
  KvSpaceTotals& totals = weights_[key_class].spaces[space];
  sign > 0 ? totals.hash.add(entry.hash) : totals.hash.remove(entry.hash);
  totals.weight += sign * entry_weight(entry);
  totals.entries += static_cast<std::uint32_t>(sign);
  if (!entry.expires()) return;
  totals.expiring += static_cast<std::uint32_t>(sign);
  totals.expiring_weight += sign * entry_weight(entry);
}

[[gnu::noinline]] void KvDirectory::count_timed_hash(std::uint32_t key_class, Bytes key, int sign) {
  Weight& counts = weights_[key_class];
  counts.timed_hashes += static_cast<std::uint32_t>(sign);
  counts.timed_hashes_by_space[space_of(as_text(key))] += static_cast<std::uint32_t>(sign);
}

std::int64_t KvDirectory::take_off_spaces(std::uint32_t key_class, SpaceMask kept,
                                          const ContentHash& beside_entries) {
  KvClass& all = state(key_class);
  Weight& weight = weights_[key_class];
  const std::int64_t before = weight.bytes;
  if ((kept & mask_of_space(kInternalSpace)) == 0) outdate_scripts();
  const auto add = [&](const KvSpaceTotals& totals, int sign) {
    all.hash.sum += static_cast<Uint128>(sign) * totals.hash.sum;
    weight.bytes += sign * totals.weight;
    weight.expiring_bytes += sign * totals.expiring_weight;
    all.entries += static_cast<std::uint32_t>(sign) * totals.entries;
    all.expiring += static_cast<std::uint32_t>(sign) * totals.expiring;
  };
  // Space 0 has no totals of its own, so without it the others are added up anew.
  const bool keeps_space_0 = (kept & mask_of_space(0)) != 0;
  if (!keeps_space_0) {
    all.hash = beside_entries;
    weight.bytes = weight.expiring_bytes = all.entries = all.expiring = 0;
  }
  for (std::uint8_t space = 1; space < kKeySpaces; ++space) {
    const bool is_kept = (kept & mask_of_space(space)) != 0;
    if (is_kept != keeps_space_0) add(weight.spaces[space], is_kept ? 1 : -1);
    if (!is_kept) weight.spaces[space] = {};
  }
  for (std::uint8_t space = 0; space < kKeySpaces; ++space) {
    if ((kept & mask_of_space(space)) != 0) continue;
    weight.timed_hashes -= std::exchange(weight.timed_hashes_by_space[space], 0);
  }
  return before - weight.bytes;
}

void KvDirectory::add_flushed_weight(std::uint32_t key_class, std::int64_t weight) {
  if (weight == 0) return;
  flushed_weight_.fetch_add(weight, std::memory_order_relaxed);
  const bool has_any = (weights_[key_class].flushed_bytes += weight) != 0;
  if (has_flushed_[key_class] != has_any) has_flushed_[key_class] = has_any;
}

std::uint64_t KvDirectory::count(const KeyClasses& classes, SpaceMask spaces) const {
  std::uint64_t sum = 0;
  for (std::uint32_t c = classes.first; c < kKeyClasses && c <= classes.last; ++c) {
    count_work(kCountWork);
    sum += sum_in_spaces(state(c).entries, weights_[c].spaces, &KvSpaceTotals::entries, spaces);
  }
  return sum;
}

std::int64_t KvDirectory::weight_in(SpaceMask spaces) const {
  std::int64_t sum = 0;
  for (const Weight& each : weights_) {
    sum += sum_in_spaces(each.bytes, each.spaces, &KvSpaceTotals::weight, spaces);
  }
  return sum;
}

std::uint64_t KvDirectory::count_expiring(const KeyClasses& classes, SpaceMask spaces) const {
  std::uint64_t sum = 0;
  for (std::uint32_t c = classes.first; c < kKeyClasses && c <= classes.last; ++c) {
    count_work(kCountWork);
    sum += sum_in_spaces(state(c).expiring, weights_[c].spaces, &KvSpaceTotals::expiring, spaces);
  }
  return sum;
}

SpaceMask KvDirectory::used_spaces(std::uint32_t key_class) const {
  SpaceMask used = count({key_class, key_class}, mask_of_space(0)) != 0 ? mask_of_space(0) : 0;
  for (std::uint8_t space = 1; space < kKeySpaces; ++space) {
    if (weights_[key_class].spaces[space].entries != 0) used |= mask_of_space(space);
  }
  return used;
}

void KvDirectory::clear(std::uint32_t key_class) {
  load_plan(key_class) = {};
  if (state(key_class) == KvClass{}) return;  // its memory may never have been touched
  std::fill_n(rows_[key_class]->places(), state(key_class).places, kNoPlace);
  rows_[key_class] = near_row(key_class);
  state(key_class) = {};
  if (weights_[key_class].spaces[kInternalSpace].entries != 0) outdate_scripts();
  add_flushed_weight(key_class, -weights_[key_class].flushed_bytes);
  weights_[key_class] = {};
}

void KvDirectory::clear() {
  for (std::uint32_t c = 0; c < kKeyClasses; ++c) clear(c);
  steps_.store(0, std::memory_order_relaxed);
}

}  // namespace annulus::statemachine::kv
