#include "services/kv/eviction/use_records.h"

#include <algorithm>
#include <bit>

namespace annulus::statemachine::kv {

void UseRecords::set_reason(Reason reason, bool holds, UseTime now) {
  if (holds == has(reason)) return;
  std::call_once(once_, [&] {
    records_.resize(segments_.count_max());
    classes_.resize(kKeyClasses);
    began_at_.store(now, std::memory_order_relaxed);
  });
  if (holds) {
    reasons_.fetch_or(reason, std::memory_order_release);
  } else {
    reasons_.fetch_and(static_cast<std::uint8_t>(~reason), std::memory_order_release);
  }
}

void UseRecords::report_growth(std::int64_t growth, std::int64_t limit, UseTime now) {
  const std::int64_t weight =
      growth + reported_weight_.fetch_add(growth, std::memory_order_relaxed);
  // The gap keeps a store near the threshold from losing its records again and again.
  const std::int64_t percent = has(kIsNearlyFull) ? 70 : 75;
  set_reason(kIsNearlyFull, weight > limit / 100 * percent, now);
}

void UseRecords::copy(KvSegment& from, KvSegment& to) {
  if (!is_on()) return;
  from.for_each_slot([&](const KvSegment::Slot& slot, const KvEntry& entry) {
    if (entry.position < to.first_position || entry.position > to.last_position) return;
    const std::uint16_t tag = slot.bucket->tag[slot.index];
    const KvSegment::Slot adopted =
        to.find(KvSegment::home_of(entry.position, tag, to.bucket_count), tag, entry.key_span());
    if (adopted) at(to, adopted) = at(from, slot);
  });
}

void UseRecords::adapt_sharing_period(UseTime mean_idle) {
  constexpr std::uint32_t kBitsMax = 10;  // about 4 s
  sharing_period_bits_ =
      std::clamp(static_cast<std::uint32_t>(std::bit_width(mean_idle / 16)), 1U, kBitsMax);
}

}  // namespace annulus::statemachine::kv
