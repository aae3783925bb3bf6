// How the table counts and removes all entries of some key spaces.
#include "statemachine/services/kv/kv_journal.h"
#include "statemachine/services/kv/kv_topics.h"
#include "statemachine/services/kv/table/kv_table.h"
#include "statemachine/services/kv/work_meter.h"

namespace annulus::statemachine::kv {
namespace {

constexpr std::uint64_t kCountWork = 64;

/// `all` is the count of all spaces together.
std::uint32_t sum_in_spaces(std::uint32_t all, const std::array<std::uint32_t, kKeySpaces>& counts,
                            SpaceMask spaces) {
  if (spaces == kAllSpaces) return all;
  std::uint32_t sum = 0;
  for (std::uint8_t space = 1; space < kKeySpaces; ++space) {
    all -= counts[space];
    if ((spaces & mask_of_space(space)) != 0) sum += counts[space];
  }
  return sum + ((spaces & mask_of_space(0)) != 0 ? all : 0);
}

}  // namespace

std::uint64_t KvTable::count(const KeyClasses& classes, SpaceMask spaces) const {
  std::uint64_t sum = 0;
  for (std::uint32_t c = classes.first; c < kKeyClasses && c <= classes.last; ++c) {
    count_work(kCountWork);
    sum += sum_in_spaces(directory_.state(c).entries, directory_.spaces(c).entries, spaces);
  }
  return sum;
}

std::uint64_t KvTable::count_expiring(const KeyClasses& classes, SpaceMask spaces) const {
  std::uint64_t sum = 0;
  for (std::uint32_t c = classes.first; c < kKeyClasses && c <= classes.last; ++c) {
    count_work(kCountWork);
    sum += sum_in_spaces(directory_.state(c).expiring, directory_.spaces(c).expiring, spaces);
  }
  return sum;
}

SpaceMask KvTable::used_spaces(std::uint32_t key_class) const {
  SpaceMask used = count({key_class, key_class}, mask_of_space(0)) != 0 ? mask_of_space(0) : 0;
  for (std::uint8_t space = 1; space < kKeySpaces; ++space) {
    if (directory_.spaces(key_class).entries[space] != 0) used |= mask_of_space(space);
  }
  return used;
}

void KvTable::clear(Owner& owner, const KeyClasses& classes, SpaceMask kept) {
  if (owner.hints != nullptr) owner.hints->raise(consensus::kEveryTopic);
  ++owner.version;
  count_work(static_cast<std::uint64_t>(weight(classes)) / 32);  // for freeing the segments
  if (classes.has({0, kKeyClasses - 1}) && count(classes, kept) == 0) {
    owner.weight -= weight(classes);
    directory_.clear();  // it also shortens its searches
  }
  for (std::uint32_t c = classes.first; c < kKeyClasses && c <= classes.last; ++c) {
    if (owner.journal != nullptr) owner.journal->clear_class(c, kept);
    const std::uint64_t entries = directory_.state(c).entries;
    count_work(entries == 0 ? 1'000 : kSegmentWalkWork + 32 * entries);
    const SpaceMask used = used_spaces(c);
    if ((used & kept) == 0) {
      empty_class(owner, c);
    } else if ((used & ~kept) != 0) {
      remove_entries(owner, c, kept);
    }
    // Shared counts begin anew, so that whoever relies on them sees a change.
    if (clocks_[c].watched_until != 0) restart_shared_counts(c);
  }
  if (classes.has(main_clock_class_)) store_clock();
}

void KvTable::empty_class(Owner& owner, std::uint32_t key_class) {
  owner.weight -= directory_.weight(key_class);
  directory_.clear(key_class);
  trees_[key_class].clear();
  watch_tables_[key_class] = nullptr;
  segments_.before_class_emptied(key_class);
  for (const SegmentId id : segments_.segments_of(key_class)) {
    if (kind_of(id) == KvSegmentKind::kWatches) {
      CHECK(adopt_watch_table(id));
    } else {
      segments_.destroy(id);
    }
  }
}

void KvTable::remove_entries(Owner& owner, std::uint32_t key_class, SpaceMask kept) {
  for (auto i = static_cast<std::uint32_t>(places(key_class).size()); i-- > 0;) {
    KvSegment& segment = at(places(key_class)[i]);
    segment.for_each_slot([&](const KvSegment::Slot& slot, const KvEntry& entry) {
      if ((kept & mask_of_space(space_of(as_text(entry.key_span())))) != 0) return;
      take_out(owner, key_class, segment, slot);
    });
    if (merge(key_class, i)) ++owner.changes.merged;
  }
}

}  // namespace annulus::statemachine::kv
