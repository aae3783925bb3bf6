#include "tools/cli/replay/moment.h"

#include <gtest/gtest.h>

namespace annulus::tools {
namespace {

TEST(Moment, TimesAreReadInTheirZones) {
  for (const char* text : {"2030-01-01T12:00:00.25Z", "2030-01-01 13:30:00.250+01:30",
                           "2030-01-01T07:00:00.250000999-0500"}) {
    const Result<Moment> moment = Moment::at_time(text);
    ASSERT_TRUE(moment.ok()) << text;
    EXPECT_EQ(moment->time_us, 1'893'499'200'250'000) << text;
  }
}

TEST(Moment, AmbiguousAndImpossibleTimesAreRefused) {
  for (const char* text : {"", "12:00:00Z", "2030-01-01T12:00:00", "2030-02-30T12:00:00Z",
                           "2030-01-01T25:00:00Z", "2030-01-01T12:00:00Z pm"}) {
    EXPECT_FALSE(Moment::at_time(text).ok()) << text;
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
