// Exactly-once execution, rule by rule, and against an oracle.
#include "statemachine/sessions/session_directory.h"

#include <gtest/gtest.h>

#include <map>
#include <random>
#include <set>
#include <vector>

#include "statemachine/storage/engine_state.h"
#include "statemachine/storage/records.h"

namespace annulus::statemachine {
namespace {

using consensus::Instance;
using consensus::NodeId;

OpenSession session_request(std::uint32_t window, std::uint32_t reply_bytes, bool ordered = false) {
  return {.ordered = static_cast<std::uint8_t>(ordered),
          .reply_bytes = static_cast<std::uint16_t>(reply_bytes),
          .window = window};
}

/// Returns false if the copy is refused.
bool load_copy(const std::vector<std::byte>& saved, EngineState& copy) {
  copy.clear();
  return copy.load(saved).ok();
}

class SessionDirectoryTest : public ::testing::Test {
 protected:
  static constexpr SessionOptions kOptions{.sessions_max = 1'000, .segment_bytes = 1U << 16U};

  std::uint64_t open(std::uint32_t window = 8, bool ordered = false) {
    std::uint64_t id = 0;
    EXPECT_EQ(sessions_.open({NodeId{1}, 5, ++opened_}, session_request(window, 16, ordered),
                             Instance{++instance_}, id),
              CommandStatus::kOk);
    return id;
  }
  /// The write says that everything below `acked_below` was answered.
  Admission admit(std::uint64_t session, std::uint64_t sequence, std::uint64_t acked_below = 1) {
    const auto distance = static_cast<std::uint16_t>(sequence - acked_below);
    const Admission admission = sessions_.admit(
        CommandHeader{.session = session, .sequence = sequence, .acked_distance = distance},
        Instance{instance_ + 1});
    if (admission == Admission::kExecute) ++instance_;
    sessions_.end_batch();
    return admission;
  }
  bool accepts(const SessionRun& run) const { return sessions_.accepts({&run, 1}); }

  EngineState state_{kOptions, {}};
  SessionDirectory& sessions_ = state_.sessions;
  std::uint64_t opened_ = 0;
  std::uint64_t instance_ = 0;
};

TEST_F(SessionDirectoryTest, T9IndependentCommandsMayArriveOutOfOrder) {
  const auto s = open();
  EXPECT_EQ(admit(s, 5), Admission::kExecute);
  EXPECT_EQ(admit(s, 2), Admission::kExecute) << "a maximum for each client would refuse it";
  EXPECT_EQ(admit(s, 5), Admission::kRepeat);
  EXPECT_EQ(admit(s, 3), Admission::kExecute);
}

TEST_F(SessionDirectoryTest, T9CommandsOfAnOrderedSessionWaitForEarlierOnes) {
  const auto s = open(8, true);
  EXPECT_TRUE(sessions_.has_reached(s, 1));
  EXPECT_FALSE(sessions_.has_reached(s, 2));
  EXPECT_EQ(admit(s, 2), Admission::kTooEarly);
  EXPECT_EQ(admit(s, 1), Admission::kExecute);
  EXPECT_EQ(admit(s, 3), Admission::kTooEarly);
  EXPECT_EQ(admit(s, 2), Admission::kExecute);
  EXPECT_TRUE(sessions_.has_reached(s, 3));
  EXPECT_EQ(admit(s, 1), Admission::kRepeat);
  // The client has given the third up.
  EXPECT_EQ(admit(s, 5, 4), Admission::kTooEarly);
  EXPECT_EQ(admit(s, 4), Admission::kExecute);
  EXPECT_EQ(admit(s, 3), Admission::kStale);
}

TEST_F(SessionDirectoryTest, T9FloorRisesOnlyByWhatCommandsCarry) {
  const auto s = open(8);
  for (std::uint64_t k = 1; k <= 8; ++k) EXPECT_EQ(admit(s, k), Admission::kExecute);
  EXPECT_EQ(admit(s, 9), Admission::kBeyondWindow);
  EXPECT_EQ(admit(s, 1), Admission::kRepeat) << "eight executed commands raise no floor";
  EXPECT_EQ(admit(s, 9, 4), Admission::kExecute);
  EXPECT_EQ(admit(s, 3), Admission::kStale);
  EXPECT_EQ(admit(s, 4), Admission::kRepeat);
}

TEST_F(SessionDirectoryTest, BelowTheFloorIsRefusedEvenIfNeverExecuted) {
  const auto s = open();
  EXPECT_EQ(admit(s, 0, 0), Admission::kStale);
  EXPECT_EQ(admit(s, 4, 4), Admission::kExecute);
  EXPECT_EQ(admit(s, 2), Admission::kStale);
}

TEST_F(SessionDirectoryTest, FloorIsRaisedByRepeatedCommandsToo) {
  const auto s = open();
  admit(s, 3);
  EXPECT_EQ(admit(s, 3, 3), Admission::kRepeat);
  EXPECT_EQ(admit(s, 2), Admission::kStale);
}

TEST_F(SessionDirectoryTest, DistantSequencesAreNotConfused) {
  const auto s = open(8);
  EXPECT_EQ(admit(s, 1), Admission::kExecute);
  const std::uint64_t far = (std::uint64_t{1} << 32) + 1;
  EXPECT_EQ(admit(s, far, far), Admission::kExecute);
  EXPECT_EQ(admit(s, far, far), Admission::kRepeat);
}

TEST_F(SessionDirectoryTest, RunIsAcceptedOnlyIfAllOfItIsNewAndInOrder) {
  const auto s = open(8, true);
  admit(s, 1);
  EXPECT_TRUE(accepts({s, 2, 7, 8}));
  EXPECT_FALSE(accepts({s, 1, 2, 2})) << "a duplicate";
  EXPECT_FALSE(accepts({s, 3, 1, 1})) << "a gap";
  EXPECT_FALSE(accepts({s, 2, 8, 9})) << "beyond the window";
  EXPECT_FALSE(accepts({s, 2, 1, 3})) << "a floor below 1";
  EXPECT_FALSE(accepts({s + 1, 1, 1, 1}));
  EXPECT_FALSE(accepts({open(8, false), 1, 1, 1}));
  EXPECT_TRUE(accepts({s, 2, 0, 0}));
  EXPECT_FALSE(accepts({s, 3, 0, 0})) << "a read that has overtaken a write";
}

TEST_F(SessionDirectoryTest, RunLeavesTheSameRecordAsItsWritesOneByOne) {
  const auto s = open(8, true);
  EngineState other(kOptions, {});
  ASSERT_TRUE(load_copy(state_.save(), other));
  for (std::uint64_t k = 1; k <= 5; ++k) admit(s, k, (k + 1) / 2);
  const SessionRun run{s, 1, 5, 3};
  other.sessions.admit({&run, 1}, Instance{instance_});
  EXPECT_EQ(other.hash(true), state_.hash(true));
}

TEST_F(SessionDirectoryTest, SpeculatedRunsCountUntilTheyAreAdmittedOrCancelled) {
  const auto s = open(8, true);
  const std::vector<SessionRun> first{{s, 1, 2, 2}};
  const std::vector<SessionRun> second{{s, 3, 1, 1}};
  sessions_.speculate(first);
  EXPECT_FALSE(sessions_.was_executed(s, 1));
  ASSERT_TRUE(sessions_.accepts(second));
  sessions_.speculate(second);
  sessions_.admit(first, Instance{9});
  EXPECT_TRUE(accepts({s, 4, 1, 1}));
  sessions_.cancel_speculation(second);
  EXPECT_FALSE(accepts({s, 4, 1, 1}));
  EXPECT_TRUE(sessions_.accepts(second));
}

TEST_F(SessionDirectoryTest, SessionIdsAreNeverReused) {
  const auto a = open();
  EXPECT_TRUE(sessions_.close(a));
  const auto b = open();
  EXPECT_NE(a, b);
  EXPECT_EQ(admit(a, 1), Admission::kNoSuchSession);
  EXPECT_EQ(admit(b, 1), Admission::kExecute);
  EXPECT_FALSE(sessions_.close(a));
}

TEST_F(SessionDirectoryTest, RepeatedOpenFindsTheSessionItOpened) {
  const std::uint64_t first = open();
  std::uint64_t again = 0;
  const OpenSession request = session_request(8, 16);
  EXPECT_EQ(sessions_.open({NodeId{1}, 5, opened_}, request, Instance{2}, again),
            CommandStatus::kOk);
  EXPECT_EQ(first, again);
  EXPECT_EQ(sessions_.count(), 1u);
  EXPECT_EQ(sessions_.open({NodeId{1}, 6, opened_}, request, Instance{3}, again),
            CommandStatus::kOk);
  EXPECT_NE(first, again);
}

TEST_F(SessionDirectoryTest, TheFirstSessionOfAnotherFoundingIsUnknown) {
  SessionDirectory earlier(kOptions);
  const SessionOpener old_client{NodeId{1}, 5, 1};
  const SessionOpener new_client{NodeId{1}, 6, 1};
  const OpenSession request = session_request(8, 16);
  std::uint64_t old_id = 0;
  std::uint64_t new_id = 0;
  earlier.open(old_client, request, Instance{1}, old_id, Rules{});
  sessions_.open(new_client, request, Instance{1}, new_id, Rules{});
  EXPECT_EQ(admit(old_id, 1), Admission::kNoSuchSession);
  EXPECT_EQ(admit(new_id, 1), Admission::kExecute);
}

TEST_F(SessionDirectoryTest, AnIdOfEveryLevelTellsItsOrdinal) {
  const SessionOpener opener{NodeId{1}, 5, 1};
  EXPECT_EQ(make_session_id(3, 2, opener, {consensus::kOldestLevel}), 3U << kSessionSlotBits | 2U);
  for (const std::uint16_t level :
       {consensus::kOldestLevel, first_level_with(&Rules::has_unique_sessions)}) {
    const std::uint64_t id = make_session_id(1'000'000, 7, opener, {level});
    EXPECT_EQ(session_ordinal(id, opener), 1'000'000U);
    EXPECT_EQ(session_slot(id), 7U);
  }
}

TEST_F(SessionDirectoryTest, ImpossibleWindowsAreRefused) {
  std::uint64_t id = 0;
  for (const std::uint32_t window : {0U, 3U, 8'192U, 0x8000'0000U}) {
    EXPECT_EQ(sessions_.open({}, session_request(window, 8), Instance{1}, id),
              CommandStatus::kRefused);
  }
  EXPECT_EQ(sessions_.open({}, session_request(4'096, 60'000), Instance{1}, id),
            CommandStatus::kRefused);
  EXPECT_EQ(sessions_.count(), 0u);
}

TEST_F(SessionDirectoryTest, FullDirectorySaysSo) {
  for (int i = 0; i < 1'000; ++i) open();
  std::uint64_t id = 0;
  EXPECT_EQ(sessions_.open({}, session_request(8, 8), Instance{1}, id),
            CommandStatus::kSessionsFull);
}

TEST_F(SessionDirectoryTest, ExpiryTakesEffectOnlyIfNothingHappenedSince) {
  const auto s = open();
  const Instance seen{instance_};
  admit(s, 1);
  EXPECT_FALSE(sessions_.expire(s, seen));
  EXPECT_TRUE(sessions_.keep_alive({.session = s}, Instance{50}));
  EXPECT_FALSE(sessions_.expire(s, Instance{instance_}));
  EXPECT_TRUE(sessions_.expire(s, Instance{50}));
  EXPECT_EQ(admit(s, 2), Admission::kNoSuchSession);
}

TEST_F(SessionDirectoryTest, CopyKnowsWhatWasExecutedAndGivesTheSameIds) {
  std::vector<std::uint64_t> ids;
  for (int i = 0; i < 200; ++i) ids.push_back(open(4U << i % 5, i % 2 == 0));
  for (const auto s : ids) admit(s, 1), admit(s, 3);
  for (std::size_t i = 0; i < ids.size(); i += 3) sessions_.close(ids[i]);
  EngineState copy(kOptions, {});
  ASSERT_TRUE(load_copy(state_.save(), copy));
  EXPECT_EQ(copy.hash(true), state_.hash(true));
  for (const auto s : ids) {
    for (std::uint64_t k = 1; k <= 3; ++k) {
      EXPECT_EQ(copy.sessions.was_executed(s, k), sessions_.was_executed(s, k));
    }
  }
  std::uint64_t id = 0;
  copy.sessions.open({}, session_request(8, 8), Instance{900}, id);
  EXPECT_EQ(id, open());
}

TEST_F(SessionDirectoryTest, CopyWithAnImpossibleRecordOrWithoutItsEndIsRefused) {
  open();
  EngineState copy(kOptions, {});
  std::vector<std::byte> saved = state_.save();
  auto& record = *reinterpret_cast<SessionRecord*>(&saved[saved.size() - sizeof(SessionRecord)]);
  record.window = 16;  // more than it has reserved
  EXPECT_FALSE(load_copy(saved, copy));
  record.window = 8;
  EXPECT_TRUE(load_copy(saved, copy));
  saved.pop_back();
  EXPECT_FALSE(load_copy(saved, copy));
}

TEST_F(SessionDirectoryTest, CopyMayHavePiecesWithoutTheHeadOfARecord) {
  const std::uint64_t session = open();
  const std::size_t pieces_at = state_.save().size();
  const std::vector<std::byte> piece(kPieceBytesLeast);
  ASSERT_EQ(sessions_.add_piece({.session = session, .sequence = 1},
                                {.total = 2 * kPieceBytesLeast, .piece_bytes = kPieceBytesLeast},
                                piece, {}),
            CommandStatus::kOk);
  std::vector<std::byte> saved = state_.save();
  const auto head = saved.begin() + static_cast<std::ptrdiff_t>(pieces_at);
  saved.erase(head, head + sizeof(RecordHead));
  EngineState copy(kOptions, {});
  ASSERT_TRUE(load_copy(saved, copy));
  EXPECT_EQ(copy.hash(true), state_.hash(true));
}

// Commands come in any order and repeatedly, in sessions that open, close and expire.
TEST_F(SessionDirectoryTest, AgreesWithAnOracle) {
  struct Expected {
    std::uint32_t window = 0;
    std::uint64_t last_activity = 0;
    std::uint64_t floor = 1;
    std::set<std::uint64_t> executed = {};
  };
  std::mt19937_64 random(1);
  std::map<std::uint64_t, Expected> oracle;
  for (int step = 0; step < 100'000; ++step) {
    const auto what = random() % 100;
    if (oracle.empty() || what < 2) {
      const std::uint32_t window = 1U << random() % 9;
      const auto id = open(window);
      ASSERT_TRUE(oracle.emplace(id, Expected{window, instance_}).second);
      continue;
    }
    const auto at =
        std::next(oracle.begin(), static_cast<std::ptrdiff_t>(random() % oracle.size()));
    auto& [id, its] = *at;
    if (what < 5) {
      const bool is_current = what != 2;
      const Instance seen{its.last_activity - (is_current ? 0 : 1)};
      ASSERT_EQ(what == 4 ? sessions_.close(id) : sessions_.expire(id, seen), is_current);
      if (is_current) oracle.erase(at);
      continue;
    }
    const std::uint64_t sequence = its.floor + random() % (its.window + 3) - 1;
    const std::uint64_t acked = std::min(sequence, 1 + random() % (its.floor + its.window / 2));
    its.floor = std::max(its.floor, acked);
    Admission expected = Admission::kExecute;
    if (sequence < its.floor) {
      expected = Admission::kStale;
    } else if (sequence >= its.floor + its.window) {
      expected = Admission::kBeyondWindow;
    } else if (!its.executed.insert(sequence).second) {
      expected = Admission::kRepeat;
    }
    ASSERT_EQ(admit(id, sequence, acked), expected) << "step " << step;
    if (expected == Admission::kExecute) its.last_activity = instance_;
  }
  EXPECT_EQ(sessions_.count(), oracle.size());
}

TEST(SessionDirectory, HoldsAHundredThousandSessions) {
  SessionDirectory sessions({});
  std::uint64_t id = 0;
  for (std::uint64_t i = 1; i <= 100'000; ++i) {
    ASSERT_EQ(sessions.open({NodeId{1}, 1, i}, session_request(16, 8), Instance{i}, id),
              CommandStatus::kOk);
  }
  EXPECT_EQ(sessions.count(), 100'000u);
  EXPECT_NE(sessions.opened_by({NodeId{1}, 1, 31'415}), 0u);
}

/// Opens and closes sessions and begins long commands in too little memory. Returns one number for
/// all ids and refusals. With `copies`, the directory is often replaced by a copy of itself.
std::uint64_t digest_of_crowded_sessions(bool partial, bool copies) {
  EngineState state(
      {.sessions_max = 400, .segment_bytes = 1U << 12U, .segments_max = 160, .partial = partial},
      {});
  SessionDirectory& sessions = state.sessions;
  std::mt19937_64 random(1);
  std::vector<std::uint64_t> ids;
  std::uint64_t digest = 0;
  for (std::uint64_t step = 1; step <= 50'000; ++step) {
    const std::uint64_t what = random() % 20;
    const std::uint64_t choice = random();
    std::uint64_t id = 0;
    CommandStatus status{};
    if (ids.empty() || what < (step / 2'500 % 2 == 0 ? 12U : 7U)) {
      const OpenSession request = session_request(4U << choice % 5, choice / 5 % 2 * 12 + 4);
      status = sessions.open({NodeId{1}, 5, step}, request, Instance{step}, id);
      if (status == CommandStatus::kOk) ids.push_back(id);
    } else if (what < 19) {
      std::swap(ids[choice % ids.size()], ids.back());
      sessions.close(ids.back());
      ids.pop_back();
    } else {
      const PieceHead head{.total = 10'000, .piece_bytes = 512};
      status = sessions.add_piece({.session = ids[choice % ids.size()], .sequence = step}, head,
                                  std::vector<std::byte>(512), Instance{step});
    }
    sessions.end_batch();
    digest = (digest * 31 + id) * 31 + static_cast<std::uint64_t>(status);
    if (copies && step % 500 == 0) {
      EXPECT_TRUE(load_copy(state.save(), state));
    }
  }
  return digest;
}

// Logs of earlier releases are replayed under this rule. The numbers are those of their table.
TEST(SessionMemory, GivesTheIdsAndRefusalsOfEarlierReleasesAlsoAfterACopy) {
  for (const bool copies : {false, true}) {
    EXPECT_EQ(digest_of_crowded_sessions(false, copies), 5991898403012466376U);
    EXPECT_EQ(digest_of_crowded_sessions(true, copies), 17117578359564525545U);
  }
}

}  // namespace
}  // namespace annulus::statemachine
