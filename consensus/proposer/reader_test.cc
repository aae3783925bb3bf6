// A client's batches of reads: whom they go to, and what becomes of those that nobody answers.
#include "consensus/proposer/reader.h"

#include <gtest/gtest.h>

#include <set>

#include "consensus/wire/read_messages.h"
#include "tests/support/frames.h"
#include "tests/support/proposer_fixture.h"

namespace annulus::consensus {
namespace {

using namespace support;

class ReaderTest : public testing::Test {
 protected:
  std::uint64_t send(std::uint16_t replica = Reader::kNobody, std::uint32_t bytes = 100) {
    const std::uint64_t sequence = reader_.begin();
    Content content = frames_.content(sequence, bytes);
    reader_.send(content.value, content.bytes, replica, now_, effects_);
    return sequence;
  }
  /// Learners that got something since the last call.
  std::vector<std::uint32_t> sent() {
    std::vector<std::uint32_t> to;
    for (Outgoing* out : support::sent(effects_, MessageType::kRead)) {
      frames_.carry(proposer_id(0), *out);
      to.push_back(out->to.address - endpoint_of(learner_id(0)).address);
    }
    effects_.clear();
    return to;
  }
  void pass(Nanos time) {
    for (const Nanos end = now_ + time; now_ < end;) {
      now_ = std::min(std::max(reader_.poll(now_, effects_), now_ + 1), end);
    }
    reader_.poll(now_, effects_);
  }
  void answer(std::uint64_t sequence, std::uint16_t replica) {
    reader_.on_reply(replica);
    reader_.on_answered(sequence, now_);
  }

  using To = std::vector<std::uint32_t>;

  Frames frames_;
  Configuration configuration_ = configuration(3, 3);
  Reader reader_{{.frame_bytes_max = 1'252}, configuration_};
  Effects effects_;
  Nanos now_ = kSecond;
};

TEST_F(ReaderTest, ReplicasHaveTheirTurn) {
  for (int i = 0; i < 6; ++i) send();
  const To to = sent();
  EXPECT_EQ(to.size(), 6u);
  for (std::uint32_t i = 0; i < 3; ++i) EXPECT_EQ(std::count(to.begin(), to.end(), i), 2);
}

TEST_F(ReaderTest, AFarReplicaLosesItsTurns) {
  constexpr std::uint32_t kFar = 2;
  for (int i = 0; i < 60; ++i) {
    const std::uint64_t sequence = send();
    const auto replica = static_cast<std::uint16_t>(sent().at(0));
    now_ += replica == kFar ? 5 * kMillisecond : 100 * kMicrosecond;
    answer(sequence, replica);
  }
  for (int i = 0; i < 6; ++i) send();
  const To to = sent();
  EXPECT_EQ(std::count(to.begin(), to.end(), kFar), 0);
}

TEST_F(ReaderTest, AReplicaThatIsBehindIsAvoidedUnlessAllAre) {
  reader_.on_reply_from_behind(0, now_);
  for (int i = 0; i < 4; ++i) send();
  EXPECT_EQ(sent(), (To{1, 2, 1, 2}));
  reader_.on_reply_from_behind(1, now_);
  reader_.on_reply_from_behind(2, now_);
  for (int i = 0; i < 2; ++i) send();
  EXPECT_EQ(sent(), (To{2, 2}));
}

TEST_F(ReaderTest, TheReplicaOnItsOwnServerIsAskedUnlessItWasLate) {
  LinkStates transport;
  transport.own = {configuration_.learners[2].endpoint.address, 9};
  Reader reader({.frame_bytes_max = 1'252}, configuration_, &transport);
  const auto read = [&] {
    const Content content = frames_.content(reader.begin(), 100);
    reader.send(content.value, content.bytes, Reader::kNobody, now_, effects_);
    return sent();
  };
  for (int i = 0; i < 3; ++i) EXPECT_EQ(read(), To{2});
  now_ = reader.poll(now_, effects_);
  reader.poll(now_, effects_);
  EXPECT_EQ(sent(), (To{1, 0, 1})) << "the others take turns";
  EXPECT_EQ(read(), To{0});
  reader.on_reply(2);
  EXPECT_EQ(read(), To{2});
}

TEST_F(ReaderTest, GoesToTheOneNamed) {
  for (int i = 0; i < 3; ++i) send(1);
  EXPECT_EQ(sent(), (To{1, 1, 1}));
  send(2, 3'000);
  EXPECT_EQ(sent(), (To{2, 2, 2})) << "in fragments";
}

TEST_F(ReaderTest, OnlyReplicasThatHoldAllPartitionsAreAsked) {
  configuration_.learners[0].partitions = PartitionMask{1};
  configuration_.learners[2].id = kNoNode;
  reader_.on_configuration();
  for (int i = 0; i < 3; ++i) send();
  EXPECT_EQ(sent(), (To{1, 1, 1}));
}

TEST_F(ReaderTest, LateReplicaIsAvoidedAndAnotherAskedOnce) {
  const std::uint64_t sequence = send(1);
  EXPECT_EQ(sent(), To{1});
  pass(20 * kMillisecond);
  const To second = sent();
  ASSERT_EQ(second.size(), 1u);
  EXPECT_NE(second[0], 1u);
  send(1);
  EXPECT_NE(sent(), To{1});
  EXPECT_EQ(reader_.given_up(), 0u);
  pass(20 * kMillisecond);
  EXPECT_NE(reader_.given_up() & Reader::place_bit(sequence), 0u);
  answer(sequence, 1);
  EXPECT_EQ(reader_.given_up() & Reader::place_bit(sequence), 0u) << "late, but there";
  send(1);
  EXPECT_EQ(sent().back(), 1u) << "it answers again";
}

/// Its owner says what it has to show by then.
TEST_F(ReaderTest, LateOneThatMayBeStaleGoesToAnotherOnceItsOwnerSaysSo) {
  const auto from_of = [&] {
    const auto found = support::sent(effects_, MessageType::kStaleRead);
    EXPECT_EQ(found.size(), 1u);
    const std::uint64_t from = found.empty() ? 0 : message_of<StaleRead>(*found[0]).from.get();
    effects_.clear();
    return from;
  };
  const std::uint64_t sequence = reader_.begin();
  Content content = frames_.content(sequence);
  reader_.send(content.value, content.bytes, 1, now_, effects_, at(5));
  EXPECT_EQ(from_of(), 5u);
  for (const bool persistent : {false, true, true, true}) {
    pass(300 * kMillisecond);
    EXPECT_TRUE(effects_.frames().empty());
    EXPECT_NE(reader_.given_up() & Reader::place_bit(sequence), 0u);
    if (persistent) {
      EXPECT_FALSE(reader_.send_again(sequence, at(8), false, now_, effects_)) << "sent twice";
    }
    EXPECT_TRUE(reader_.send_again(sequence, at(8), persistent, now_, effects_));
    EXPECT_EQ(from_of(), 8u);
    EXPECT_EQ(reader_.given_up(), 0u);
  }
}

TEST_F(ReaderTest, ASlowReadIsRepeatedMoreRarelyOnceEveryReplicaHasHadIt) {
  const std::uint64_t sequence = reader_.begin();
  Content content = frames_.content(sequence);
  reader_.send(content.value, content.bytes, 1, now_, effects_, at(5));
  std::uint32_t repeats = 0;
  for (const Nanos end = now_ + 2 * kSecond; now_ < end; pass(kMillisecond)) {
    if (reader_.given_up() != 0)
      repeats += reader_.send_again(sequence, at(5), true, now_, effects_);
    effects_.clear();
  }
  EXPECT_GE(repeats, 8u);
  EXPECT_LE(repeats, 14u);
}

TEST_F(ReaderTest, WhereNobodyAnswersFewAreTried) {
  std::uint32_t tried = 0;
  for (const Nanos end = now_ + 60 * kSecond; now_ < end; pass(kMillisecond)) {
    if (reader_.hopeful(now_)) {
      send();
      ++tried;
    }
    for (std::uint64_t left = reader_.given_up(); left != 0; left &= left - 1) {
      reader_.drop(reader_.sequence_at(static_cast<std::uint32_t>(__builtin_ctzll(left))));
    }
    effects_.clear();
  }
  EXPECT_LT(tried, 300u);
  EXPECT_GT(tried, 10u) << "somebody may answer by now";
  answer(send(), 0);
  EXPECT_TRUE(reader_.hopeful(now_));
}

TEST_F(ReaderTest, ClientThatStoodStillWaitsForAnswersFirst) {
  send(1);
  sent();
  now_ += kSecond;
  reader_.poll(now_, effects_);
  EXPECT_TRUE(sent().empty());
  pass(25 * kMillisecond);
  EXPECT_EQ(sent().size(), 1u);
}

TEST_F(ReaderTest, PlacesAreUsedAgainUnderOtherNames) {
  std::set<std::uint64_t> sequences;
  for (int round = 0; round < 3; ++round) {
    std::vector<std::uint64_t> batch;
    while (reader_.in_use() < Reader::kWindow) batch.push_back(send());
    effects_.clear();
    for (const std::uint64_t each : batch) {
      EXPECT_TRUE(reader_.holds(each) && Reader::reads(each));
      EXPECT_TRUE(sequences.insert(each).second);
      answer(each, 0);
      EXPECT_FALSE(reader_.holds(each));
    }
  }
}

}  // namespace
}  // namespace annulus::consensus
