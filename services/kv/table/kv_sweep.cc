#include "services/kv/table/kv_sweep.h"

#include <algorithm>
#include <string>
#include <utility>
#include <vector>

#include "services/kv/collections/expired_fields.h"
#include "services/kv/table/kv_garbage.h"
#include "services/kv/undo/undo_log.h"

namespace annulus::statemachine::kv {
namespace {

/// How far the sweep of one class may still go. It pays for the distances between the entries that
/// it takes, and earns some distance with each. Distances are counted from its start, in positions.
class SweepBudget {
 public:
  /// The distance that any sweep can go, in entries. A search pays at most this for one gap.
  static constexpr std::uint64_t kWindowEntries = 256;

  SweepBudget() = default;
  SweepBudget(const KvClass& state, std::uint64_t timed_hashes, bool searches)
      : spacing_(kPositions / state.entries + 1),
        gap_price_max_(searches ? kWindowEntries * spacing_ : kPositions),
        credit_(searches ? kWindowsPerSearch * gap_price_max_ + kPositions / kSearchedShare
                         : kWindowEntries * spacing_),
        removals_(std::min(kRemovalsLeast + (state.expiring + timed_hashes) / kRemovedShare,
                           kRemovalsMax)) {}

  std::uint64_t removals() const { return removals_; }
  /// If this is false, it is also false for all greater distances.
  bool reaches(std::uint64_t distance) const {
    return removals_ != 0 && price(distance) <= credit_;
  }
  bool reaches_everything() const { return reaches(kPositions); }
  void take(std::uint64_t distance) {
    credit_ = credit_ - price(distance) + kEntriesPerRemoval * spacing_;
    reached_ = distance;
    --removals_;
  }

 private:
  static constexpr std::uint64_t kPositions = std::uint64_t{1} << 32U;
  /// The sweep goes on while one in so many entries has expired.
  static constexpr std::uint64_t kEntriesPerRemoval = 8;
  /// Each isolated entry costs a search the walk over a segment, so it takes only a few.
  static constexpr std::uint64_t kWindowsPerSearch = 4;
  static constexpr std::uint64_t kSearchedShare = 256;
  /// Removals grow with the backlog, so they keep pace with any rate of writes.
  static constexpr std::uint64_t kRemovalsLeast = 32;
  static constexpr std::uint64_t kRemovedShare = 32;
  /// This bounds the pause for a huge class. Its worker writes fewer keys between two ticks.
  static constexpr std::uint64_t kRemovalsMax = 65'536;

  std::uint64_t price(std::uint64_t distance) const {
    return std::min(distance - reached_, gap_price_max_);
  }

  std::uint64_t spacing_ = 0;  // between two entries, on average
  std::uint64_t gap_price_max_ = 0;
  std::uint64_t credit_ = 0;
  std::uint64_t removals_ = 0;
  std::uint64_t reached_ = 0;
};

class ClassSweeper {
 public:
  ClassSweeper(KvTable& table, KvTable::Owner& owner, const SweepOptions& options)
      : table_(table), owner_(owner), options_(options) {}

  /// Returns true if the class may have expired entries left.
  bool sweep(std::uint32_t key_class);

 private:
  struct Found {
    std::uint32_t position;
    KvSegment* segment;
    KvSegment::Slot slot;

    const KvEntry& entry() const { return *segment->entry(slot); }
  };

  std::uint32_t distance_of(std::uint32_t position) const { return position - start_; }
  bool is_due(const KvSegment& segment) const {
    return segment.expiry_first != kNoExpiry && segment.expiry_first <= now_;
  }
  void sweep_positions(std::uint32_t first, std::uint32_t last);
  void collect(KvSegment& segment, std::uint32_t first, std::uint32_t last);
  void remove_found();
  bool sweep_fields();

  KvTable& table_;
  KvTable::Owner& owner_;
  const SweepOptions& options_;
  std::uint32_t class_ = 0;
  std::uint64_t now_ = 0;
  std::uint32_t start_ = 0;
  SweepBudget budget_;
  std::vector<Found> found_;
  std::vector<std::uint32_t> walked_;  // the indexes of places
  /// The keys of the hashes that keep some fields. Changing them moves entries, so it comes last.
  std::vector<std::string> hashes_;
};

bool ClassSweeper::sweep(std::uint32_t key_class) {
  // Multiples of the golden ratio spread evenly over the positions.
  constexpr std::uint64_t kStartStep = 0x9e3779b9;
  const KvClass& state = table_.directory().state(key_class);
  const KvClassClock& clock = table_.clocks()[key_class];
  class_ = key_class;
  now_ = clock.now;
  const std::span<const Place> places = table_.directory().places(key_class);
  if (places.size() == 1 && !is_due(table_.index().at(places[0]))) return false;
  budget_ = SweepBudget(state, table_.directory().timed_hashes(key_class), options_.searches);
  const bool is_small = state.entries <= SweepBudget::kWindowEntries;
  start_ = is_small ? 0 : static_cast<std::uint32_t>(clock.turns * kStartStep);
  sweep_positions(start_, UINT32_MAX);
  if (start_ != 0) sweep_positions(0, start_ - 1);
  return sweep_fields() || !budget_.reaches_everything();
}

/// Sibling segments hold the same positions, so they are swept together.
void ClassSweeper::sweep_positions(std::uint32_t first, std::uint32_t last) {
  const std::span<const Place> places = table_.directory().places(class_);
  std::uint32_t at = table_.index().locate(class_, first).index;
  while (at > 0 && start_of(places[at - 1]) == start_of(places[at])) --at;
  while (at < places.size()) {
    const std::uint32_t begin = start_of(places[at]);
    if (begin > last || !budget_.reaches(distance_of(std::max(begin, first)))) break;
    for (; at < places.size() && start_of(places[at]) == begin; ++at) {
      KvSegment& segment = table_.index().at(places[at]);
      if (!is_due(segment)) continue;
      collect(segment, first, last);
      if (at > 0 && (walked_.empty() || walked_.back() != at - 1)) walked_.push_back(at - 1);
      walked_.push_back(at);
    }
    if (!found_.empty()) remove_found();
  }
  for (; !walked_.empty(); walked_.pop_back()) {
    table_.index().merge_with_next(owner_, class_, walked_.back());
  }
}

/// The segment's `expiry_first` leaves out the entries that are collected.
void ClassSweeper::collect(KvSegment& segment, std::uint32_t first, std::uint32_t last) {
  table_.segments().before_write(&segment);
  segment.expiry_first = kNoExpiry;
  segment.for_each_slot([&](const KvSegment::Slot& slot, const KvEntry& entry) {
    if (entry.needs_sweep(now_) && entry.position >= first && entry.position <= last &&
        !segment.is_flushed(entry)) {
      found_.push_back({entry.position, &segment, slot});
    } else {
      segment.note_expiry(entry.first_expiry());
    }
  });
}

void ClassSweeper::remove_found() {
  const auto most = static_cast<std::ptrdiff_t>(std::min(found_.size(), budget_.removals()));
  std::partial_sort(found_.begin(), found_.begin() + most, found_.end(),
                    [](const Found& a, const Found& b) {
                      if (a.position != b.position) return a.position < b.position;
                      return as_text(a.entry().key_span()) < as_text(b.entry().key_span());
                    });
  auto next = found_.begin();
  for (; next != found_.end() && budget_.reaches(distance_of(next->position)); ++next) {
    budget_.take(distance_of(next->position));
    const Bytes key = next->entry().key_span();
    if (!next->entry().expired(now_)) {
      next->segment->note_expiry(next->entry().first_expiry());
      hashes_.emplace_back(as_text(key));
      continue;
    }
    options_.report_removal(class_, next->entry());
    if (owner_.undo != nullptr) owner_.undo->before_remove(table_.place_hash(key), next->entry());
    table_.remove_slot(owner_, *next->segment, next->slot);
  }
  for (; next != found_.end(); ++next) next->segment->note_expiry(next->entry().first_expiry());
  found_.clear();
}

/// Returns true if one of the hashes has expired fields left.
bool ClassSweeper::sweep_fields() {
  // Only the step of a hash with a long backlog goes far beyond this.
  constexpr std::int64_t kFieldsPerClass = 128;
  std::int64_t budget = kFieldsPerClass;
  bool has_more = false;
  for (const std::string& stored : std::exchange(hashes_, {})) {
    if (budget <= 0) return true;
    const Bytes key = as_bytes(stored);
    const KvEntry& entry = *table_.find(table_.locate(table_.place_hash(key)), key);
    has_more |= sweep_expired_fields(table_, owner_, entry, budget);
    if (options_.on_fields_expired) options_.on_fields_expired(class_, key, false);
  }
  return has_more;
}

}  // namespace

void SweepOptions::report_removal(std::uint32_t key_class, const KvEntry& entry) const {
  if (entry.ends_with_fields()) {
    if (on_fields_expired) on_fields_expired(key_class, entry.key_span(), true);
  } else if (on_expired) {
    on_expired(key_class, entry.key_span());
  }
}

bool sweep_backlog(KvTable& table, KvTable::Owner& owner, const KeyClasses& classes,
                   const SweepOptions& options) {
  collect_garbage(table, owner, classes);
  ClassSweeper sweeper(table, owner, options);
  bool has_more = !options.searches;
  for (std::uint32_t c = classes.first; c < kKeyClasses && c <= classes.last; ++c) {
    if (table.directory().state(c).expiring == 0 && table.directory().timed_hashes(c) == 0)
      continue;
    has_more |= sweeper.sweep(c);
  }
  return has_more;
}

}  // namespace annulus::statemachine::kv
