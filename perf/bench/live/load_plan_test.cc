#include "perf/bench/live/load_plan.h"

#include <gtest/gtest.h>

#include <functional>

namespace annulus::bench {
namespace {

using TriedRates = std::vector<std::uint64_t>;

TriedRates search_rates(RateSearch search, const std::function<bool(std::uint64_t)>& keeps_up) {
  TriedRates rates;
  for (; search.rate() != 0 && rates.size() < 100; search.advance(keeps_up(search.rate()))) {
    rates.push_back(search.rate());
  }
  return rates;
}

TEST(RateSearch, DoublesRepeatsAMissAndThenBisects) {
  EXPECT_EQ(search_rates({100, 10'000}, [](std::uint64_t rate) { return rate <= 550; }),
            (TriedRates{100, 200, 400, 800, 800, 600, 500}));
}

TEST(RateSearch, OneStallDoesNotEndIt) {
  int step = 0;
  EXPECT_EQ(search_rates({100, 500}, [&](std::uint64_t) { return ++step != 2; }),
            (TriedRates{100, 200, 200, 400, 500}));
}

TEST(RateSearch, GoesDownIfTheFirstRateIsTooHigh) {
  const auto never = [](std::uint64_t) { return false; };
  EXPECT_EQ(search_rates({100, 500}, never), (TriedRates{100, 100, 50, 25}));
  EXPECT_EQ(search_rates({1, 500}, never), (TriedRates{1, 1}));
}

TEST(RateSearch, TakesGivenRatesWhateverHappens) {
  const auto never = [](std::uint64_t) { return false; };
  EXPECT_EQ(search_rates(RateSearch(TriedRates{300, 100, 100}), never),
            (TriedRates{300, 100, 100}));
}

TEST(LoadPlan, EachRunHasItsOwnPrefixWithoutAHashTag) {
  const std::string prefix = random_key_prefix();
  EXPECT_NE(prefix, random_key_prefix());
  EXPECT_TRUE(prefix.starts_with("annulus:bench:"));
  EXPECT_EQ(prefix.find('{'), std::string::npos);
}

TEST(LoadPlan, KeysTakeAtMostHalfOfWhatIsFreeBelowEviction) {
  // An entry counts 184 B. Eviction begins at 150 MB, so 46 MB or 250,000 entries may be taken.
  LoadShape shape{.key_prefix = random_key_prefix(), .keys = 249'000};
  TargetFacts store{.used_bytes = 58'000'000, .limit_bytes = 160'000'000, .outstanding_max = 1'000};
  EXPECT_TRUE(expect_room(shape, store));
  ++shape.keys;
  const Status refused = expect_room(shape, store);
  ASSERT_FALSE(refused);
  EXPECT_NE(refused.error().message.find("--keys 249000 or fewer"), std::string::npos);
  shape.keys = 2;
  for (const std::uint64_t used : {150'000'000, 155'000'000, 200'000'000}) {
    store.used_bytes = used;
    EXPECT_FALSE(expect_room(shape, store)) << used;
  }
}

}  // namespace
}  // namespace annulus::bench
