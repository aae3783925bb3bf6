#include "statemachine/services/kv/table/kv_expiry.h"

#include "statemachine/services/kv/table/kv_garbage.h"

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
      segment.note_expiry(entry.expiry());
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

}  // namespace annulus::statemachine::kv
