// Feature levels in the membership: their encoding, and when a coordinator raises them.
#include "consensus/versions.h"

#include <gtest/gtest.h>

#include "consensus/coordinator/support_poll.h"
#include "consensus/stages/level_raise.h"
#include "consensus/test_level.h"
#include "tests/support/coordinator_fixture.h"
#include "tests/support/ring_fixture.h"

namespace annulus::consensus {
namespace {

using namespace support;

Change upgrade_to(const Versions& versions) {
  return {.operation = 7,
          .verb = ChangeVerb::kUpgrade,
          .kind = JoinKind::kAcceptor,
          .versions = versions};
}

Versions with_service(std::uint8_t id, std::uint16_t version) {
  Versions versions;
  versions.of[id] = version;
  return versions;
}

std::vector<std::byte> encoded(const Configuration& members) {
  std::vector<std::byte> bytes(kConfigurationBytesMax);
  bytes.resize(encode(members, bytes));
  return bytes;
}

TEST(Versions, AnUpgradeChangesNothingElseAndLowersNothing) {
  Configuration before = configuration(3);
  before.merge.number = 2;
  before.versions = with_service(3, 5);
  before.learners[0].partitions = PartitionMask{3};
  before.learners[0].keeps = PartitionMask{1};
  const auto bytes = encoded(changed(before, upgrade_to(with_service(1, 2)), at(40), at(5)));
  ASSERT_TRUE(valid_configuration(bytes));
  const Configuration after = decode(bytes, {});
  EXPECT_EQ(after.versions.of_service(1), 2);
  EXPECT_EQ(after.versions.of_service(3), 5);
  EXPECT_EQ(after.versions.of_service(200), 1);
  EXPECT_EQ(after.merge, before.merge);
  EXPECT_EQ(after.learners, before.learners);
  EXPECT_EQ(judge(after, {8, ChangeVerb::kUpgrade}), ChangeVerdict::kDone);
}

TEST(Versions, TheLevelOfALaterReleaseIsReadWhateverThatAppends) {
  Configuration members = configuration(3);
  members.versions = with_service(1, 2);
  std::vector<std::byte> bytes = encoded(members);
  bytes.resize(bytes.size() + 9);
  EXPECT_FALSE(valid_configuration(bytes));
  members.versions = Versions::at_level(kNewestLevel + 5);
  bytes = encoded(members);
  EXPECT_FALSE(valid_configuration(std::span(bytes).first(bytes.size() - 1)));
  bytes.resize(bytes.size() + 9);
  EXPECT_EQ(versions_in(bytes).level(), kNewestLevel + 5);
}

TEST(Versions, AnUpgradeWaitsForAMerge) {
  Configuration members = configuration(3);
  members.merge = {1, PartitionMask{1}, PartitionMask{2}};
  EXPECT_EQ(judge(members, upgrade_to(with_service(1, 2))), ChangeVerdict::kBusy);
}

TEST(Versions, ARefusalNamesWhatIsLacking) {
  const VersionSupport support{with_service(2, 3), with_service(2, 4)};
  EXPECT_FALSE(support.refusal(with_service(2, 3)));
  EXPECT_TRUE(support.refusal(with_service(2, 5))->starts_with("uses version 5 of service 2"));
  EXPECT_TRUE(support.refusal(with_service(2, 2))->starts_with("still needs version 2"));
  EXPECT_TRUE(support.refusal(Versions::at_level(9))->starts_with("uses feature level 9"));
}

using UpgradeProposal = CoordinatorTest;

TEST_F(UpgradeProposal, WaitsUntilAllBeforeItIsDecided) {
  start(3);
  elect();
  submit(1, 2);
  turn();
  ASSERT_EQ(coordinator_->intake().change(upgrade_to(with_service(1, 2)), now_),
            ChangeVerdict::kAllowed);
  submit(3, 3);
  vote_for(1, 1);
  turn();
  EXPECT_EQ(coordinator_->term().next, at(3));
  vote_for(2, 2);
  turn();
  ASSERT_EQ(coordinator_->term().next, at(4));
  EXPECT_TRUE(acceptor_->window().accepted(at(3)).value->membership());
}

TEST_F(UpgradeProposal, IsTheFirstValueOfANewCluster) {
  start(3, {.founding_versions = with_service(1, 2)});
  elect();
  EXPECT_EQ(coordinator_->term().next, at(1));
  submit(1, 1);
  turn();
  ASSERT_EQ(coordinator_->term().next, at(2));
  EXPECT_TRUE(acceptor_->window().accepted(at(1)).value->membership());
}

TEST_F(UpgradeProposal, IsNotMadeUnaskedInAClusterThatHasOrderedAnything) {
  start(3, {.founding_versions = with_service(1, 2)});
  coordinator_->start(now_, effects_);
  const Content first = frames_.content(1);
  promise(1, {accepted(at(1), Ballot{1}, first.value)});
  value(1, at(1), Ballot{1}, first);
  turn();
  vote_for(1, 1);
  pass(kMillisecond);
  EXPECT_EQ(coordinator_->term().next, at(2));
  EXPECT_FALSE(acceptor_->window().accepted(at(1)).value->membership());
}

class LevelRaiseTest : public support::CoordinatorTest {
 protected:
  /// The cluster has ordered one value at the first level.
  LevelRaiseTest() {
    start(3, {.least_versions = Versions::at_level(kOldestServedLevel)});
    elect();
    submit(1, 1);
    turn();
    vote_for(1, 1);
    turn();
    raise_.emplace(configuration_, identity_, *coordinator_);
  }
  void poll_for(Nanos time) {
    for (const Nanos end = now_ + time; now_ < end; now_ += kMillisecond) {
      effects_.clear();
      raise_->poll(true, now_, effects_);
      const auto asked = sent(effects_, MessageType::kSupportAsk);
      if (!asked.empty()) question_ = message_of<SupportAsk>(*asked[0]);
      coordinator_->flush(now_, effects_);
    }
  }
  void answer(NodeId sender, std::uint16_t level) {
    const SupportAnswer answer{question_, to_wire(Versions::at_level(level))};
    EXPECT_TRUE(raise_->on_frame(frames_.frame(sender, MessageType::kSupportAnswer, answer), now_,
                                 effects_));
  }
  void acceptors_answer() {
    poll_for(kMillisecond);
    answer(acceptor_id(1), kNewestLevel);
    answer(acceptor_id(2), kNewestLevel);
  }
  /// Returns 0 unless the second value is an upgrade.
  std::uint16_t proposed_level() const {
    if (coordinator_->term().next == at(2)) return 0;
    EXPECT_EQ(coordinator_->term().next, at(3));
    EXPECT_TRUE(acceptor_->window().accepted(at(2)).value->membership());
    return versions_in(acceptor_->window().accepted(at(2)).bytes->bytes()).level();
  }

  PortIdentity identity_{.node = acceptor_id(0), .epoch = 5};
  std::optional<LevelRaise> raise_;
  SupportAsk question_{};
};

TEST_F(LevelRaiseTest, GoesAheadOfEveryClientAsSoonAsAllMembersHaveThisRelease) {
  submit(2, 2);
  acceptors_answer();
  poll_for(50 * kMillisecond);
  EXPECT_EQ(proposed_level(), 0);
  for (const LearnerMember& each : configuration_.learners) answer(each.id, kNewestLevel);
  poll_for(50 * kMillisecond);
  EXPECT_EQ(proposed_level(), kOldestServedLevel);
}

TEST_F(LevelRaiseTest, WaitsOnlyAWhileForASilentMember) {
  acceptors_answer();
  poll_for(LevelRaise::kPatience - 50 * kMillisecond);
  EXPECT_EQ(proposed_level(), 0);
  poll_for(100 * kMillisecond);
  EXPECT_EQ(proposed_level(), kOldestServedLevel);
}

TEST_F(LevelRaiseTest, TimeInWhichTheNodeStoodStillIsNoSilenceOfOthers) {
  acceptors_answer();
  now_ += 2 * LevelRaise::kPatience;
  poll_for(50 * kMillisecond);
  EXPECT_EQ(proposed_level(), 0);
}

TEST_F(LevelRaiseTest, IsNotMadeBesideAnOlderRelease) {
  acceptors_answer();
  answer(learner_id(0), kNewestLevel - 1);
  poll_for(2 * LevelRaise::kPatience);
  EXPECT_EQ(proposed_level(), 0);
  EXPECT_TRUE(raise_->older_member().has_value());
}

TEST_F(LevelRaiseTest, AnswersFromBeforeAnInterruptionDoNotCount) {
  acceptors_answer();
  for (const LearnerMember& each : configuration_.learners) answer(each.id, kNewestLevel);
  raise_->poll(false, now_, effects_);
  poll_for(50 * kMillisecond);
  EXPECT_EQ(proposed_level(), 0);
}

TEST_F(LevelRaiseTest, AnOlderReleaseThatKnowsLaterMembersIsNoReasonToStop) {
  acceptors_answer();
  const SupportAnswer older{question_, to_wire(Versions::at_level(kNewestLevel - 1))};
  Received in = frames_.frame(learner_id(0), MessageType::kSupportAnswer, older);
  dataplane::FrameHeader header = *in.frame.header;
  header.config_epoch = configuration_.epoch + 1;
  in.frame.header = &header;
  raise_->on_frame(in, now_, effects_);
  EXPECT_FALSE(raise_->older_member().has_value());
}

TEST_F(LevelRaiseTest, LeavesTheAnswersToAnOperatorsUpgradeAlone) {
  const SupportAnswer other{{identity_.epoch, 1}, to_wire(Versions::at_level(kNewestLevel))};
  EXPECT_FALSE(raise_->on_frame(frames_.frame(learner_id(0), MessageType::kSupportAnswer, other),
                                now_, effects_));
}

TEST_F(LevelRaiseTest, AReplicasValueIsOrderedBeforeIt) {
  Content of_replica = frames_.content(1);
  of_replica.value.id.proposer = learner_id(0);
  submit(of_replica);
  turn();
  ASSERT_EQ(coordinator_->term().next, at(3));
  EXPECT_EQ(acceptor_->window().accepted(at(2)).value->id.proposer, learner_id(0));
}

class OldLevelRingTest : public RingTest {
 protected:
  /// The first value of a client founds the cluster, and is ordered.
  void found(std::uint16_t level, std::uint16_t least_level) {
    AcceptorNodeOptions options;
    options.coordinator.founding_versions = Versions::at_level(level);
    options.coordinator.least_versions = Versions::at_level(least_level);
    start(Dissemination::kFanout, options);
    run(200);
    submit(1, 100);
    ASSERT_TRUE(is_delivered(1));
  }
  bool is_delivered(std::uint64_t sequence) {
    const auto is_there = [&] { return std::ranges::count(delivered_[0], sequence) != 0; };
    for (int i = 0; i < 100 && !is_there(); ++i) run(10, 100 * kMicrosecond);
    return is_there();
  }
  std::uint16_t level() const { return versions_in(ring_->acceptors[0]->board().read()).level(); }

  /// Sends a batch of reads to the first learner, and returns whether the workers get it.
  template <typename Message>
  bool is_read_executed(MessageType type, Message read) {
    Slice bytes = pool_.allocate();
    bytes.truncate(8);
    std::memset(bytes.mutable_data(), 0, 8);
    read.value = to_wire(
        Value{{kNoNode, 9, ++read_last_}, dataplane::hash_bytes(bytes.bytes()), kAllPartitions, 8});
    read.fragment = to_wire(cut(8, ring_->fragment, 0));
    Effects effects;
    effects.send_now(LocalRing::endpoint(LocalRing::kAcceptors), type, read).payload = bytes;
    port_->send(now_, effects);
    return is_delivered(read_last_);
  }

  std::uint64_t read_last_ = 1'000;
};

TEST_F(OldLevelRingTest, ANewClusterIsFoundedAtItsOwnLevelByAClientsValue) {
  found(kNewestLevel, kOldestServedLevel);
  EXPECT_EQ(level(), kNewestLevel);
}

TEST_F(OldLevelRingTest, DataOfTheInitialMembersIsRaisedAndAWaitingValueFollows) {
  found(kOldestLevel, kOldestServedLevel);
  ASSERT_EQ(level(), kOldestLevel);
  submit(2, 100);
  EXPECT_TRUE(is_delivered(2));
  EXPECT_EQ(level(), kOldestServedLevel);
}

TEST_F(OldLevelRingTest, AReplicaExecutesNoReadUntilTheLevelIsServed) {
  found(kOldestServedLevel - 1, kOldestLevel);
  const StaleRead stale{{}, {}, raw(kFirstInstance)};
  EXPECT_FALSE(is_read_executed(MessageType::kRead, Query{}));
  EXPECT_FALSE(is_read_executed(MessageType::kStaleRead, stale));
  ASSERT_TRUE(ring_->acceptors[0]->pending_changes().add(
      upgrade_to(Versions::at_level(kOldestServedLevel))));
  run(500, kMillisecond);
  ASSERT_EQ(level(), kOldestServedLevel);
  EXPECT_TRUE(is_read_executed(MessageType::kRead, Query{}));
  EXPECT_TRUE(is_read_executed(MessageType::kStaleRead, stale));
}

class SupportPollTest : public testing::Test {
 protected:
  static Versions next_release() {
    Versions versions = with_service(1, 2);
    versions.of[0] = kTestLevel;
    return versions;
  }
  bool all_support() {
    effects_.clear();
    const bool result = poll_.all_support(next_release(), now_, effects_);
    const auto asked = sent(effects_, MessageType::kSupportAsk);
    if (!asked.empty()) question_ = message_of<SupportAsk>(*asked[0]);
    return result;
  }
  void answer(NodeId sender, const Versions& newest) {
    poll_.on_answer(frames_.frame(sender, MessageType::kSupportAnswer,
                                  SupportAnswer{question_, to_wire(newest)}));
  }
  void all_but_the_first_replica_answer() {
    answer(acceptor_id(1), Versions::at_level(kTestLevel));
    answer(acceptor_id(2), Versions::at_level(kTestLevel));
    for (std::uint32_t i = 1; i < members_.learners.size(); ++i) {
      answer(learner_id(i), next_release());
    }
  }

  Frames frames_;
  Effects effects_;
  const Configuration members_ = configuration(3);
  PortIdentity asker_{.node = acceptor_id(0), .epoch = 5, .support = {.newest = next_release()}};
  SupportPoll poll_{members_, asker_};
  SupportAsk question_{};
  Nanos now_ = kSecond;
};

TEST_F(SupportPollTest, NeedsEveryMemberAndTheServicesOfEveryReplica) {
  EXPECT_FALSE(all_support());
  all_but_the_first_replica_answer();
  EXPECT_FALSE(all_support());
  EXPECT_EQ(sent(effects_, MessageType::kSupportAsk).size(), 1U);
  answer(learner_id(0), Versions::at_level(kTestLevel));
  EXPECT_FALSE(all_support());
  answer(learner_id(0), next_release());
  EXPECT_TRUE(all_support());
  asker_.support = {};
  EXPECT_FALSE(all_support());
}

TEST_F(SupportPollTest, OldAnswersDoNotCount) {
  EXPECT_FALSE(all_support());
  all_but_the_first_replica_answer();
  const SupportAsk old = question_;
  now_ += SupportPoll::kRound;
  EXPECT_FALSE(all_support());
  answer(learner_id(0), next_release());
  question_ = old;
  all_but_the_first_replica_answer();
  EXPECT_FALSE(all_support());
}

}  // namespace
}  // namespace annulus::consensus
