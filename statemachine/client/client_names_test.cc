// Named sessions, with the real cluster.
#include "tests/support/client_fixture.h"

namespace annulus::statemachine {
namespace {

class NamedSessionTest : public ClientTest {
 protected:
  explicit NamedSessionTest(std::uint16_t level = consensus::kNewestLevel)
      : ClientTest({.sessions_max = 64, .segment_bytes = 1U << 20U, .segments_max = 64}, level) {}

  void SetUp() override {
    options_.keepalive = 1'000 * kSecond;
    start();
  }
  /// Makes the session the one that the fixture uses, and returns its number or its error.
  std::string await(const Result<SessionHandle>& opened) {
    if (!opened) return opened.error().message;
    session_ = *opened;
    EXPECT_TRUE(run_until([&] { return state() != SessionState::kOpening; }));
    const Result<std::uint64_t> last = client_->last_executed(session_);
    return last ? std::to_string(*last) : last.error().message;
  }
  std::string open(std::string_view name = "gateway", std::uint32_t window = 16) {
    return await(client_->open_named_session(name, window));
  }
  std::string reopen() { return await(client_->reopen_named_session(session_, now_)); }
  SessionState state() const { return client_->session_state(session_); }

  /// Appends the number to the key "log".
  SubmitOutcome try_write(std::uint64_t number, Nanos deadline = 0) {
    const std::string text = std::to_string(number) + " ";
    ended_.erase(number);
    return try_submit({.op = kv::KvOp::kAppend, .key = bytes("log"), .value = bytes(text)}, number,
                      deadline);
  }
  void write(std::initializer_list<std::uint64_t> numbers, Nanos deadline = 0) {
    for (const std::uint64_t number : numbers) {
      SubmitOutcome outcome{};
      run_until([&] {
        outcome = try_write(number, deadline);
        return outcome != SubmitOutcome::kWindowFull && outcome != SubmitOutcome::kBusy;
      });
      ASSERT_EQ(outcome, SubmitOutcome::kAccepted);
    }
  }
  void let_sessions_expire() {
    for (int i = 0; i < 900; ++i) {
      now_ += 100 * kMillisecond;
      for (int k = 0; k < 8; ++k) turn();
    }
  }
  std::string log() {
    tag_ += 1'000'000;
    return end_of(read("log")).reply;
  }
};
INSTANTIATE_TEST_SUITE_P(Modes, NamedSessionTest, testing::Bool());

TEST_P(NamedSessionTest, OpeningANameShutsTheEarlierHolderOut) {
  EXPECT_EQ(open(), "0");
  write({1, 2, 3});
  ASSERT_TRUE(all_ended());
  const SessionHandle earlier = session_;
  EXPECT_EQ(open("other"), "0");
  EXPECT_EQ(open(), "3");
  const SessionHandle later = std::exchange(session_, earlier);
  write({4});
  EXPECT_EQ(end_of(4).status, CommandStatus::kNoSuchSession);
  EXPECT_TRUE(reopen().contains("another client has opened"));
  EXPECT_EQ(state(), SessionState::kRefused);
  session_ = later;
  write({4});
  EXPECT_EQ(log(), "1 2 3 4 ");
  expect_replicas_equal();
}

TEST_P(NamedSessionTest, AWriteWithoutMemoryExpiresTheSessionAndIsSentAgain) {
  constexpr std::uint64_t kLong = 10'000'000'000'000'000'000U;  // Its digits make the log grow.
  const SessionHandle ordinary = session_;
  const auto set_limit = [&](std::uint64_t limit) {
    const LimitCommand request{.action = LimitAction::kRequest, .service = kKv, .bytes = limit};
    std::span<std::byte> body;
    tag_ += 1'000;
    ASSERT_EQ(client_->submit(ordinary, kSystemService, 0, sizeof request, tag_, now_, body),
              SubmitOutcome::kAccepted);
    std::memcpy(body.data(), &request, sizeof request);
    ASSERT_EQ(end_of(tag_).status, CommandStatus::kOk);
  };
  ASSERT_EQ(end_of(put("ballast", std::string(2'000, 'x'))).status, CommandStatus::kOk);
  ended_.clear();
  open();
  write({1});
  ASSERT_TRUE(all_ended());
  set_limit(1'000);
  write({kLong, kLong + 1});
  ASSERT_TRUE(all_ended());
  EXPECT_EQ(ended_[kLong].status, CommandStatus::kNoSpace);
  EXPECT_EQ(ended_[kLong + 1].status, CommandStatus::kNoSuchSession);
  EXPECT_EQ(state(), SessionState::kExpired);
  set_limit(0);
  EXPECT_EQ(reopen(), "1");
  write({kLong});
  EXPECT_EQ(log(), "1 10000000000000000000 ");
  expect_replicas_equal();
}

// A gateway would send it again under its number, and the reopening would skip it.
TEST_P(NamedSessionTest, AWriteThatCountsDoesNotEndWithNoSpace) {
  open();
  std::span<std::byte> body;
  ASSERT_EQ(client_->submit(session_, kJournal, 0, 1, 1, now_, body), SubmitOutcome::kAccepted);
  body[0] = std::byte{'!'};
  EXPECT_EQ(end_of(1).status, CommandStatus::kRefused);
  EXPECT_EQ(state(), SessionState::kReady);
  write({2});
  EXPECT_EQ(log(), "2 ");
  EXPECT_EQ(open(), "2");
}

TEST_P(NamedSessionTest, NumbersMustRiseAndMayHaveGaps) {
  EXPECT_EQ(open("gateway", 1), "0");
  write({7, 8, 20});
  EXPECT_EQ(try_write(20), SubmitOutcome::kNumberUsed);
  ASSERT_TRUE(all_ended());
  EXPECT_EQ(open("gateway", 1), "20");
  EXPECT_EQ(try_write(9), SubmitOutcome::kNumberUsed);
  // The window has room only for the announcement of this number.
  EXPECT_EQ(try_write(30), SubmitOutcome::kWindowFull);
  run_until([] { return false; }, 5 * kMillisecond);
  EXPECT_EQ(open(), "20");
  write({21, UINT64_MAX - 1});
  EXPECT_EQ(log(), "7 8 20 21 " + std::to_string(UINT64_MAX - 1) + " ");
  EXPECT_EQ(open(), std::to_string(UINT64_MAX - 1));
}

TEST_P(NamedSessionTest, TheHighestNumberIsKeptForClosingTheName) {
  open();
  write({UINT64_MAX - 1});
  ASSERT_EQ(try_write(UINT64_MAX), SubmitOutcome::kNumberUsed);
  ASSERT_EQ(client_->close_name(session_, now_), SubmitOutcome::kAccepted);
  EXPECT_EQ(end_of(UINT64_MAX).status, CommandStatus::kOk);
  EXPECT_EQ(open(), "0");
}

TEST_P(NamedSessionTest, AReadBehindTheLastWriteTakesNoNumber) {
  open();
  write({1});
  EXPECT_EQ(log(), "1 ");
  EXPECT_EQ(open(), "1");
}

TEST_P(NamedSessionTest, AHeldReadThatTimesOutLeavesTheSessionReady) {
  open();
  tag_ = 100;
  lossy_->set({.loss = 1});
  read("log");  // The other commands are held behind it.
  write({1});
  const std::uint64_t held = submit({.op = kv::KvOp::kRead, .key = bytes("log")}, kMillisecond);
  EXPECT_EQ(end_of(held).status, CommandStatus::kOutcomeUnknown);
  EXPECT_EQ(state(), SessionState::kReady);
  lossy_->set({});
  EXPECT_EQ(end_of(1).status, CommandStatus::kOk);
}

TEST_P(NamedSessionTest, AReopeningThatFindsTheTableFullCanBeRepeated) {
  options_.sessions_max = 128;
  start();
  open();
  write({1});
  ASSERT_TRUE(all_ended());
  let_sessions_expire();
  write({2});
  ASSERT_EQ(end_of(2).status, CommandStatus::kNoSuchSession);
  SessionHandle other{};
  for (int i = 0; i < 64; ++i) other = *client_->open_session(1);
  ASSERT_TRUE(run_until([&] { return client_->session_ready(other); }));
  EXPECT_TRUE(reopen().contains("session table is full"));
  client_->close_session(other, now_);
  ASSERT_TRUE(run_until([&] { return replicas_[0]->sessions().count() < 64; }));
  EXPECT_EQ(reopen(), "1");
}

TEST_P(NamedSessionTest, ReadsBetweenWritesTakeNoNumber) {
  open();
  tag_ = 100;
  write({1});
  const std::uint64_t between = read("log");
  write({2});
  EXPECT_EQ(end_of(between).reply, "1 ");
  std::span<std::byte> body;
  EXPECT_EQ(client_->submit(session_, kKv, kReadOnly, 100'000, 3, now_, body),
            SubmitOutcome::kTooLarge);
  ASSERT_TRUE(all_ended());
  EXPECT_EQ(open(), "2");
}

TEST_P(NamedSessionTest, NoWriteIsExecutedBehindOneThatWasLost) {
  options_.batch_commands = 1;
  start();
  open();
  write({1});
  ASSERT_TRUE(all_ended());
  lossy_->set({.loss = 1});
  write({2}, kMillisecond);
  write({3, 4});
  EXPECT_EQ(end_of(2).status, CommandStatus::kOutcomeUnknown);
  EXPECT_EQ(state(), SessionState::kExpired);
  lossy_->set({});
  ASSERT_TRUE(all_ended());
  EXPECT_NE(ended_[3].status, CommandStatus::kOk);
  EXPECT_EQ(reopen(), "1");
  write({2, 3, 4});
  EXPECT_EQ(log(), "1 2 3 4 ");
  expect_replicas_equal();
}

TEST_P(NamedSessionTest, NoWriteIsSentBehindOneThatTheClientHasGivenUp) {
  open();
  tag_ = 100;
  lossy_->set({.loss = 1});
  read("log");  // The writes are held behind it.
  write({1}, kMillisecond);
  write({2});
  client_->close_session(session_, now_);
  EXPECT_EQ(end_of(1).status, CommandStatus::kOutcomeUnknown);
  lossy_->set({});
  EXPECT_EQ(end_of(2).status, CommandStatus::kNotSent);
  EXPECT_EQ(open(), "0");
  EXPECT_EQ(log(), "");
}

TEST_P(NamedSessionTest, AWriteWhoseReplyWasNeverSeenCounts) {
  open();
  write({1}, 10 * kMillisecond);
  turn();
  lossy_->set({.loss = 1});
  EXPECT_EQ(end_of(1).status, CommandStatus::kOutcomeUnknown);
  lossy_->set({});
  EXPECT_EQ(reopen(), "1");
  EXPECT_EQ(log(), "1 ");
}

TEST_P(NamedSessionTest, TheNameOutlivesItsSessionsUntilItIsClosed) {
  open();
  write({1, 2});
  ASSERT_TRUE(all_ended());
  let_sessions_expire();
  ASSERT_EQ(replicas_[0]->sessions().count(), 0U);
  write({3});
  EXPECT_EQ(end_of(3).status, CommandStatus::kNoSuchSession);
  EXPECT_EQ(reopen(), "2");
  client_->close_session(session_, now_);
  EXPECT_EQ(open(), "2");
  ended_.clear();
  ASSERT_EQ(client_->close_name(session_, now_), SubmitOutcome::kAccepted);
  EXPECT_EQ(try_write(4), SubmitOutcome::kNumberUsed);
  EXPECT_EQ(end_of(3).status, CommandStatus::kOk);
  EXPECT_EQ(open(), "0");
  expect_replicas_equal();
}

TEST_P(NamedSessionTest, MistakesAreExplained) {
  EXPECT_TRUE(client_->last_executed(session_).error().message.contains("has no name"));
  EXPECT_EQ(client_->close_name(session_, now_), SubmitOutcome::kSessionNotReady);
  EXPECT_TRUE(reopen().contains("only a named session that has expired"));
  EXPECT_TRUE(open("").contains("choose one of 1 to 127"));
  EXPECT_TRUE(open(std::string(128, 'n')).contains("choose one of 1 to 127"));
  EXPECT_EQ(open(std::string(127, '\0')), "0");
  EXPECT_TRUE(await(client_->open_named_session("n", 1'024, 60'000)).contains("too much memory"));
}

}  // namespace
}  // namespace annulus::statemachine
