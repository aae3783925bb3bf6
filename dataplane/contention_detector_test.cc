// When a loop takes its core for shared: by what the kernel counts, not by gaps alone.
#include "dataplane/contention_detector.h"

#include <gtest/gtest.h>
#include <time.h>

#include <random>

namespace annulus::dataplane {
namespace {

constexpr Nanos kMilli = kMillisecond;

TEST(CrowdWatch, TellsOthersFromAHostThatStoodStill) {
  CrowdWatch watch;
  watch.look(kSecond, 0, 500 * kMilli);
  EXPECT_FALSE(watch.crowded());  // waited long ago
  watch.look(kSecond + 5 * kMilli, 4 * kMilli, 500 * kMilli + 20 * kMicrosecond);
  EXPECT_FALSE(watch.crowded());  // the host: the thread had its core
  watch.look(kSecond + 10 * kMilli, 4 * kMilli, 504 * kMilli);
  EXPECT_TRUE(watch.crowded());
}

TEST(CrowdWatch, TakesAGapForOthersWhereTheKernelDoesNotCount) {
  CrowdWatch watch;
  watch.look(kSecond, CrowdWatch::kGapMin - 1, {});
  EXPECT_FALSE(watch.crowded());
  watch.look(kSecond, CrowdWatch::kGapMin, {});
  EXPECT_TRUE(watch.crowded());
}

TEST(CrowdWatch, LooksAfterGapsAndNowAndThen) {
  CrowdWatch watch;
  watch.look(kSecond, 0, 0);
  EXPECT_FALSE(watch.wants_look(kSecond + kMilli, CrowdWatch::kGapMin - 1));
  EXPECT_TRUE(watch.wants_look(kSecond + kMilli, CrowdWatch::kGapMin));
  EXPECT_TRUE(watch.wants_look(kSecond + 10 * kMilli, 0));
}

/// A thread that looks whenever it is due, beside others for `busy`, then alone for as long.
struct Scene {
  CrowdWatch watch;
  Nanos now = kSecond;
  Nanos waited = 0;
  std::minstd_rand random;

  /// `share` of the time, in percent, is waited for the core, in pieces too short for gaps.
  void live(Nanos time, Nanos share) {
    for (const Nanos end = now + time; now < end;) {
      const Nanos step = 1 + static_cast<Nanos>(random() % (200 * kMicrosecond));
      now += step;
      waited += step * share / 100;
      if (watch.wants_look(now, 0)) watch.look(now, 0, waited);
    }
  }
  void gap(Nanos length) {
    now += length;
    waited += length;
    ASSERT_TRUE(watch.wants_look(now, length));
    watch.look(now, length, waited);
  }
};

TEST(CrowdWatch, ReckonsWithOthersAsLongAsTheyMakeItWaitAndNotMuchLonger) {
  for (std::uint32_t seed = 1; seed <= 50; ++seed) {
    Scene scene;
    scene.random.seed(seed);
    scene.live(kSecond, 2);
    EXPECT_FALSE(scene.watch.crowded());
    scene.gap(4 * kMilli);
    for (int i = 0; i < 20; ++i) {
      scene.live(100 * kMilli, 40);  // resting, and late whenever it wakes
      ASSERT_TRUE(scene.watch.crowded()) << "seed " << seed;
    }
    scene.live(2 * CrowdWatch::kPeriodMax, 2);
    EXPECT_FALSE(scene.watch.crowded()) << "seed " << seed;
  }
}

TEST(CrowdWatch, ReturnsLessOftenTheMoreOftenOthersAreStillThere) {
  Scene scene;
  for (const Nanos expected : {50, 100, 200, 400, 800, 1'000, 1'000}) {
    scene.gap(4 * kMilli);
    const Nanos begun = scene.now;
    while (scene.watch.crowded()) scene.live(kMilli, 0);
    EXPECT_NEAR(static_cast<double>(scene.now - begun), static_cast<double>(expected * kMilli),
                static_cast<double>(2 * kMilli));
  }
  scene.live(2 * CrowdWatch::kPeriodMax, 0);  // long alone
  scene.gap(4 * kMilli);
  scene.live(CrowdWatch::kPeriodMin + kMilli, 0);
  EXPECT_FALSE(scene.watch.crowded());
}

TEST(RunDelay, IsOfThisThreadAndOnlyGrows) {
  const RunDelay delay;
  const auto before = delay.read();
  if (!before) GTEST_SKIP() << "this kernel does not count how long threads wait for a core";
  EXPECT_GE(*before, 0);
  const timespec rest{0, 1'000'000};
  nanosleep(&rest, nullptr);
  EXPECT_GE(delay.read().value(), *before);
}

}  // namespace
}  // namespace annulus::dataplane
