#include "services/replayed/kv_expiry.h"

#include <algorithm>
#include <utility>

#include "services/kv/kv_key_space.h"
#include "services/kv/table/kv_garbage.h"

namespace annulus::statemachine::kv {

namespace {
/// A sweep looks at about this many entries of each class, which takes well under a millisecond.
constexpr std::uint32_t kSweptEntries = 64;

bool may_have_expired(const KvSegment& segment, std::uint64_t now) {
  return segment.expiry_first != kNoExpiry && segment.expiry_first <= now;
}

/// Removes the expired entries in a closed range of positions. Returns true if there were any.
bool sweep_segment(KvTable& table, KvTable::Owner& owner, KvSegment& segment, std::uint32_t first,
                   std::uint32_t last) {
  const std::uint64_t now = table.clocks()[segment.common.key_class].now;
  if (!may_have_expired(segment, now)) return false;
  const std::uint32_t before = segment.entry_count;
  table.segments().before_write(&segment);
  segment.expiry_first = kNoExpiry;
  segment.for_each_slot([&](const KvSegment::Slot& slot, const KvEntry& entry) {
    if (entry.expired(now) && entry.position >= first && entry.position <= last &&
        !segment.is_flushed(entry)) {
      table.remove_slot(owner, segment, slot);
    } else {
      segment.note_expiry(entry.first_expiry());
    }
  });
  return segment.entry_count != before;
}

void sweep_range(KvTable& table, KvTable::Owner& owner, std::uint32_t key_class,
                 std::uint32_t first, std::uint32_t last) {
  const std::span<const Place> places = table.directory().places(key_class);
  std::uint32_t begin = table.index().locate(key_class, first).index;
  while (begin > 0 && start_of(places[begin - 1]) == start_of(places[begin])) --begin;  // siblings
  std::uint32_t end = begin;
  bool any = false;
  for (; end < places.size() && start_of(places[end]) <= last; ++end) {
    any |= sweep_segment(table, owner, table.index().at(places[end]), first, last);
  }
  if (!any) return;
  for (std::uint32_t i = end; i-- > (begin == 0 ? 0 : begin - 1);) {
    table.index().merge_with_next(owner, key_class, i);
  }
}
}  // namespace

void sweep_expired(KvTable& table, KvTable::Owner& owner, const KeyClasses& classes) {
  collect_garbage(table, owner, classes);
  for (std::uint32_t c = classes.first; c < kKeyClasses && c <= classes.last; ++c) {
    const KvClass& key_class = table.directory().state(c);
    if (key_class.expiring == 0) continue;
    // A small class has one segment, which shows at once whether there is anything to do.
    const std::span<const Place> places = table.directory().places(c);
    if (places.size() == 1 &&
        !may_have_expired(table.index().at(places[0]), table.clocks()[c].now)) {
      continue;
    }
    const std::uint64_t parts = key_class.entries / kSweptEntries + 1;
    const std::uint64_t width = (std::uint64_t{1} << 32) / parts;
    const std::uint64_t part = table.clocks()[c].turns % parts;
    const std::uint64_t end = part + 1 == parts ? std::uint64_t{1} << 32 : (part + 1) * width;
    sweep_range(table, owner, c, static_cast<std::uint32_t>(part * width),
                static_cast<std::uint32_t>(end - 1));
  }
}

std::vector<std::string> find_expired(KvTable& table, std::uint32_t key_class,
                                      std::size_t count_max) {
  if (table.directory().state(key_class).expiring == 0) return {};
  const std::uint64_t now = table.clocks()[key_class].now;
  const std::span<const Place> places = table.directory().places(key_class);
  std::vector<std::pair<std::uint32_t, std::string_view>> found;
  for (std::size_t i = 0; i < places.size(); ++i) {
    if (found.size() >= count_max && i > 0 && start_of(places[i]) != start_of(places[i - 1])) break;
    KvSegment& segment = table.index().at(places[i]);
    if (!may_have_expired(segment, now)) continue;
    table.segments().before_write(&segment);
    segment.expiry_first = kNoExpiry;
    segment.for_each_slot([&](const KvSegment::Slot& /*slot*/, const KvEntry& entry) {
      if (segment.is_flushed(entry)) return;
      segment.note_expiry(entry.first_expiry());
      if (entry.expired(now)) found.emplace_back(entry.position, as_text(entry.key_span()));
    });
  }
  std::ranges::sort(found);
  std::vector<std::string> keys;
  for (std::size_t i = 0; i < std::min(found.size(), count_max); ++i) {
    keys.emplace_back(found[i].second);
  }
  return keys;
}

}  // namespace annulus::statemachine::kv
