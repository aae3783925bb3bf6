#include "perf/bench/result_text.h"

#include <gtest/gtest.h>

namespace annulus::bench {
namespace {

/// Returns the rows of these figures, with " = " between the words and the value.
std::string rows_of(const std::map<std::string, double>& extra) {
  std::string text = result_text({.unit = "", .has_latency = false, .extra = extra});
  text.erase(0, text.find('\n'));
  for (std::size_t at = 0; (at = text.find("\n  ", at)) != std::string::npos;) {
    const std::size_t gap = text.find("  ", text.find_first_not_of(' ', at + 1));
    text.replace(gap, text.find_first_not_of(' ', gap) - gap, " = ").erase(++at, 2);
  }
  return text.substr(1);
}

TEST(ResultText, AFigureHasWordsAUnitAndItsRangeInOneRow) {
  EXPECT_EQ(rows_of({{"first_ms", 28'400}, {"first_ms_least", 27'000}, {"first_ms_most", 31'250}}),
            "time until the first command = 28.4 s (27 s to 31.2 s)\n");
  EXPECT_EQ(rows_of({{"cost_percent", 93}, {"cost_percent_least", 50}}),
            "throughput lost = 93 % (lowest 50 %)\n");
}

TEST(ResultText, UnitsSuitTheValues) {
  EXPECT_EQ(rows_of({{"p99_us", 0.25}}), "p99 latency = 250 ns\n");
  EXPECT_EQ(rows_of({{"log_bytes_per_second", 1.5e9}}), "written to the logs = 1.50 GB/s\n");
  EXPECT_EQ(rows_of({{"backup_megabytes_per_second", 40}}), "speed of the backup = 40 MB/s\n");
  EXPECT_EQ(rows_of({{"cost_percent", -2.5}}), "throughput lost = -2.50 %\n");
}

TEST(ResultText, AFigureWithoutAnEntryIsWordedFromItsName) {
  EXPECT_EQ(rows_of({{"ratio_to_one_worker", 1.75}}), "relative to one worker = 1.75 times\n");
  EXPECT_EQ(rows_of({{"some_new_wait_ms", 3}, {"other_events", 12'345}}),
            "some new wait = 3 ms\nother events = 12,345\n");
}

TEST(ResultText, TargetsAreLeftOut) {
  const std::string text = result_text({.experiment = "updates",
                                        .label = "small",
                                        .per_second = 1'234'567.4,
                                        .targets = {{"at least 3 M", "an estimate", false}}});
  EXPECT_TRUE(text.starts_with("updates: small\n")) << text;
  EXPECT_NE(text.find("1,234,567 commands/s\n"), std::string::npos) << text;
  EXPECT_EQ(text.find("at least"), std::string::npos) << text;
}

}  // namespace
}  // namespace annulus::bench
