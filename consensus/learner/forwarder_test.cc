#include "consensus/learner/forwarder.h"

#include <gtest/gtest.h>

#include "consensus/membership/partitions.h"
#include "dataplane/local/local_transport.h"
#include "tests/support/frames.h"

namespace annulus::consensus {
namespace {

using namespace support;

/// The replicas of the first group are on the hosts of the three acceptors.
Configuration groups_of_three(std::uint32_t groups) {
  Configuration made = configuration(3, 3 * groups);
  made.dissemination = Dissemination::kFanout;
  for (std::uint32_t i = 0; i < made.learners.size(); ++i) {
    made.learners[i].partitions = PartitionMask{1U << i / 3};
    if (i < 3) made.learners[i].endpoint = {made.acceptors[i].endpoint.address, 4'001};
  }
  return made;
}

std::vector<int> parents_in(const Configuration& members, std::uint32_t coordinator = 0) {
  std::vector<int> parents;
  for (std::uint32_t i = 0; i < members.learners.size(); ++i) {
    const auto parent = forwarding_parent(members, acceptor_id(coordinator), i);
    parents.push_back(parent ? static_cast<int>(*parent) : -1);
  }
  return parents;
}

TEST(ForwardingTree, SparesTheCoordinatorsHostAndGivesNobodyMoreThanTwoChildren) {
  Configuration members = groups_of_three(4);
  EXPECT_EQ(parents_in(members), (std::vector{-1, -1, -1, 1, 1, 2, 2, 3, 3, 4, 4, 5}));
  members.learners[3].id = kNoNode;
  EXPECT_EQ(parents_in(members, 1), (std::vector{-1, -1, -1, -1, 0, 0, 2, 2, 4, 4, 5, 5}));
}

TEST(ForwardingTree, NeedsFanoutAndSeveralGroups) {
  std::vector<Configuration> cases(3, groups_of_three(2));
  cases[0].dissemination = Dissemination::kMulticast;
  for (LearnerMember& each : cases[1].learners) each.partitions = kAllPartitions;
  cases[2].acceptors.resize(1);
  for (const Configuration& members : cases) EXPECT_EQ(parents_in(members), std::vector(6, -1));
}

class ForwarderTest : public testing::Test {
 protected:
  static constexpr std::uint32_t kParent = 1;
  static constexpr std::uint32_t kChild = 3;

  ~ForwarderTest() override { switch_.clear(); }

  void tick_child() {
    child_.tick(acceptor_id(0), 0, now_, effects_);
    child_port_.send(now_, effects_);
    const std::span<Received> burst = parent_port_.receive(now_);
    for (const Received& in : burst) parent_.on_request(in, now_);
    Port::release(burst);
  }
  /// Gives a proposal to the parent, and returns how many frames reach the child.
  std::size_t propose(std::uint64_t instance, std::uint64_t round = 1) {
    parent_.pass_on(
        frames_.phase2a(at(instance), ballot(round), frames_.content(instance), Route(members_, 0)),
        now_);
    const std::span<Received> burst = child_port_.receive(now_);
    for (Received& in : burst) {
      EXPECT_TRUE(child_.accept(in, now_));
      EXPECT_EQ(in.from, members_.acceptors[0].endpoint);
    }
    Port::release(burst);
    return burst.size();
  }

  Frames frames_;
  const Configuration members_ = groups_of_three(2);
  Configuration parents_members_ = members_;
  const std::vector<Endpoint> endpoints_{members_.learners[kParent].endpoint,
                                         members_.learners[kChild].endpoint};
  dataplane::LocalSwitch switch_{endpoints_, {.mtu = 9'000, .link_depth = 256}};
  Port parent_port_{switch_.transport(0),
                    {kCluster, 0, learner_id(kParent), 1},
                    parents_members_,
                    support::kValueBytesMax};
  Port child_port_{switch_.transport(1),
                   {kCluster, 0, learner_id(kChild), 1},
                   members_,
                   support::kValueBytesMax};
  Forwarder parent_{parent_port_, kParent};
  Forwarder child_{child_port_, kChild};
  Effects effects_;
  Nanos now_ = kSecond;
};

TEST_F(ForwarderTest, PassesEachProposalOnOnceWhileTheChildAsks) {
  EXPECT_EQ(propose(1), 0U);
  tick_child();
  EXPECT_EQ(propose(2), 1U);
  EXPECT_EQ(propose(2), 0U);
  EXPECT_EQ(propose(2, 2), 1U);
  now_ += kSecond;
  EXPECT_EQ(propose(3, 2), 0U);
}

TEST_F(ForwarderTest, ChildOfASilentParentTurnsToTheCoordinator) {
  tick_child();
  EXPECT_FALSE(child_.is_supplied());
  propose(1);
  tick_child();
  EXPECT_TRUE(child_.is_supplied());
  now_ += 100 * kMillisecond;
  tick_child();
  EXPECT_FALSE(child_.is_supplied());
}

TEST_F(ForwarderTest, ServesNoChildOfAnotherConfiguration) {
  tick_child();
  ++parents_members_.epoch;
  parent_.on_configuration();
  now_ += 100 * kMillisecond;
  tick_child();
  EXPECT_EQ(propose(1), 0U);
}

}  // namespace
}  // namespace annulus::consensus
