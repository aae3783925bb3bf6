// The client's rules, in both modes.
#include "statemachine/blocking_client.h"
#include "statemachine/partition_map.h"
#include "tests/support/client_fixture.h"

namespace annulus::statemachine {
namespace {

INSTANTIATE_TEST_SUITE_P(Modes, ClientTest, testing::Bool(), [](const auto& parameter) {
  return parameter.param ? "ClientServer" : "Replicated";
});

TEST_P(ClientTest, WritesAndReadsInTheOrderSubmitted) {
  start();
  const auto w1 = put("k", "one");
  const auto r1 = read("k");
  const auto w2 = put("k", "two");
  const auto r2 = read("k");
  EXPECT_EQ(end_of(w1).status, CommandStatus::kOk);
  EXPECT_EQ(end_of(r1).reply, "one");
  EXPECT_EQ(end_of(w2).status, CommandStatus::kOk);
  EXPECT_EQ(end_of(r2).reply, "two");
  expect_replicas_equal();
}

TEST_P(ClientTest, TheFirstSessionOfANewClusterIsReadySoon) {
  const Nanos before = now_;
  start();
  EXPECT_LT(now_ - before, 50 * kMillisecond);
}

TEST_P(ClientTest, LoneCommandIsSentAtOnce) {
  start();
  const Nanos before = now_;
  end_of(put("k", "v"));
  EXPECT_LT(now_ - before, 20 * kTurn);
}

TEST_P(ClientTest, CommandsShareBatches) {
  start();
  for (int i = 0; i < 200; ++i) put("k" + std::to_string(i), "v");
  ASSERT_TRUE(all_ended());
  EXPECT_LE(count(ClientCounter::kBatches), 10u);
  EXPECT_EQ(count(ClientCounter::kCompletions), 200u);
}

TEST_P(ClientTest, WindowOfASessionPushesBack) {
  start(4);
  for (std::uint64_t i = 0; i < 4; ++i) {
    EXPECT_EQ(try_submit({.op = kv::KvOp::kCount}, 100 + i), SubmitOutcome::kAccepted);
  }
  EXPECT_EQ(try_submit({.op = kv::KvOp::kCount}, 104), SubmitOutcome::kWindowFull);
  ASSERT_TRUE(all_ended());
  EXPECT_EQ(try_submit({.op = kv::KvOp::kCount}, 105), SubmitOutcome::kAccepted);
}

TEST_P(ClientTest, ClusterThatDoesNotAnswerPushesBack) {
  options_.batches_in_flight = 4;
  options_.batch_commands = 2;
  start();
  lossy_->set({.loss = 1});
  SubmitOutcome outcome{};
  int accepted = 0;
  for (; accepted < 100; ++accepted) {
    outcome = try_submit({.op = kv::KvOp::kClear}, 1'000u + static_cast<unsigned>(accepted));
    if (outcome != SubmitOutcome::kAccepted) break;
  }
  EXPECT_EQ(outcome, SubmitOutcome::kBusy);
  EXPECT_EQ(accepted, 8);
}

TEST_P(ClientTest, BatchesGrowWithTheNumberInFlight) {
  start();
  lossy_->set({.loss = 1});
  const auto batches_in = [this](Nanos duration) {
    const std::uint64_t before = count(ClientCounter::kBatches);
    for (const Nanos end = now_ + duration; now_ < end; turn()) put("k", "v");
    return count(ClientCounter::kBatches) - before;
  };
  // Waits of 20, 40, 60 us and so on fill the 600 us. At a fixed pace there would be 20 batches.
  EXPECT_EQ(batches_in(600 * kMicrosecond), 8U);
  EXPECT_EQ(batches_in(600 * kMicrosecond), 3U);
  EXPECT_EQ(batches_in(800 * kMicrosecond), 4U) << "the wait stops growing at 200 us";
}

TEST_P(ClientTest, BatchesGrowWithTheRoundTrip) {
  start();
  const auto batches_after_round_trips_of = [this](Nanos round_trip) {
    for (int i = 0; i < 40; ++i) {
      const auto tag = put("k", "v");
      turn();
      now_ += round_trip;
      end_of(tag);
    }
    lossy_->set({.loss = 1});
    const std::uint64_t before = count(ClientCounter::kBatches);
    for (int i = 0; i < 30; ++i) {
      put("k", "v");
      turn();
    }
    const std::uint64_t batches = count(ClientCounter::kBatches) - before;
    lossy_->set({});
    EXPECT_TRUE(all_ended());
    return batches;
  };
  EXPECT_EQ(batches_after_round_trips_of(500 * kMicrosecond), 3U) << "80 and 160 us apart";
  EXPECT_EQ(batches_after_round_trips_of(50 * kMillisecond), 3U) << "the wait has a limit";
  EXPECT_EQ(batches_after_round_trips_of(0), 5U) << "slow times are forgotten";
}

TEST_P(ClientTest, CommandThatNeverFitsIsRefused) {
  start();
  std::span<std::byte> body;
  EXPECT_EQ(client_->submit(session_, kKv, 0, kBodyBytesMax + 1, 1, now_, body),
            SubmitOutcome::kTooLarge);
}

TEST_P(ClientTest, SubmitWithoutAReadySessionIsRefused) {
  start();
  const SessionHandle other = *client_->open_session(8);
  std::span<std::byte> body;
  EXPECT_EQ(client_->submit(other, kKv, 0, 8, 1, now_, body), SubmitOutcome::kSessionNotReady);
  EXPECT_FALSE(client_->open_session(3).ok());
}

TEST_P(ClientTest, DeadlinePassesAsOutcomeUnknown) {
  start();
  lossy_->set({.loss = 1});
  const auto tag =
      submit({.op = kv::KvOp::kIncrement, .key = bytes("n"), .first = 1}, 50 * kMillisecond);
  const Nanos before = now_;
  EXPECT_EQ(end_of(tag).status, CommandStatus::kOutcomeUnknown);
  EXPECT_GE(now_ - before, 50 * kMillisecond);
  EXPECT_LT(now_ - before, 60 * kMillisecond);
  lossy_->set({});
  EXPECT_EQ(end_of(put("k", "v")).status, CommandStatus::kOk) << "the client goes on";
  expect_replicas_equal();
}

TEST_P(ClientTest, CommandsAreExecutedOnceThroughLossDuplicationAndReordering) {
  start();
  options_.deadline = 30 * kSecond;
  lossy_->set({.loss = 0.1, .duplicate = 0.1, .reorder = 0.2});
  constexpr int kIncrements = 2'000;
  for (int i = 0; i < kIncrements; ++i) increment("n" + std::to_string(i % 7));
  ASSERT_TRUE(all_ended(60 * kSecond));
  lossy_->set({});
  std::int64_t sum = 0;
  for (int i = 0; i < 7; ++i) sum += std::stoll(end_of(read("n" + std::to_string(i))).reply);
  EXPECT_EQ(sum, kIncrements);
  for (std::uint64_t tag = 1; tag <= kIncrements; ++tag) {
    EXPECT_EQ(ended_[tag].status, CommandStatus::kOk);
  }
  EXPECT_GT(count(consensus::ProposerCounter::kQueries), 0u);
  EXPECT_GT(count(consensus::ProposerCounter::kRetransmitted), 0u);
  expect_replicas_equal();
}

TEST_P(ClientTest, ReadsSeeTheWritesBeforeThemThroughLoss) {
  start();
  lossy_->set({.loss = 0.05, .duplicate = 0.05, .reorder = 0.1});
  for (int i = 0; i < 300; ++i) {
    ASSERT_EQ(end_of(put("k", std::to_string(i))).status, CommandStatus::kOk);
    ASSERT_EQ(end_of(read("k")).reply, std::to_string(i));
  }
}

TEST_P(ClientTest, LongRepliesAreJoinedThroughLoss) {
  start();
  const std::string big(40'000, 'x');
  ASSERT_EQ(end_of(put("big", big)).status, CommandStatus::kOk);
  lossy_->set({.loss = 0.01, .duplicate = 0.02, .reorder = 0.05});
  for (int i = 0; i < 20; ++i) {
    const Ended ended = end_of(read("big"));
    ASSERT_EQ(ended.status, CommandStatus::kOk);
    ASSERT_EQ(ended.reply, big);
  }
}

TEST_P(ClientTest, DeadReplicaCostsNoOutcome) {
  if (GetParam()) GTEST_SKIP() << "client-server mode has one replica";
  options_.batch_commands = 20;  // so that each replica is to answer some batches
  start();
  for (int i = 0; i < 100; ++i) increment("n");
  replicas_[1]->stopped = true;
  for (int i = 0; i < 100; ++i) increment("n");
  std::vector<std::uint64_t> reads;
  for (int i = 0; i < 20; ++i) reads.push_back(read("n"));
  ASSERT_TRUE(all_ended());
  for (const auto& [tag, ended] : ended_) EXPECT_EQ(ended.status, CommandStatus::kOk);
  EXPECT_GT(count(consensus::ProposerCounter::kSuspected), 0u);
  EXPECT_EQ(end_of(read("n")).reply, "200");
  replicas_[1]->stopped = false;
  EXPECT_TRUE(run_until(
      [&] { return replicas_[1]->engine().executed() == replicas_[0]->engine().executed(); }));
  expect_replicas_equal();
}

TEST_P(ClientTest, TryingADeadReplicaAgainCostsNoLongReply) {
  if (GetParam()) GTEST_SKIP() << "client-server mode has one replica";
  start();
  replicas_[1]->stopped = true;
  while (count(consensus::ProposerCounter::kSuspected) == 0) end_of(increment("n"));
  const std::string value(2'000, 'v');
  const auto take = [&] { return submit({.op = kv::KvOp::kReadAndRemove, .key = bytes("k")}); };
  for (int i = 0; i < 20; ++i) {
    end_of(put("k", value));
    const Nanos tried = now_ + 100 * kMillisecond;
    run_until([&] { return now_ >= tried; });
    EXPECT_EQ(end_of(take()).reply, value);
  }
  replicas_[1]->stopped = false;
}

TEST_P(ClientTest, ClosedSessionEndsAndItsPlaceIsUsedAgain) {
  options_.sessions_max = 1;
  start();
  for (int round = 0; round < 5; ++round) {
    put("k", "v");
    client_->close_session(session_, now_);
    EXPECT_EQ(client_->session_state(session_), SessionState::kClosed);
    ASSERT_TRUE(run_until([&] {
      auto opened = client_->open_session(8);
      if (opened.ok()) session_ = *opened;
      return opened.ok();
    }));
    ASSERT_TRUE(run_until([&] { return client_->session_ready(session_); }));
  }
  EXPECT_EQ(replicas_[0]->sessions().count(), 1u);
  expect_replicas_equal();
}

TEST_P(ClientTest, SessionWhoseLastReplyIsOnItsWayIsClosedInTheClusterToo) {
  start();
  put("k", "v");
  turn();
  for (int i = 0; i < 1'000; ++i) turn(false);
  client_->close_session(session_, now_);
  EXPECT_TRUE(run_until([&] { return replicas_[0]->sessions().count() == 0; }, kSecond));
}

TEST_P(ClientTest, SessionsOpenedInTurnAreClosedInTurnHoweverManyAtATime) {
  options_.sessions_max = 600;
  options_.batches_in_flight = 2;
  start(8);
  for (int round = 0; round < 3; ++round) {
    std::vector<SessionHandle> handles;
    while (handles.size() < 599) handles.push_back(*client_->open_session(8));
    EXPECT_FALSE(client_->open_session(8).ok());
    if (round == 1) turn();
    if (round != 0) {
      for (const SessionHandle each : handles) client_->close_session(each, now_);
    }
    const std::uint32_t left = round == 0 ? 600 : 1;
    ASSERT_TRUE(run_until([&] {
      return std::all_of(handles.begin(), handles.end(),
                         [&](SessionHandle each) {
                           return client_->session_ready(each) == (round == 0);
                         }) &&
             replicas_[0]->sessions().count() == left;
    }));
    for (const SessionHandle each : handles) client_->close_session(each, now_);
    ASSERT_TRUE(run_until([&] { return replicas_[0]->sessions().count() == 1; }));
    for (int i = 0; i < 1'000; ++i) turn();
  }
  EXPECT_EQ(end_of(put("k", "v")).status, CommandStatus::kOk);
  expect_replicas_equal();
}

TEST_P(ClientTest, OpeningASessionIsRepeatedUntilItIsAnsweredAndOpensOne) {
  options_.deadline = 20 * kMillisecond;
  lossy_->set({.loss = 1});
  client_ = std::make_unique<Client>(options_, configuration_, *lossy_, *this);
  session_ = *client_->open_session(8);
  EXPECT_FALSE(run_until([&] { return client_->session_ready(session_); }, 100 * kMillisecond));
  lossy_->set({.loss = 0.5});
  EXPECT_TRUE(run_until([&] { return client_->session_ready(session_); }));
  EXPECT_EQ(replicas_[0]->sessions().count(), 1u);
}

TEST_P(ClientTest, IdleSessionIsKeptAlive) {
  start();
  for (int i = 0; i < 900; ++i) {
    now_ += 100 * kMillisecond;  // ninety seconds in all
    for (int k = 0; k < 8; ++k) turn();
  }
  EXPECT_GT(count(ClientCounter::kKeepAlives), 2u);
  EXPECT_EQ(end_of(put("k", "v")).status, CommandStatus::kOk);
}

TEST_P(ClientTest, ManyIdleSessionsAreAllKeptAliveInTime) {
  options_.sessions_max = 400;
  options_.batches_in_flight = 2;
  options_.batch_commands = 4;
  options_.keepalive = 400 * kMillisecond;
  start(8);
  std::vector<SessionHandle> handles;
  while (handles.size() < 399) handles.push_back(*client_->open_session(8));
  ASSERT_TRUE(run_until([&] { return client_->session_ready(handles.back()); }));
  run_until([] { return false; }, 600 * kMillisecond);  // more than what fits in flight at a time
  EXPECT_GE(count(ClientCounter::kKeepAlives), 400u);
}

TEST_P(ClientTest, VanishedClientsSessionExpiresAndTheClientIsTold) {
  options_.keepalive = 1'000 * kSecond;
  start();
  for (int i = 0; i < 900; ++i) {
    now_ += 100 * kMillisecond;
    for (int k = 0; k < 8; ++k) turn();
  }
  EXPECT_EQ(replicas_[0]->sessions().count(), 0u);
  EXPECT_EQ(end_of(put("k", "v")).status, CommandStatus::kNoSuchSession);
  EXPECT_EQ(client_->session_state(session_), SessionState::kExpired);
  client_->close_session(session_, now_);
  session_ = *client_->open_session(8);
  ASSERT_TRUE(run_until([&] { return client_->session_ready(session_); }));
  EXPECT_EQ(end_of(put("k", "v")).status, CommandStatus::kOk);
  expect_replicas_equal();
}

TEST_P(ClientTest, RefusalOfAValueSentTwiceLeavesTheOutcomeUnknown) {
  options_.keepalive = 1'000 * kSecond;
  start();
  for (int i = 0; i < 900; ++i) {
    now_ += 100 * kMillisecond;
    for (int k = 0; k < 8; ++k) turn();
  }
  ASSERT_EQ(replicas_[0]->sessions().count(), 0u);
  lossy_->set({.loss = 1});
  const auto tag = put("k", "v");
  ASSERT_TRUE(run_until([&] { return count(consensus::ProposerCounter::kProbes) > 0; }));
  lossy_->set({});
  // What was lost the first time is only known here: two coordinators might have ordered it.
  EXPECT_EQ(end_of(tag).status, CommandStatus::kOutcomeUnknown);
  EXPECT_EQ(client_->session_state(session_), SessionState::kExpired);
}

TEST_P(ClientTest, WhatNobodyAnswersIsOrderedAgainLessAndLessOften) {
  start();
  for (auto& replica : replicas_) replica->stopped = true;
  const auto tag = increment("n");
  ASSERT_FALSE(all_ended(2 * kSecond));
  // A silent replica is taken to be busy, so each is asked only a few times.
  EXPECT_EQ(count(consensus::ProposerCounter::kQueries), GetParam() ? 3u : 7u);
  EXPECT_LT(count(ClientCounter::kReordered), 12u);
  for (auto& replica : replicas_) replica->stopped = false;
  EXPECT_EQ(end_of(tag).status, CommandStatus::kOk);
}

TEST_P(ClientTest, AnswersThatAStandstillOfEverybodyHeldUpAreWaitedFor) {
  start();
  const auto first = increment("n");
  now_ += 60 * kSecond;
  const auto second = increment("n");
  EXPECT_EQ(end_of(first).status, CommandStatus::kOk);
  EXPECT_EQ(end_of(second).status, CommandStatus::kOk);
  lossy_->set({.loss = 1});
  const auto lost = increment("n");
  now_ += 60 * kSecond;
  const Nanos before = now_;
  EXPECT_EQ(end_of(lost).status, CommandStatus::kOutcomeUnknown);
  EXPECT_LT(now_ - before, 2 * kSecond);
}

class UnservedLevelTest : public ClientTest {
 protected:
  UnservedLevelTest()
      : ClientTest({.sessions_max = 64, .segment_bytes = 1U << 20U, .segments_max = 64},
                   consensus::kOldestServedLevel - 1) {}

  /// The replicas open the session, as those of an earlier release would.
  void begin_opening() {
    client_ = std::make_unique<Client>(options_, configuration_, *lossy_, *this);
    session_ = *client_->open_session(1);
    ASSERT_TRUE(run_until([&] { return replicas_[0]->sessions().count() == 1; }, kSecond));
    ASSERT_FALSE(becomes_ready());
  }
  void raise_level() {
    ASSERT_TRUE(acceptors_[0]->pending_changes().add(
        {.operation = 1,
         .verb = consensus::ChangeVerb::kUpgrade,
         .kind = consensus::JoinKind::kAcceptor,
         .versions = consensus::Versions::at_level(consensus::kOldestServedLevel)}));
    ASSERT_TRUE(run_until([&] { return acceptors_[0]->epoch() == 3; }, kSecond));
    for (int i = 0; i < 200; ++i) turn();  // The other nodes follow.
  }
  bool becomes_ready(Nanos longest = 25 * kMillisecond) {
    return run_until([&] { return client_->session_ready(session_); }, longest);
  }
};
INSTANTIATE_TEST_SUITE_P(Replicated, UnservedLevelTest, testing::Values(false));

TEST_P(UnservedLevelTest, ASessionKeepsOpeningAndTheClientSaysWhyUntilTheRaise) {
  begin_opening();
  EXPECT_EQ(client_->session_state(session_), SessionState::kOpening);
  EXPECT_TRUE(client_->refusal().starts_with("the cluster is at feature level 6"));
  raise_level();
  ASSERT_TRUE(becomes_ready());
  EXPECT_EQ(client_->refusal(), "");
  EXPECT_EQ(end_of(put("k", "v")).status, CommandStatus::kOk);
  EXPECT_EQ(replicas_[0]->sessions().count(), 1U);
}

TEST_P(UnservedLevelTest, ASessionOpensAsSoonAsTheClientHearsOfTheRaise) {
  begin_opening();
  raise_level();
  ASSERT_TRUE(client_->open_session(1).ok());  // The coordinator answers with the members.
  EXPECT_TRUE(becomes_ready(kMillisecond));
}

/// The cluster takes a turn whenever a BlockingClient reads the time.
class SilentGroupTest : public ClientTest, public dataplane::Clock {
 protected:
  Nanos now() override {
    turn(false);
    return now_;
  }
};
INSTANTIATE_TEST_SUITE_P(Replicated, SilentGroupTest, testing::Values(false));

TEST_P(SilentGroupTest, ABlockingCallIsSentAllTheSame) {
  start();
  // Only the client takes the replicas for two groups, which is enough once they are silent.
  consensus::Configuration divided =
      consensus::decode(acceptors_[0]->board().read(), configuration_);
  divided.learners[0].partitions = consensus::PartitionMask{0b01};
  divided.learners[1].partitions = consensus::PartitionMask{0b10};
  options_.map = std::make_shared<PartitionMap>(2, std::vector<std::unique_ptr<Service>>(),
                                                std::vector<PartitionStarts>());
  options_.deadline = 20 * kMillisecond;
  BlockingClient client(options_, divided, *lossy_, *this);
  const Bytes write = kv_body(kv::KvOp::kPut, "k", "v");
  EXPECT_TRUE(client.call(kKv, 0, write).ok());
  for (auto& replica : replicas_) replica->stopped = true;
  for (int i = 0; i < 2; ++i) {
    const auto reply = client.call(kKv, 0, write);
    EXPECT_TRUE(reply.ok() && reply->status == CommandStatus::kOutcomeUnknown) << i;
    EXPECT_TRUE(client.client().is_down(0));
  }
  // The nodes hold the client's values by reference.
  lossy_->clear();
  switch_->clear();
  acceptors_.clear();
  replicas_.clear();
}

}  // namespace
}  // namespace annulus::statemachine
