// A log under a load that never ends, and replicas that make room in it: log_pace.h.
#include "consensus/coordinator/log_pace.h"

#include <gtest/gtest.h>

#include <algorithm>

namespace annulus::consensus {
namespace {

constexpr std::uint64_t kLogBytes = 256u << 20;
constexpr Nanos kTurn = 50 * kMicrosecond;

/// What happened to a log in which replicas make room `room_after` it was asked for, by all that
/// was in it then. 0: they never do.
struct Outcome {
  std::uint64_t least_space = kLogBytes;
  std::uint64_t values = 0;
  Nanos longest_wait = 0;
};

Outcome run(std::uint32_t value_bytes, Nanos room_after, Nanos length, bool paced = true) {
  const std::uint64_t taken = value_bytes + 512;  // with what frames it
  LogPace pace;
  Outcome result;
  std::uint64_t used = 0;
  std::uint64_t given_up = 0;
  std::uint64_t to_give_up = 0;
  Nanos asked_at = 0;
  Nanos last_at = 0;
  for (Nanos now = kTurn; now < length; now += kTurn) {
    const auto full = static_cast<std::uint32_t>(used * 100 / kLogBytes);
    if (full >= 20 && asked_at == 0) {
      asked_at = now;
      to_give_up = used;
    }
    if (room_after != 0 && asked_at != 0 && now - asked_at >= room_after) {
      used -= to_give_up;
      ++given_up;
      asked_at = 0;
    }
    pace.update({.space = kLogBytes - used, .full = full}, Instance{given_up + 1}, now);
    // 2 GB/s: more than replicas write to their disks.
    for (std::uint64_t sent = 0; sent < 100'000 && used + taken <= kLogBytes; sent += taken) {
      if (paced && !pace.allows()) break;
      pace.spend(value_bytes);
      used += taken;
      ++result.values;
      result.longest_wait = std::max(result.longest_wait, now - last_at);
      last_at = now;
    }
    result.least_space = std::min(result.least_space, kLogBytes - used);
  }
  return result;
}

TEST(LogPace, TheLogNeverRunsFullWhileRoomIsMade) {
  for (const std::uint32_t value_bytes : {100u, 8'192u, 65'536u}) {
    for (const Nanos room_after : {100 * kMillisecond, kSecond, 4 * kSecond}) {
      const Outcome paced = run(value_bytes, room_after, 40 * kSecond);
      EXPECT_GT(paced.least_space, 1u << 20) << value_bytes << " bytes, " << room_after << " ns";
      EXPECT_LT(paced.longest_wait, room_after);
    }
  }
  EXPECT_LT(run(8'192, kSecond, 5 * kSecond, false).least_space, 100'000u) << "too little load";
}

TEST(LogPace, NobodyWaitsWhereNobodyMakesRoom) {
  const Outcome paced = run(8'192, 0, 30 * kSecond);
  EXPECT_LT(paced.least_space, 100'000u);
  EXPECT_LT(paced.longest_wait, kSecond);
}

TEST(LogPace, TheSecondHalfIsSharedOutOnlyWhileReplicasAreFarBehind) {
  LogPace pace;
  Nanos now = 0;
  const auto allows_burst = [&](std::uint32_t full, std::uint64_t begin) {
    now += kSecond;
    pace.update({.space = kLogBytes * (100 - full) / 100, .full = full}, Instance{begin}, now);
    pace.spend(kLogBytes / 20);
    return pace.allows();
  };
  for (int i = 0; i < 5; ++i) EXPECT_TRUE(allows_burst(79, 1));
  EXPECT_FALSE(pace.in_vain()) << "whoever writes has time left";
  EXPECT_FALSE(allows_burst(95, 1));
  EXPECT_TRUE(pace.in_vain());
  EXPECT_FALSE(allows_burst(60, 2));
  EXPECT_FALSE(allows_burst(65, 2));
  EXPECT_TRUE(allows_burst(60, 3));
}

TEST(LogPace, SmallValuesMayFillWhatTheyTake) {
  // Room for what is in the log at a fifth is made once a second: no more can go through.
  const Outcome small = run(100, kSecond, 40 * kSecond);
  const Outcome large = run(65'536, kSecond, 40 * kSecond);
  const double small_bytes = static_cast<double>(small.values) * 612;
  const double large_bytes = static_cast<double>(large.values) * 66'048;
  EXPECT_NEAR(small_bytes / large_bytes, 1, 0.1);
}

}  // namespace
}  // namespace annulus::consensus
