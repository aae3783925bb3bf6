// Recovery by range: a replica that has lost its state, and two peers, each a worker with the roles
// of its network stage. The test orders commands, and carries frames.
#include <deque>
#include <random>

#include "recovery/recovery_roles.h"
#include "tests/support/frames.h"
#include "tests/support/on_demand_fixture.h"

namespace annulus::statemachine {
namespace {

class RangeTest : public WorkerOnDemandTest {
 protected:
  explicit RangeTest(std::uint64_t limit_bytes = 64u << 20)
      : WorkerOnDemandTest({.limit_bytes = limit_bytes, .range_bytes = 8'192}) {
    for (std::uint32_t i = 0; i < replicas_.size(); ++i) {
      roles_[i] = recovery::recovery_roles(nullptr)(
          {configuration_, i, pool_, replicas_[i]->exchange_, source_});
    }
    fill(kKeys);
    hand_over(DeliveryKind::kCopyDirectory);
  }

  static constexpr int kKeys = 200;
  static constexpr std::uint32_t kTaker = 2;

  void hand_over(DeliveryKind what) {
    using Turn = consensus::StateExchange::Phase;
    consensus::StateExchange& from = first_.exchange_;
    consensus::StateExchange& to = started_.exchange_;
    from.image() = {};
    from.pass(Turn::kCopying);
    first_.deliveries_.push({what, Instance{instance_}});
    first_.poll();
    ASSERT_EQ(from.phase(), Turn::kCopied);
    to.image() = from.image();
    std::memcpy(to.memory().data(), from.memory().data(), from.image().bytes);
    to.pass(Turn::kInstalling);
    started_.deliveries_.push({DeliveryKind::kInstallState, Instance{instance_}});
    started_.poll();
    ASSERT_EQ(to.phase(), Turn::kInstalled);
  }
  void carry(std::uint32_t from) {
    for (consensus::Outgoing& out : effects_.frames()) {
      const std::uint32_t to = out.to.address - configuration_.learners[0].endpoint.address;
      if (random_() % 100 < std::max(loss_[from], loss_[to])) continue;
      if (out.type == consensus::MessageType::kStateChunk) {
        ++chunks_[from];
        if (std::exchange(flips_, false)) out.payload.mutable_data()[0] ^= std::byte{1};
      }
      under_way_.push_back({now_ + delay_, to, frames_.carry(support::learner_id(from), out)});
    }
    for (; !under_way_.empty() && under_way_.front().at <= now_; under_way_.pop_front()) {
      EXPECT_TRUE(roles_[under_way_.front().to]->on_message(under_way_.front().frame, now_));
    }
    effects_.clear();
  }
  /// A millisecond.
  void pass() {
    now_ += kMillisecond;
    for (std::uint32_t i = 0; i < replicas_.size(); ++i) {
      roles_[i]->tick(Instance{instance_}, now_, effects_, true);
      carry(i);
      if (const auto kind = roles_[i]->for_worker(now_)) {
        replicas_[i]->deliveries_.push({*kind, Instance{instance_}});
      }
      replicas_[i]->worker().poll(0, 8);
    }
  }
  bool fetches() const { return started_.exchange_.standing() == Standing::kFetching; }
  void fetch_until(std::uint64_t classes_left) {
    while (fetches() && missing() > classes_left && now_ < 100 * kSecond) pass();
  }
  void expect_whole() {
    while (fetches() && now_ < 100 * kSecond) pass();
    ASSERT_EQ(started_.exchange_.standing(), Standing::kWhole);
    expect_state_of_the_others();
    EXPECT_EQ(started_.kv_.room(), first_.kv_.room());
  }
  bool answers(const std::string& key) {
    return started_.answers.contains({order({read(key)}), 0});
  }
  /// The first that is here, or is not.
  std::string key_that(bool is_here) {
    int i = 0;
    while (i < kKeys && answers("key" + std::to_string(i)) != is_here) ++i;
    return "key" + std::to_string(i);
  }
  std::uint64_t write(TestCommand command) {
    command.acked_below = last_ - 30;
    return order({command});
  }

  const consensus::Configuration configuration_ = support::configuration(3, 3);
  const consensus::StateSourceOptions source_;
  dataplane::BufferPool pool_{1, 64};
  const std::array<Replica*, 3> replicas_{&first_, &second_, &started_};
  std::array<std::unique_ptr<consensus::ReplicaRecovery>, 3> roles_;
  support::Frames frames_;
  struct Carried {
    Nanos at = 0;
    std::uint32_t to = 0;
    consensus::Received frame;
  };
  std::deque<Carried> under_way_;
  Nanos delay_ = 0;
  consensus::Effects effects_;
  std::array<std::uint32_t, 3> loss_{};    // percent
  std::array<std::uint32_t, 3> chunks_{};  // that came from each
  bool flips_ = false;                     // a bit of the next one
  std::mt19937_64 random_{1};
  Nanos now_ = kSecond;
};

TEST_F(RangeTest, RangesComeFromAllPeersAtOnce) {
  EXPECT_EQ(missing(), kv::kKeyClasses);
  expect_whole();
  EXPECT_GT(chunks_[0], chunks_[1] / 2);
  EXPECT_GT(chunks_[1], chunks_[0] / 2);
}

TEST_F(RangeTest, RangeThatACommandLacksComesNextAndIsServedWhileOthersAreMissing) {
  for (const char* key : {"key7", "key150"}) {
    while (!answers(key) && fetches()) pass();
    expect_answered(write(put(++last_, key, "new")));
    expect_answered(order({read(key)}));
  }
  EXPECT_GT(missing(), kv::kKeyClasses / 2);
  expect_whole();
}

TEST_F(RangeTest, WriteThatWasLeftToPeersIsExecutedOnceAndLaterRepeatedWithTheirAnswer) {
  const TestCommand command = increment(++last_, "count");
  EXPECT_FALSE(started_.answers.contains({write(command), 0}));
  EXPECT_FALSE(started_.answers.contains({write(command), 0}));
  expect_whole();
  expect_answered(write(command));
}

TEST_F(RangeTest, WhatHasComeStaysWhenAllPeersFallSilentAndOneReturns) {
  fetch_until(128);
  loss_ = {100, 100, 0};
  for (int i = 0; i < 3'000; ++i) pass();
  EXPECT_TRUE(fetches());
  EXPECT_LE(missing(), 128u);
  expect_answered(order({read(key_that(true))}));
  loss_[1] = 0;
  expect_whole();
  EXPECT_EQ(started_.count(WorkerCounter::kRangesLost), 0u);
}

TEST_F(RangeTest, SlowPeerSendsLess) {
  loss_[0] = 60;
  expect_whole();
  EXPECT_LT(chunks_[0], chunks_[1] / 2);
}

TEST_F(RangeTest, PeersThatAreAllFarAwayAreWaitedFor) {
  delay_ = 150 * kMillisecond;
  expect_whole();
}

TEST_F(RangeTest, PeerThatLacksAnythingGivesNothing) {
  first_.exchange_.stand(Standing::kOnDisk);
  expect_whole();
  EXPECT_EQ(chunks_[0], 0u);
}

TEST_F(RangeTest, DamagedRangeIsFetchedAgain) {
  flips_ = true;
  expect_whole();
}

TEST_F(RangeTest, RangeIsFetchedAnewAfterACommandThatNeededAMissingOneAsWell) {
  fetch_until(128);
  const std::string here = key_that(true);
  write(many(kv::KvOp::kMove, {key_that(false), here}, ++last_));
  EXPECT_FALSE(answers(here));
  expect_whole();
  EXPECT_GE(started_.count(WorkerCounter::kRangesLost), 1u);
}

TEST_F(RangeTest, CommandThatChangesAllRangesHasAWholeCopyFetched) {
  fetch_until(128);
  const std::string here = key_that(true);
  write({session_, ++last_, kv_body(kv::KvOp::kClear, "")});
  EXPECT_EQ(started_.exchange_.standing(), Standing::kWantsWhole);
  EXPECT_FALSE(answers(here));
  hand_over(DeliveryKind::kCopyState);
  expect_whole();
}

class RangeLimitTest : public RangeTest {
 protected:
  RangeLimitTest() : RangeTest(20'000) {}
};

TEST_F(RangeLimitTest, WriteForWhichOthersHaveNoRoomIsNotExecutedThoughLessIsHere) {
  fetch_until(128);
  const std::uint64_t value =
      write(put(++last_, key_that(true), std::string(first_.kv_.room() + 100, 'v')));
  EXPECT_EQ((first_.answers[{value, 0}].status), CommandStatus::kNoSpace);
  EXPECT_FALSE(started_.answers.contains({value, 0}));
  EXPECT_EQ(started_.exchange_.standing(), Standing::kWantsWhole);
}

class RangeSeedTest : public RangeTest, public testing::WithParamInterface<int> {
 protected:
  std::string key() { return "key" + std::to_string(random_() % 60); }
  TestCommand any_command() {
    const auto now = static_cast<std::int64_t>(1'000 + last_);
    if (random_() % 150 == 0) return many(kv::KvOp::kMove, {key(), key()}, ++last_);
    switch (random_() % 12) {
      case 0:
        return many(kv::KvOp::kPutMany, {key(), "1", key(), "2", key(), "3"}, ++last_);
      case 1:
        return many(kv::KvOp::kRemoveMany, {key(), key()}, ++last_);
      case 2:
        return many(kv::KvOp::kReadMany, {key(), key()}, last_ + 1);
      case 3:
        return {session_, ++last_, kv_body(kv::KvOp::kCountExpiring, "")};
      case 4:
        return {session_, ++last_,
                atomic_body({{kKv, kv_body(kv::KvOp::kReadAndRemove, key())},
                             {kKv, kv_body(kv::KvOp::kAppend, key(), "part")}}),
                kSystemService};
      case 5:
        return time(now);
      case 6:
      case 7:
        return timed(key(), now, static_cast<std::int64_t>(1 + random_() % 100));
      default:
        return {session_, ++last_, kv_body(kv::KvOp::kAppend, key(), "more")};
    }
  }
};

TEST_P(RangeSeedTest, UnderLoadAndLossItAnswersAsItsPeersOrNotAtAllAndComesToTheirState) {
  random_.seed(static_cast<std::uint64_t>(GetParam()));
  loss_[kTaker] = 5;
  for (; fetches() && now_ < 20 * kSecond; pass()) {
    for (std::uint64_t count = random_() % 4; count > 0; --count) write(any_command());
  }
  for (const auto& [which, answer] : started_.answers) EXPECT_EQ(answer, first_.answers[which]);
  EXPECT_GT(started_.answers.size(), 20u);
  EXPECT_GT(started_.count(WorkerCounter::kLeftToPeers), 20u);
  EXPECT_FALSE(fetches());
  expect_whole();
}

INSTANTIATE_TEST_SUITE_P(Seeds, RangeSeedTest, testing::Range(0, 20));

}  // namespace
}  // namespace annulus::statemachine
