#include "services/native/victim_sampler.h"

#include <algorithm>
#include <bit>
#include <functional>

#include "services/kv/eviction/victims.h"

namespace annulus::statemachine::kv {
namespace {

constexpr std::uint64_t kSampleForEstimate = 32;
constexpr std::uint64_t kSamplePerVictim = 5;
/// A few victims come from a larger sample, in which chance plays a smaller part.
constexpr std::uint64_t kSampleLeast = 256;
constexpr std::int64_t kBucketsForEstimate = 2'048;
constexpr std::int64_t kBucketsForVictims = 32'768;

}  // namespace

VictimSampler::VictimSampler(KvTable& table, UseRecorder& recorder, const KeyClasses& classes)
    : table_(table), recorder_(recorder), classes_(classes), now_(recorder.now(classes.first)) {
  for (std::uint32_t c = classes.first; c <= classes.last; ++c) {
    estimate_.keys += evictable_count(table, c);
  }
  sample(kSampleForEstimate, kBucketsForEstimate);
  if (candidates_.empty()) return;
  std::int64_t weight = 0;
  std::uint64_t idle = 0;
  std::size_t recorded = 0;
  for (const Candidate& candidate : candidates_) {
    weight += counted_weight(*candidate.entry, table_.rules());
    idle += candidate.idle;
    recorded += candidate.has_record ? 1 : 0;
  }
  estimate_.mean_weight = weight / std::ssize(candidates_);
  estimate_.mean_idle = static_cast<UseTime>(idle / candidates_.size());
  estimate_.lacks_records = 2 * recorded < candidates_.size();
}

std::int64_t VictimSampler::choose(std::int64_t weight, std::size_t count_max,
                                   std::vector<Victim>& victims) {
  if (weight <= 0 || estimate_.mean_weight == 0) return 0;
  std::size_t count =
      std::min(static_cast<std::size_t>(weight / estimate_.mean_weight + 1), count_max);
  sample(kSampleLeast + count * kSamplePerVictim, kBucketsForVictims);
  count = std::min(count, (candidates_.size() + kSamplePerVictim - 1) / kSamplePerVictim);
  std::ranges::nth_element(candidates_, candidates_.begin() + static_cast<std::ptrdiff_t>(count),
                           std::greater(), &Candidate::coldness);
  candidates_.resize(count);
  std::int64_t offered = 0;
  for (const Candidate& candidate : candidates_)
    offered += counted_weight(*candidate.entry, table_.rules());
  // Their order matters if only some of them are needed, as when a few are large.
  if (offered > weight + weight / 8) {
    std::ranges::sort(candidates_, std::greater(), &Candidate::coldness);
  }
  std::int64_t chosen = 0;
  for (std::size_t i = 0; i < count && chosen < weight; ++i) {
    const Candidate& candidate = candidates_[i];
    victims.push_back(victim_of(candidate.key_class, *candidate.entry, candidate.tag));
    chosen += counted_weight(*candidate.entry, table_.rules());
  }
  std::ranges::sort(victims, {}, [](const Victim& victim) { return class_of(victim.locator); });
  return chosen;
}

void VictimSampler::sample(std::uint64_t count, std::int64_t buckets_max) {
  candidates_.clear();
  const auto keys = static_cast<std::uint64_t>(estimate_.keys);
  if (keys == 0) return;
  buckets_left_ = buckets_max;
  count = std::min(count, keys);
  candidates_.reserve(count);
  const std::uint32_t classes = classes_.last - classes_.first + 1;
  const std::uint32_t start = recorder_.random() % classes;
  std::uint64_t remainder = recorder_.random() % keys;
  for (std::uint32_t i = 0; i < classes && buckets_left_ > 0; ++i) {
    const std::uint32_t key_class = classes_.first + (start + i) % classes;
    remainder += count * evictable_count(table_, key_class);
    if (remainder < keys) continue;
    sample_class(key_class, remainder / keys);
    remainder %= keys;
  }
}

/// It goes around the class once at most, so no key is taken twice.
void VictimSampler::sample_class(std::uint32_t key_class, std::uint64_t count) {
  constexpr std::uint32_t kSlots = KvBucket::kSlots;
  const std::span<const Place> places = table_.directory().places(key_class);
  UseRecords::OfClass& cursor = table_.index().uses().of_class(key_class);
  const std::uint32_t first_slot = cursor.next_slot;
  const std::size_t enough = candidates_.size() + count;
  for (std::size_t step = 0;; ++step, ++cursor.next_place, cursor.next_slot = 0) {
    cursor.next_place %= static_cast<std::uint32_t>(places.size());
    KvSegment& segment = table_.index().at(places[cursor.next_place]);
    const bool is_last = step == places.size();
    std::uint32_t end = std::min(segment.bucket_count * kSlots, is_last ? first_slot : UINT32_MAX);
    if (!may_have_evictable(policy_of(table_, key_class), segment)) end = 0;
    for (std::uint32_t& at = cursor.next_slot; at < end; --buckets_left_) {
      if (buckets_left_ <= 0) return;
      const std::uint32_t first = at / kSlots * kSlots;
      KvBucket& bucket = segment.buckets()[at / kSlots];
      const std::uint32_t unseen = (1U << std::min(end - first, kSlots)) - (1U << (at - first));
      for (std::uint32_t mask = unseen & ~bucket.match(0); mask != 0; mask &= mask - 1) {
        const auto index = static_cast<std::uint32_t>(std::countr_zero(mask));
        consider(key_class, segment, {&bucket, index});
        at = first + index + 1;
        if (candidates_.size() == enough) return;
      }
      at = first + kSlots;
    }
    if (is_last) return;
    --buckets_left_;
  }
}

void VictimSampler::consider(std::uint32_t key_class, KvSegment& segment,
                             const KvSegment::Slot& slot) {
  const EvictionPolicy policy = policy_of(table_, key_class);
  const Use use = table_.index().uses().get(segment, slot);
  const KvEntry& entry = *segment.entry(slot);
  // Internal keys have no records, so the usual case needs no cache miss for the entry.
  const bool is_surely_evictable =
      covers_all_keys(policy) && use.tag != 0 && !segment.has_flush_marks();
  if (!is_surely_evictable && !is_evictable(policy, segment, entry)) return;
  const UseTime idle = use.idle_at(now_);
  std::uint64_t coldness = idle;
  if (is_lfu(policy)) {
    coldness |= (std::uint64_t{UINT8_MAX} - use.frequency_at(now_)) << 32U;
  } else if (policy == EvictionPolicy::kVolatileTtl) {
    coldness = kExpiryMax - entry.expiry();
  } else if (is_random(policy)) {
    coldness = recorder_.random();
  }
  candidates_.push_back({coldness, &entry, idle, slot.bucket->tag[slot.index],
                         static_cast<std::uint8_t>(key_class), use.tag != 0});
}

}  // namespace annulus::statemachine::kv
