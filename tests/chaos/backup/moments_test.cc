#include "tests/chaos/backup/moments.h"

#include <gtest/gtest.h>

namespace annulus::chaos {
namespace {

/// Write N is sent in second 10 * N, except that write 4 closely follows write 3. Write 5 is
/// refused. The arguments are the restored writers of the three keys.
std::string judge_moment(Nanos moment_ms, std::vector<TransactionId> list,
                         std::vector<TransactionId> overwritten,
                         std::vector<TransactionId> entity) {
  constexpr Key kListKey{KeyType::kList};
  constexpr Key kRegisterKey{KeyType::kRegister};
  constexpr Key kEntityKey{KeyType::kEntity};
  History history;
  const auto add = [&](Nanos sent_ms, std::vector<Access> accesses) -> Transaction& {
    Transaction& added = record({.accesses = std::move(accesses)}, history);
    added.sent = sent_ms * kMillisecond;
    added.ended = added.sent + kMillisecond;
    added.outcome = Outcome::kAnswered;
    return added;
  };
  add(10'000, {{kListKey, true}, {kRegisterKey, true}});
  add(20'000, {{kListKey, true}}).outcome = Outcome::kUnknown;
  add(30'000, {{kRegisterKey, true}});
  add(30'010, {{kEntityKey, true}});
  add(50'000, {{kRegisterKey, true}}).outcome = Outcome::kNotExecuted;
  add(60'000, {{kListKey, false, {1, 2}}, {kRegisterKey, false, {3}}, {kEntityKey, false, {4}}});
  const Status status = check_moment(history, moment_ms * kMillisecond,
                                     {{kListKey, false, std::move(list)},
                                      {kRegisterKey, false, std::move(overwritten)},
                                      {kEntityKey, false, std::move(entity)}});
  return status ? "" : status.error().message.substr(0, status.error().message.find(':'));
}

TEST(ChaosMoments, AMomentHasTheWritesBeforeItAndNoLaterOnes) {
  EXPECT_EQ(judge_moment(5'000, {}, {}, {}), "");
  EXPECT_EQ(judge_moment(55'000, {1, 2}, {3}, {4}), "");
  EXPECT_EQ(judge_moment(12'000, {}, {}, {}), "moment-too-old");
  EXPECT_EQ(judge_moment(35'000, {1, 2}, {1}, {4}), "moment-too-old");
  EXPECT_EQ(judge_moment(35'000, {1, 2}, {3}, {}), "moment-too-old");
  EXPECT_EQ(judge_moment(9'800, {1}, {1}, {}), "moment-too-new");
}

TEST(ChaosMoments, RecentAndUnacknowledgedWritesMayBeMissing) {
  EXPECT_EQ(judge_moment(10'500, {}, {}, {}), "");
  EXPECT_EQ(judge_moment(35'000, {1}, {3}, {4}), "");
}

TEST(ChaosMoments, AllKeysAreOfOnePointOfTheHistory) {
  EXPECT_EQ(judge_moment(10'500, {1}, {}, {}), "moment-torn");
  EXPECT_EQ(judge_moment(30'500, {1, 2}, {1}, {4}), "moment-torn");
  EXPECT_EQ(judge_moment(25'000, {2, 1}, {1}, {}), "moment-forked");
  EXPECT_EQ(judge_moment(55'000, {1, 2}, {3}, {4, 4}), "moment-forked");
  EXPECT_EQ(judge_moment(55'000, {1, 2}, {5}, {4}), "moment-forked");
}

TEST(ChaosMoments, OnlyAStandstillOfAllClientsIsUnwitnessed) {
  History history;
  for (Nanos sent = 0; sent < 10 * kSecond; sent += kSecond / 10) {
    const bool waits = sent == kSecond || (sent > 5 * kSecond && sent < 7 * kSecond);
    history.push_back({.accesses = {{.is_write = true}},
                       .sent = sent,
                       .ended = waits ? 7 * kSecond : sent + 1,
                       .outcome = Outcome::kAnswered});
  }
  BackupPeriods periods{.recorded = {0, 10 * kSecond}};
  periods.add_standstills(history);
  for (const Nanos at : {2, 4, 6, 8}) EXPECT_EQ(periods.is_witnessed(at * kSecond), at != 6);
}

TEST(ChaosMoments, OnlyAnUnwitnessedTimeMayBeRefused) {
  const BackupPeriods periods{.recorded = {0, 100}, .unwitnessed = {{0, 90}}};
  EXPECT_TRUE(periods.check_refusal(50, "that time cannot be placed").ok());
  EXPECT_FALSE(periods.check_refusal(95, "that time cannot be placed").ok());
  EXPECT_FALSE(periods.check_refusal(50, "the file is damaged").ok());
  bench::Random random(1);
  for (int i = 0; i < 20; ++i) EXPECT_GE(periods.draw_moments(random).front(), 90);
}

}  // namespace
}  // namespace annulus::chaos
