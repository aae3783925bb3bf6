// Judges what the clients of `annulus chaos --everything` see of expiry, stream ids, keyspace
// events and eviction. All servers run on this machine, so its clock tells what is right.
#pragma once

#include <cstdint>
#include <deque>
#include <map>
#include <string>
#include <string_view>
#include <vector>

#include "dataplane/clock.h"
#include "dataplane/result.h"
#include "tests/chaos/history.h"

namespace annulus::chaos {

/// Only the keys with these two prefixes have a TTL. A number follows each prefix.
constexpr std::string_view kProbePrefix = "probe:";
constexpr std::string_view kCachePrefix = "cache:";
/// A script counts, and sets and deletes the key with this prefix and the count.
constexpr std::string_view kSequencePrefix = "sequence:";

/// A key and a field of a hash, which get the same TTL at the same time.
struct Probe {
  Nanos ttl = 0;
  Interval written;  // It does not end unless both writes have succeeded.
};

/// What one connection of a subscriber has seen of the sequence.
struct SequenceCursor {
  std::uint64_t number = 0;
  bool is_deleted = true;
};

class FeatureChecks {
 public:
  /// The cluster's time may be this far ahead or behind. Wrong clocks are further off.
  static constexpr Nanos kAheadMax = kSecond;
  static constexpr Nanos kBehindMax = 3 * kSecond;

  /// By their numbers.
  std::deque<Probe>& probes() { return probes_; }
  /// In such a period no majority of right clocks may be running, so the time may fall behind.
  void begin_excuse(Nanos now) { excuses_.push_back({now}); }
  void end_excuse(Nanos now) { excuses_.back().end = now; }
  bool is_excused(const Interval& interval) const;
  void set_clock_wrong(bool is_wrong) { is_clock_wrong_ = is_wrong; }

  // Each of these judges what a client of `server` has received.
  /// `left_ms` is the reply of PTTL or HPTTL.
  void on_ttl(const std::string& server, std::uint64_t probe, bool is_field, std::int64_t left_ms,
              const Interval& read);
  /// `id_time` is the time in the id, converted to run_time().
  void on_stream_id(const std::string& server, Nanos id_time, const Interval& write);
  void on_event(const std::string& server, std::string_view event, std::string_view key, Nanos now,
                SequenceCursor& cursor);
  void on_unexpected(const std::string& server, std::string_view reply);

  /// Fails with the first violation.
  Status status() const { return failure_.empty() ? Status{} : Error{failure_}; }
  /// How often each case was judged.
  const std::map<std::string, std::uint64_t>& counts() const { return counts_; }

 private:
  void on_sequence_event(const std::string& server, bool is_deleted, std::uint64_t number,
                         SequenceCursor& cursor);
  void fail(const std::string& kind, const std::string& server, const std::string& what);

  std::deque<Probe> probes_;
  std::vector<Interval> excuses_;
  bool is_clock_wrong_ = false;
  std::string failure_;
  std::map<std::string, std::uint64_t> counts_;
};

/// The cases of FeatureChecks::counts() that every run must reach.
constexpr const char* kKeyEvicted = "event of an evicted key";
constexpr const char* kKeyExpired = "event of an expired key";
constexpr const char* kFieldsExpired = "event of expired fields";
constexpr const char* kEventInOrder = "event in the order of the writes";
constexpr const char* kTtlJudged = "TTL of a key or a field judged";
constexpr const char* kStreamIdJudged = "stream id judged";
constexpr const char* kRequiredCases[] = {kKeyEvicted,   kKeyExpired, kFieldsExpired,
                                          kEventInOrder, kTtlJudged,  kStreamIdJudged};
constexpr const char* kJudgedWithWrongClock = "TTL or id judged beside a wrong clock";

}  // namespace annulus::chaos
