#include "services/kv/table/kv_clocks.h"

#include <algorithm>

namespace annulus::statemachine::kv {

namespace {
/// The store files the table's clock segment under this number, so that no class's image has it.
constexpr std::uint32_t kOutsideClasses = kKeyClasses;
}  // namespace

void KvClocks::set_offset(std::int64_t offset, bool is_provisional, const KeyClasses& classes) {
  for (std::uint32_t c = classes.first; c < kKeyClasses && c <= classes.last; ++c) {
    clocks_[c].offset = offset;
    clocks_[c].is_provisional = is_provisional;
  }
  store(classes);
}

void KvClocks::set_eviction(EvictionRule rule, const KeyClasses& classes) {
  for (std::uint32_t c = classes.first; c < kKeyClasses && c <= classes.last; ++c) {
    if (rule.is_newer_than(clocks_[c].eviction)) clocks_[c].eviction = rule;
  }
  store(classes);
}

ContentHash KvClocks::hash() const {
  ContentHash sum = KvStoredClock::of(main()).hash();
  const u32le rule = main().eviction.bits;
  if (rule != 0) sum.add(dataplane::hash_bytes(object_bytes(rule), 3));
  return sum;
}

void KvClocks::restart_shared_counts(std::uint32_t key_class) {
  counts_[key_class] = {};
  KvClassClock& clock = clocks_[key_class];
  clock.watched_since = std::max(clock.now, clock.watched_since + 1);
}

void KvClocks::load(std::uint32_t key_class, const KvClassClock& clock,
                    const KvSharedCounts& counts) {
  clocks_[key_class] = clock;
  counts_[key_class] = counts;
  store({key_class, key_class});
}

void KvClocks::store(const KeyClasses& changed) {
  if (!changed.has(main_class_)) return;
  if (segment_ == nullptr) {
    if (main() == KvClassClock{}) return;
    segment_ = reinterpret_cast<KvClock*>(segments_.at(segments_.allocate(kOutsideClasses)));
    segment_->common.key_class = kClockClass;
    segment_->kind = KvSegmentKind::kClock;
  }
  segment_->eviction = main().eviction.bits;
  segment_->stored = KvStoredClock::of(main());
  segment_->has_sweep_baselines = 0;
  segment_->common.used_bytes = segment_->bytes();
}

void KvClocks::complete_segment() {
  store({main_class_, main_class_});
  if (main().watched_until != 0) std::ranges::copy(counts_, segment_->shared_counts());
  const auto has_baseline = [](const KvClassClock& clock) { return clock.sweep_baseline != 0; };
  if (segment_ == nullptr || std::ranges::none_of(clocks_, has_baseline)) return;
  segment_->has_sweep_baselines = 1;
  segment_->common.used_bytes = segment_->bytes();
  std::ranges::transform(clocks_, segment_->sweep_baselines(), &KvClassClock::sweep_baseline);
}

void KvClocks::adopt(std::optional<SegmentId> id) {
  // An installed segment is filed under the class that its header names. If this one is not, it is
  // the table's own, and the state was not replaced.
  if (id && segments_.key_class(*id) == kOutsideClasses &&
      segments_.header(*id).key_class == kClockClass) {
    return;
  }
  segment_ = nullptr;
  clocks_.fill({});
  if (!id) return;
  auto& installed = *reinterpret_cast<KvClock*>(segments_.at(*id));
  clocks_.fill(installed.stored.get({installed.eviction}));
  if (installed.stored.watched_until != 0) {
    std::copy_n(installed.shared_counts(), kKeyClasses, counts_.begin());
  }
  for (std::uint32_t c = 0; c < kKeyClasses && installed.has_sweep_baselines != 0; ++c) {
    clocks_[c].sweep_baseline = installed.sweep_baselines()[c];
  }
  segments_.destroy(*id);
  complete_segment();
}

}  // namespace annulus::statemachine::kv
