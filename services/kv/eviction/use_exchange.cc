#include "services/kv/eviction/use_exchange.h"

#include <algorithm>

#include "services/kv/eviction/victims.h"

namespace annulus::statemachine::kv {
namespace {

/// An idle proxy surveys a busy store twice in this time, so a silence this long means that no
/// replica has records left.
constexpr UseTime kExchangeSilence = 500 / kUseTimeMs;
/// Proxies hold writes back for a second at most.
constexpr UseTime kVictimDelayMax = 900 / kUseTimeMs;
/// This bounds the pause of a survey where few keys have records.
constexpr std::uint32_t kExchangedBucketsMax = 4'096;

/// A replica that catches up with the log takes the replay for new uses. So its records from
/// before its request are doubtful, unless they are of its own reads or have come from a peer.
bool is_doubtful(const Use& use, UseTime requested_at, UseTime now) {
  return !use.is_unshared && use.idle_at(now) >= now - requested_at;
}

}  // namespace

void UseExchange::begin(const KeyClasses& classes, UseTime now) {
  for (std::uint32_t c = classes.first; c <= classes.last; ++c) cursors_[c] = {.is_open = true};
  // An exchange that began before this replica's request may be an old one in the log.
  Need reported = Need::kReported;
  need_.compare_exchange_strong(reported, Need::kNone, std::memory_order_relaxed);
  active_at_.store(now, std::memory_order_relaxed);
}

void UseExchange::merge(const KvTable& table, std::span<const PassedUse> uses,
                        const KeyClasses& classes, UseTime now) {
  UseRecords& records = index_.uses();
  UseTime idle_max = 0;
  for_each_prefetched(table, uses, &PassedUse::bits, classes, [&](const PassedUse& passed) {
    const Use other{now - passed.idle, tag_of(passed.bits), SharedUse{passed.bits}.frequency()};
    idle_max = std::max(idle_max, passed.idle.get());
    for_each_match(table, passed.bits, [&](KvSegment& segment, const KvSegment::Slot& slot) {
      Use& own = records.at(segment, slot);
      if (own.tag != other.tag) own = other;
      if (is_doubtful(own, reported_at_, now)) {
        own = other;
        own.is_unshared = true;
      } else if (passed.idle < own.idle_at(now)) {
        own.frequency = std::max(own.frequency_at(other.time), other.frequency);
        own.time = other.time;
      } else {
        own.frequency = std::max(own.frequency, other.frequency_at(own.time));
      }
    });
  });
  records.note_passed(idle_max, now);
  active_at_.store(now, std::memory_order_relaxed);
}

ExchangeHead UseExchange::report(bool may_fill_soon, UseTime now) {
  if (need_.load(std::memory_order_relaxed) == Need::kUnreported) {
    need_.store(Need::kReported, std::memory_order_relaxed);
    reported_at_ = now;
    is_receiving_ = may_fill_soon;
  }
  const bool wants_exchange = need_.load(std::memory_order_relaxed) == Need::kReported;
  if (!wants_exchange && now - active_at_.load(std::memory_order_relaxed) >= kExchangeSilence) {
    is_receiving_ = false;
  }
  return {0, static_cast<std::uint8_t>(wants_exchange), static_cast<std::uint8_t>(is_receiving_)};
}

bool UseExchange::delays_victims(UseTime now) const {
  return is_receiving_ && now - reported_at_ < kVictimDelayMax;
}

std::vector<PassedUse> UseExchange::take(const KeyClasses& classes, std::size_t count_max,
                                         UseTime now) {
  std::vector<PassedUse> uses;
  std::uint32_t buckets = 0;
  for (std::uint32_t c = classes.first; c <= classes.last; ++c) {
    while (cursors_[c].is_open) {
      if (uses.size() + KvBucket::kSlots > count_max || ++buckets > kExchangedBucketsMax)
        return uses;
      take_bucket(c, now, uses);
    }
  }
  return uses;
}

void UseExchange::take_bucket(std::uint32_t key_class, UseTime now, std::vector<PassedUse>& uses) {
  Cursor& cursor = cursors_[key_class];
  KvSegment* const segment = index_.locate(key_class, cursor.position).segment;
  if (segment == nullptr || cursor.bucket >= segment->bucket_count) {
    const std::uint32_t last = segment == nullptr ? UINT32_MAX : segment->last_position;
    cursor = {.is_open = last != UINT32_MAX, .position = last + 1};
    return;
  }
  const bool is_own_exchange = is_receiving_ || now - reported_at_ < kVictimDelayMax;
  KvBucket& bucket = segment->buckets()[cursor.bucket++];
  for (std::uint32_t i = 0; i < KvBucket::kSlots; ++i) {
    const KvSegment::Slot slot{&bucket, i};
    const Use use = index_.uses().at(*segment, slot);
    if (use.tag == 0 || use.tag != bucket.tag[i]) continue;
    if (is_own_exchange && is_doubtful(use, reported_at_, now)) continue;
    const std::uint64_t locator = victim_of(key_class, *segment->entry(slot), use.tag).locator;
    uses.push_back({SharedUse::of(locator, use.frequency).bits, use.idle_at(now)});
  }
}

}  // namespace annulus::statemachine::kv
