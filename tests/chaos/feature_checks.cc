#include "tests/chaos/feature_checks.h"

#include <algorithm>
#include <charconv>
#include <optional>

namespace annulus::chaos {
namespace {

std::optional<std::uint64_t> number_behind(std::string_view prefix, std::string_view key) {
  if (!key.starts_with(prefix)) return std::nullopt;
  std::uint64_t number = 0;
  std::from_chars(key.data() + prefix.size(), key.data() + key.size(), number);
  return number;
}

std::string duration_text(Nanos duration) {
  return std::to_string(duration / kMillisecond) + " ms";
}

}  // namespace

void FeatureChecks::on_ttl(const std::string& server, std::uint64_t probe, bool is_field,
                           std::int64_t left_ms, const Interval& read) {
  constexpr std::int64_t kAbsent = -2;
  const auto& [ttl, written] = probes_.at(probe);
  // A key may have been evicted. If it has expired early, its event shows that.
  if (written.end > read.begin || (left_ms == kAbsent && !is_field)) return;
  const std::string name =
      (is_field ? "the field of " : "") + std::string(kProbePrefix) + std::to_string(probe);
  if (left_ms == -1) return fail("expires-late", server, name + " has lost its TTL");
  ++counts_[kTtlJudged];
  counts_[kJudgedWithWrongClock] += is_clock_wrong_ ? 1 : 0;
  const Nanos left = std::clamp<std::int64_t>(left_ms, 0, kNever / 2 / kMillisecond) * kMillisecond;
  if (const Nanos early = written.begin + ttl - (read.end + left); early > kAheadMax) {
    fail("expires-early", server, name + " ends at least " + duration_text(early) + " too early");
  }
  if (left_ms == kAbsent || is_excused({written.begin, read.end})) return;
  if (const Nanos late = read.begin + left - (written.end + ttl); late > kBehindMax) {
    fail("expires-late", server, name + " ends at least " + duration_text(late) + " too late");
  }
}

void FeatureChecks::on_stream_id(const std::string& server, Nanos id_time, const Interval& write) {
  ++counts_[kStreamIdJudged];
  counts_[kJudgedWithWrongClock] += is_clock_wrong_ ? 1 : 0;
  if (id_time - write.end > kAheadMax) {
    fail("stream-id", server,
         "a new id is " + duration_text(id_time - write.end) + " in the future");
  } else if (write.begin - id_time > kBehindMax && !is_excused(write)) {
    fail("stream-id", server,
         "a new id is " + duration_text(write.begin - id_time) + " in the past");
  }
}

void FeatureChecks::on_event(const std::string& server, std::string_view event,
                             std::string_view key, Nanos now, SequenceCursor& cursor) {
  if (const auto number = number_behind(kSequencePrefix, key);
      number && (event == "set" || event == "del")) {
    return on_sequence_event(server, event == "del", *number, cursor);
  }
  counts_[kFieldsExpired] += event == "hexpired" ? 1 : 0;
  if (event != "evicted" && event != "expired") return;
  ++counts_[event == "evicted" ? kKeyEvicted : kKeyExpired];
  if (key.starts_with(kCachePrefix)) return;
  const std::optional<std::uint64_t> probe = number_behind(kProbePrefix, key);
  if (!probe) {
    return fail("lasting-key-removed", server,
                std::string(key) + " has no TTL, but is " + std::string(event));
  }
  const Nanos early = probes_.at(*probe).written.begin + probes_[*probe].ttl - now;
  if (event == "expired" && early > kAheadMax) {
    fail("expires-early", server,
         std::string(key) + " has expired " + duration_text(early) + " too early");
  }
}

/// A subscriber may begin anywhere, but it never begins between the two events of one script.
void FeatureChecks::on_sequence_event(const std::string& server, bool is_deleted,
                                      std::uint64_t number, SequenceCursor& cursor) {
  const bool is_next = cursor.number == 0 || number == cursor.number + (is_deleted ? 0 : 1);
  if (!is_next || is_deleted == cursor.is_deleted) {
    const auto text = [](bool is_del, std::uint64_t count) {
      return (is_del ? "del of " : "set of ") + std::string(kSequencePrefix) +
             std::to_string(count);
    };
    fail("events-out-of-order", server,
         text(is_deleted, number) + " follows " + text(cursor.is_deleted, cursor.number));
  }
  cursor = {number, is_deleted};
  ++counts_[kEventInOrder];
}

void FeatureChecks::on_unexpected(const std::string& server, std::string_view reply) {
  fail("unexpected-reply", server, std::string(reply));
}

bool FeatureChecks::is_excused(const Interval& interval) const {
  return std::ranges::any_of(excuses_, [&](const Interval& excuse) {
    return excuse.begin <= interval.end && interval.begin <= excuse.end;
  });
}

void FeatureChecks::fail(const std::string& kind, const std::string& server,
                         const std::string& what) {
  if (failure_.empty()) failure_ = kind + ": through " + server + ", " + what;
}

}  // namespace annulus::chaos
