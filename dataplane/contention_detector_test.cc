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
  Nanos now = kSecond;
  Nanos waited = 500 * kMilli;
  watch.sample(now, 0, waited);
  EXPECT_FALSE(watch.contended());  // waited long ago
  for (int i = 0; i < 10; ++i) watch.sample(now += 4 * kMilli, 4 * kMilli, waited += 20'000);
  EXPECT_FALSE(watch.contended());  // the host: the thread had its core
  for (int i = 0; i < 8; ++i) watch.sample(now += 4 * kMilli, 4 * kMilli, waited += 4 * kMilli);
  EXPECT_TRUE(watch.contended());
}

TEST(ContentionDetector, TakesGapsForOthersWhereTheKernelDoesNotCount) {
  ContentionDetector watch;
  Nanos now = kSecond;
  for (int i = 0; i < 20; ++i) watch.sample(now += kMilli, ContentionDetector::kGapMin - 1, {});
  EXPECT_FALSE(watch.contended());
  for (int i = 0; i < 24; ++i) watch.sample(now += kMilli, ContentionDetector::kGapMin, {});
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
  /// A neighbour keeps the core for its whole share whenever it gets it. Returns the gaps so
  /// caused.
  int meet_busy_neighbour() {
    int gaps = 0;
    for (; !watch.contended() && gaps < 100; ++gaps) {
      gap(4 * kMilli);
      live(50 * kMicrosecond, 0);
    }
    return gaps;
  }
};

TEST(ContentionDetector, NoticesABusyNeighbourSoonAndForgetsIt) {
  for (std::uint32_t seed = 1; seed <= 50; ++seed) {
    Scene scene;
    scene.random.seed(seed);
    scene.live(kSecond, 2);
    EXPECT_FALSE(scene.watch.contended());
    int gaps = 0;
    for (const Nanos end = scene.now + 10 * kSecond; scene.now < end;) {
      gaps += scene.meet_busy_neighbour();
      scene.live(kMilli, 40);  // resting, and late whenever it wakes
    }
    EXPECT_LT(gaps, 50) << "seed " << seed;  // They take less than 2 % of the time.
    scene.live(2 * ContentionDetector::kPeriodMax, 2);
    EXPECT_FALSE(scene.watch.contended()) << "seed " << seed;
  }
}

/// Several servers on a laptop wait for their cores most of the time, but seldom for long.
TEST(ContentionDetector, GoesOnPollingBesideLoopsThatYield) {
  Scene scene;
  scene.meet_busy_neighbour();
  scene.live(ContentionDetector::kPeriodMin + kMilli, 80);
  for (int i = 0; i < 100; ++i) {
    scene.gap(i % 10 == 0 ? 30 * kMilli : 2 * kMilli);
    ASSERT_FALSE(scene.watch.contended()) << i;
    scene.live(10 * kMilli, 80);
  }
}

TEST(ContentionDetector, GoesOnPollingBesideBusyLoopsWithLongTurns) {
  Scene scene;
  for (int i = 0; i < 100; ++i) {
    scene.gap(2 * kMilli);
    ASSERT_FALSE(scene.watch.contended()) << i;
    scene.live(kMilli, 50);
  }
}

TEST(ContentionDetector, ReturnsLessOftenTheMoreOftenOthersAreStillThere) {
  Scene scene;
  for (const Nanos expected : {50, 100, 200, 400, 800, 1'000, 1'000}) {
    scene.meet_busy_neighbour();
    const Nanos begun = scene.now;
    while (scene.watch.contended()) scene.live(kMilli, 0);
    EXPECT_NEAR(static_cast<double>(scene.now - begun), static_cast<double>(expected * kMilli),
                static_cast<double>(2 * kMilli));
  }
  scene.live(2 * ContentionDetector::kPeriodMax, 0);  // long alone
  scene.meet_busy_neighbour();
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

TEST(ContentionDetector, ACoreIsSharedWhileOthersTakeATenthOfItInShortTurns) {
  ContentionDetector watch;
  Nanos now = kSecond;
  Nanos waited = 500 * kMilli;
  const auto is_shared_after = [&](int samples, Nanos percent) {
    for (; samples > 0; --samples)
      watch.sample(now += 10 * kMilli, 0, waited += percent * kMilli / 10);
    return watch.is_shared(now);
  };
  EXPECT_FALSE(is_shared_after(10, 8));
  EXPECT_TRUE(is_shared_after(4, 15));
  EXPECT_FALSE(watch.contended());
  EXPECT_TRUE(is_shared_after(50, 0));
  EXPECT_FALSE(is_shared_after(60, 0));
}

}  // namespace
}  // namespace annulus::dataplane
