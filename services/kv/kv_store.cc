#include "services/kv/kv_store.h"

#include <string>
#include <utility>

#include "services/kv/table/kv_rebuild.h"

namespace annulus::statemachine::kv {

bool KvStore::hold(const KeyClasses& classes) {
  held_ = classes;
  table_.clocks().set_main_class(std::min(classes.first, kKeyClasses - 1));
  if (classes.first != 0) remove_classes({0, classes.first - 1});
  if (classes.last < kKeyClasses) remove_classes({classes.last + 1, kKeyClasses});
  return true;
}

Status KvStore::on_segments_installed() {
  std::int64_t weight = 0;
  const Status status = rebuild_table(table_, weight);
  set_weight(weight);
  return status;
}

void KvStore::set_weight(std::int64_t weight, std::int64_t expiring) {
  DCHECK(!owners_.empty());
  std::int64_t reported = 0;
  for (KvTable::Owner* owner : owners_) {
    owner->weight = owner->expiring = 0;
    reported += std::exchange(owner->reported_weight, 0);
  }
  owners_[0]->weight = weight;
  owners_[0]->expiring = expiring;
  owners_[0]->reported_weight = reported;
}

std::uint64_t KvStore::refusals() const {
  std::uint64_t sum = 0;
  for (const KvTable::Owner* owner : owners_) sum += owner->refusals;
  return sum;
}

/// The extra bytes are a KvStoredClock, then the KvSharedCounts if they are valid, and then the
/// EvictionRule and the `sweep_baseline`, up to the last of these two that is not 0. A class whose
/// clock was never set has none.
ClassSummary KvStore::summarize(std::uint32_t key_class, std::vector<std::byte>* extra) const {
  ClassSummary summary{
      static_cast<std::uint64_t>(table_.directory().total_weight({key_class, key_class})),
      table_.directory().state(key_class).hash};
  summary.index_weight = std::uint64_t{kIndexWeight} * table_.directory().state(key_class).expiring;
  if (!held_.has(key_class)) return summary;
  if (key_class == kClockClass) summary.hash += table_.clocks().hash();
  const KvClassClock& clock = table_.clocks()[key_class];
  if (extra == nullptr || clock == KvClassClock{}) return summary;
  const auto append = [extra](Bytes more) {
    extra->insert(extra->end(), more.begin(), more.end());
  };
  append(object_bytes(KvStoredClock::of(clock)));
  if (clock.watched_until != 0) append(object_bytes(table_.clocks().shared_counts(key_class)));
  const u32le rule = clock.eviction.bits;
  const u32le sweep_baseline = clock.sweep_baseline;
  if (rule != 0 || sweep_baseline != 0) append(object_bytes(rule));
  if (sweep_baseline != 0) append(object_bytes(sweep_baseline));
  return summary;
}

Status KvStore::load_class(std::uint32_t owner, std::uint32_t key_class,
                           std::span<const SegmentId> segments, std::span<const std::byte> extra) {
  CHECK(key_class < kKeyClasses);
  KvStoredClock clock{};
  KvSharedCounts counts;
  u32le rule = 0;
  u32le sweep_baseline = 0;
  if (!extra.empty() &&
      (!take_front(extra, clock) || !clock.sound() ||
       (clock.watched_until != 0 && !take_front(extra, counts)) ||
       (take_front(extra, rule) && !EvictionRule{rule}.is_valid()) ||
       (take_front(extra, sweep_baseline) && sweep_baseline == 0) || !extra.empty())) {
    return Error{"the clock of key-value class " + std::to_string(key_class) + " is damaged"};
  }
  table_.index().directory().outdate_scripts();
  KvClassClock loaded = clock.get({rule});
  loaded.sweep_baseline = sweep_baseline;
  return replace_class(table_, *owners_[owner], key_class, segments, loaded, counts);
}

void KvStore::record_native(std::uint32_t owner, const KvCommand& command, CommandStatus status,
                            const KeyClasses& classes, EffectSink& effects) const {
  const KeyClasses own{std::max(classes.first, held_.first),
                       std::min({classes.last, held_.last, kKeyClasses - 1})};
  write_effects(table_, command, status, owners_[owner]->rules, own, effects);
}

bool KvStore::free_some(std::uint32_t key_class) {
  if (table_.trees()[key_class].garbage_weight() == 0 &&
      !table_.directory().has_flushed(key_class)) {
    return false;
  }
  // This has no owner to count for. No command is under way that could hold a probe of the class.
  KvTable::Owner nobody;
  collect_garbage(table_, nobody, {key_class, key_class});
  return true;
}

}  // namespace annulus::statemachine::kv
