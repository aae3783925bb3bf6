#include "tests/chaos/feature_checks.h"

#include <gtest/gtest.h>

#include <string>
#include <utility>
#include <vector>

namespace annulus::chaos {
namespace {

constexpr Interval second(Nanos number) {
  return {number * kSecond, number * kSecond + kMillisecond};
}

/// Probe 0 expires in the twentieth second.
FeatureChecks checks_with_probe() {
  FeatureChecks checks;
  checks.probes().push_back({10 * kSecond, second(10)});
  return checks;
}

std::string anomaly_of(const FeatureChecks& checks) {
  const Status status = checks.status();
  return status ? "" : status.error().message.substr(0, status.error().message.find(':'));
}

std::string judge_field(std::int64_t left_ms, Nanos read_second, bool has_excuse = false) {
  FeatureChecks checks = checks_with_probe();
  if (has_excuse) {
    checks.begin_excuse(11 * kSecond);
    checks.end_excuse(12 * kSecond);
  }
  checks.on_ttl("server1", 0, true, left_ms, second(read_second));
  return anomaly_of(checks);
}

std::string judge_id(Nanos id_second) {
  FeatureChecks checks;
  checks.on_stream_id("server1", id_second * kSecond, second(10));
  return anomaly_of(checks);
}

/// All events come in the fifteenth second.
std::string judge_events(const std::vector<std::pair<const char*, const char*>>& events) {
  FeatureChecks checks = checks_with_probe();
  SequenceCursor cursor;
  for (const auto& [event, key] : events)
    checks.on_event("server1", event, key, 15 * kSecond, cursor);
  return anomaly_of(checks);
}

TEST(FeatureChecks, AFieldEndsAtItsTime) {
  EXPECT_EQ(judge_field(5'000, 15), "");
  EXPECT_EQ(judge_field(-2, 30), "");
  EXPECT_EQ(judge_field(3'000, 15), "expires-early");
  EXPECT_EQ(judge_field(-2, 15), "expires-early");
  EXPECT_EQ(judge_field(9'000, 15), "expires-late");
  EXPECT_EQ(judge_field(0, 24), "expires-late");
  EXPECT_EQ(judge_field(-1, 15), "expires-late");
}

TEST(FeatureChecks, ALostMajorityExcusesOnlyLateness) {
  EXPECT_EQ(judge_field(9'000, 15, true), "");
  EXPECT_EQ(judge_field(3'000, 15, true), "expires-early");
}

TEST(FeatureChecks, StreamIdsAreInThePresent) {
  EXPECT_EQ(judge_id(10), "");
  EXPECT_EQ(judge_id(12), "stream-id");
  EXPECT_EQ(judge_id(6), "stream-id");
}

TEST(FeatureChecks, OnlyKeysWithATtlGoAndNoneExpiresEarly) {
  EXPECT_EQ(judge_events({{"evicted", "cache:4"}, {"evicted", "probe:0"}}), "");
  EXPECT_EQ(judge_events({{"expired", "probe:0"}}), "expires-early");
  EXPECT_EQ(judge_events({{"evicted", "list7"}}), "lasting-key-removed");
}

TEST(FeatureChecks, EachEventComesOnceAndInOrder) {
  const std::pair<const char*, const char*> set{"set", "sequence:7"};
  const std::pair<const char*, const char*> del{"del", "sequence:7"};
  EXPECT_EQ(judge_events({set, del, {"set", "sequence:8"}}), "");
  EXPECT_EQ(judge_events({set, del, {"set", "sequence:9"}}), "events-out-of-order");
  EXPECT_EQ(judge_events({set, del, set}), "events-out-of-order");
  EXPECT_EQ(judge_events({set, {"set", "sequence:8"}}), "events-out-of-order");
  EXPECT_EQ(judge_events({del, set}), "events-out-of-order");
}

}  // namespace
}  // namespace annulus::chaos
