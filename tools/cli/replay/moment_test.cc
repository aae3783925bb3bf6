#include "tools/cli/replay/moment.h"

#include <gtest/gtest.h>

namespace annulus::tools {
namespace {

TEST(Moment, TimesAreReadInTheirZones) {
  for (const char* text :
       {"2030-01-01T12:00:00.25Z", "2030-01-01 13:30:00.250+01:30",
        "2030-01-01T07:00:00.250000999-0500", "2030-01-01t12:00:00,25z", "20300101T120000.25Z",
        "2030-01-01 13:00:00.25 +0100 CET", "@1893499200.25", "1893499200250"}) {
    const Result<std::int64_t> time_us = parse_time_us(text);
    ASSERT_TRUE(time_us.ok()) << text;
    EXPECT_EQ(*time_us, 1'893'499'200'250'000) << text;
  }
}

TEST(Moment, TimesAreReadAsOtherProgramsPrintThem) {
  for (const char* text :
       {"Tue Jan  1 12:00:00 UTC 2030", "Tue Jan  1 01:00:00 PM CET 2030",
        "Tue 01 Jan 2030 12:00:00 AM -12", "Tue, 01 Jan 2030 12:00:00 GMT",
        "Tue Jan 1 14:00:00 2030 +0200", "Tue 2030-01-01 12:00:00 UTC",
        "01/Jan/2030:12:00:00 +0000", "Tue Jan 01 2030 13:00:00 GMT+0100 (Central European Time)",
        "January 1, 2030, 12:00 UTC", " 2030-01-01T12:00Z\n", "1893499200"}) {
    const Result<std::int64_t> time_us = parse_time_us(text);
    ASSERT_TRUE(time_us.ok()) << text;
    EXPECT_EQ(*time_us, 1'893'499'200'000'000) << text;
  }
}

TEST(Moment, AmbiguousAndImpossibleTimesAreRefused) {
  for (const char* text :
       {"", "12:00:00Z", "2030-01-01T12:00:00", "2030-02-30T12:00:00Z", "2030-01-01T25:00:00Z",
        "2030-01-01T12:00:00Z pm", "2030-01-01 12:00 CST", "2030-01-01 12:00 UTC+02",
        "01/02/2030 12:00Z", "01-02-03 12:00Z", "Mon Jan 1 12:00 UTC 2030",
        "2030-01-01 01:00 +0100 PM", "2030010112"}) {
    EXPECT_FALSE(parse_time_us(text).ok()) << text;
  }
}

TEST(Moment, APositionHasAnInstanceAndACommand) {
  const Result<Moment> moment = Moment::before_command("1234.50");
  ASSERT_TRUE(moment.ok());
  EXPECT_EQ(*moment, (Moment{.instance = consensus::Instance{1'234}, .command = 50}));
  for (const char* text :
       {"", "12", "12.", ".5", "-1.0", "1,5", "1.5x", "1.4294967296", "18446744073709551615.0"}) {
    EXPECT_FALSE(Moment::before_command(text).ok()) << text;
  }
}

}  // namespace
}  // namespace annulus::tools
