// When a loop takes its core for shared: by what the kernel counts, not by gaps alone.
#include "dataplane/contention_detector.h"

#include <gtest/gtest.h>
#include <time.h>

#include <random>

namespace annulus::dataplane {
namespace {

constexpr Nanos kMilli = kMillisecond;

TEST(ContentionDetector, TellsOthersFromAHostThatStoodStill) {
  ContentionDetector watch;
  watch.sample(kSecond, 0, 500 * kMilli);
  EXPECT_FALSE(watch.contended());  // waited long ago
  watch.sample(kSecond + 5 * kMilli, 4 * kMilli, 500 * kMilli + 20 * kMicrosecond);
  EXPECT_FALSE(watch.contended());  // the host: the thread had its core
  watch.sample(kSecond + 10 * kMilli, 4 * kMilli, 504 * kMilli);
  EXPECT_TRUE(watch.contended());
}

TEST(ContentionDetector, TakesAGapForOthersWhereTheKernelDoesNotCount) {
  ContentionDetector watch;
  watch.sample(kSecond, ContentionDetector::kGapMin - 1, {});
  EXPECT_FALSE(watch.contended());
  watch.sample(kSecond, ContentionDetector::kGapMin, {});
  EXPECT_TRUE(watch.contended());
}

TEST(ContentionDetector, LooksAfterGapsAndNowAndThen) {
  ContentionDetector watch;
  watch.sample(kSecond, 0, 0);
  EXPECT_FALSE(watch.wants_sample(kSecond + kMilli, ContentionDetector::kGapMin - 1));
  EXPECT_TRUE(watch.wants_sample(kSecond + kMilli, ContentionDetector::kGapMin));
  EXPECT_TRUE(watch.wants_sample(kSecond + 10 * kMilli, 0));
}

/// A thread that looks whenever it is due, beside others for `busy`, then alone for as long.
struct Scene {
  ContentionDetector watch;
  Nanos now = kSecond;
  Nanos waited = 0;
  std::minstd_rand random;

  /// `share` of the time, in percent, is waited for the core, in pieces too short for gaps.
  void live(Nanos time, Nanos share) {
    for (const Nanos end = now + time; now < end;) {
      const Nanos step = 1 + static_cast<Nanos>(random() % (200 * kMicrosecond));
      now += step;
      waited += step * share / 100;
      if (watch.wants_sample(now, 0)) watch.sample(now, 0, waited);
    }
  }
  void gap(Nanos length) {
    now += length;
    waited += length;
    ASSERT_TRUE(watch.wants_sample(now, length));
    watch.sample(now, length, waited);
  }
};

TEST(ContentionDetector, ReckonsWithOthersAsLongAsTheyMakeItWaitAndNotMuchLonger) {
  for (std::uint32_t seed = 1; seed <= 50; ++seed) {
    Scene scene;
    scene.random.seed(seed);
    scene.live(kSecond, 2);
    EXPECT_FALSE(scene.watch.contended());
    scene.gap(4 * kMilli);
    for (int i = 0; i < 20; ++i) {
      scene.live(100 * kMilli, 40);  // resting, and late whenever it wakes
      ASSERT_TRUE(scene.watch.contended()) << "seed " << seed;
    }
    scene.live(2 * ContentionDetector::kPeriodMax, 2);
    EXPECT_FALSE(scene.watch.contended()) << "seed " << seed;
  }
}

TEST(ContentionDetector, ReturnsLessOftenTheMoreOftenOthersAreStillThere) {
  Scene scene;
  for (const Nanos expected : {50, 100, 200, 400, 800, 1'000, 1'000}) {
    scene.gap(4 * kMilli);
    const Nanos begun = scene.now;
    while (scene.watch.contended()) scene.live(kMilli, 0);
    EXPECT_NEAR(static_cast<double>(scene.now - begun), static_cast<double>(expected * kMilli),
                static_cast<double>(2 * kMilli));
  }
  scene.live(2 * ContentionDetector::kPeriodMax, 0);  // long alone
  scene.gap(4 * kMilli);
  scene.live(ContentionDetector::kPeriodMin + kMilli, 0);
  EXPECT_FALSE(scene.watch.contended());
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
