// The replicated side of named sessions.
#include "statemachine/sessions/session_names.h"

#include <gtest/gtest.h>

#include <string>

#include "statemachine/storage/engine_state.h"

namespace annulus::statemachine {
namespace {

class SessionNamesTest : public testing::Test {
 protected:
  /// The session, or the holder that the request should have named, is in `id_`.
  CommandStatus open(std::string_view name, std::uint64_t holder, std::uint64_t opener = 0) {
    return sessions_.open_named({consensus::NodeId{1}, 5, opener != 0 ? opener : ++openers_},
                                {{.ordered = 1, .window = 8}, holder}, name, consensus::Instance{1},
                                id_, Rules{});
  }
  Admission admit(std::uint64_t sequence, std::uint16_t unanswered = 0) {
    return sessions_.admit({.session = id_, .sequence = sequence, .acked_distance = unanswered},
                           consensus::Instance{2});
  }
  void restart() {
    const std::uint64_t hash = state_.hash(false);
    const std::vector<std::byte> saved = state_.save();
    state_.clear();
    ASSERT_TRUE(state_.load(saved).ok());
    EXPECT_EQ(state_.hash(false), hash);
  }

  EngineState state_{{}, {}};
  SessionDirectory& sessions_ = state_.sessions;
  std::uint64_t openers_ = 0;
  std::uint64_t id_ = 0;
};

TEST_F(SessionNamesTest, ALateCopyOfARequestShutsNobodyOut) {
  ASSERT_EQ(open("a", 0), CommandStatus::kOk);
  const std::uint64_t first = id_;
  EXPECT_EQ(open("a", 0, 1), CommandStatus::kOk);
  EXPECT_EQ(id_, first);
  ASSERT_EQ(open("a", first), CommandStatus::kOk);
  const std::uint64_t second = id_;
  EXPECT_EQ(sessions_.find(first), nullptr);
  EXPECT_EQ(open("a", 0, 1), CommandStatus::kTryAgain);
  EXPECT_EQ(id_, second);
  EXPECT_NE(sessions_.find(second), nullptr);
}

TEST_F(SessionNamesTest, AFloorAboveAMissingWriteStopsTheSession) {
  open("a", 0);
  ASSERT_EQ(admit(1), Admission::kExecute);
  EXPECT_EQ(admit(3), Admission::kNoSuchSession);
  restart();
  EXPECT_EQ(admit(2), Admission::kStale);
  const SessionRun late{id_, 2, 1, 1};
  EXPECT_FALSE(sessions_.accepts({&late, 1}));
  EXPECT_EQ(sessions_.last_executed(id_), 1U);
}

TEST_F(SessionNamesTest, TheNamesAreInTheHash) {
  open("a", 0);
  const std::uint64_t before = state_.hash(false);
  ASSERT_TRUE(sessions_.number_writes(id_, 40));
  EXPECT_NE(state_.hash(false), before);
}

TEST_F(SessionNamesTest, SpeculatedWritesDoNotCount) {
  open("a", 0);
  const SessionRun run{id_, 1, 3, 3};
  sessions_.speculate({&run, 1});
  EXPECT_EQ(sessions_.last_executed(id_), 0U);
  sessions_.admit({&run, 1}, {});
  EXPECT_EQ(sessions_.last_executed(id_), 3U);
}

TEST_F(SessionNamesTest, ANewFoundingEndsAllHoldersAndKeepsTheNumbers) {
  sessions_.follow_founding(7);
  open("a", 0);
  admit(1);
  ASSERT_TRUE(sessions_.number_writes(id_, 40));
  admit(2);
  restart();
  sessions_.follow_founding(7);
  EXPECT_EQ(admit(3), Admission::kExecute);
  sessions_.follow_founding(9);
  EXPECT_EQ(admit(4), Admission::kNoSuchSession);
  restart();
  EXPECT_EQ(open("a", id_), CommandStatus::kTryAgain);
  ASSERT_EQ(open("a", id_), CommandStatus::kOk);
  EXPECT_EQ(sessions_.last_executed(id_), 41U);
}

TEST_F(SessionNamesTest, NamesAreLimitedAndAClosedOneMakesRoom) {
  for (std::uint32_t i = 0; i < kSessionNamesMax; ++i) {
    ASSERT_EQ(open(std::to_string(i), 0), CommandStatus::kOk);
  }
  const std::uint64_t last = id_;
  admit(1);
  EXPECT_EQ(open("more", 0), CommandStatus::kNoSpace);
  ASSERT_TRUE(sessions_.close_name(last));
  EXPECT_FALSE(sessions_.close_name(last));
  restart();
  ASSERT_EQ(open("more", 0), CommandStatus::kOk);
  EXPECT_EQ(sessions_.last_executed(id_), 0U);
}

TEST_F(SessionNamesTest, ACopyWhoseSessionLacksItsNameIsRefused) {
  open("a", 0);
  sessions_.names().at(1).holder = id_ + 1;
  const std::vector<std::byte> saved = state_.save();
  state_.clear();
  EXPECT_FALSE(state_.load(saved).ok());
}

}  // namespace
}  // namespace annulus::statemachine
