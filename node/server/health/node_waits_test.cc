#include "node/server/health/node_waits.h"

#include <gtest/gtest.h>

namespace annulus::tools {
namespace {

/// Each test begins with a node that works, and adds ever more important reasons to wait.
class NodeWaitsTest : public ::testing::Test {
 protected:
  NodeWaitsTest() {
    node_.contacts = {.acceptors = 3, .acceptors_heard = 3, .has_majority = true};
    node_.figures.order.coordinator = consensus::NodeId{1};
  }
  void become_acceptor() {
    node_.kind = NodeKind::kAcceptor;
    node_.acceptor =
        NodeSnapshot::Acceptor{.membership = {.standing = NodeState::kMember, .settled = true}};
  }
  void become_replica() {
    node_.kind = NodeKind::kReplica;
    node_.has_worker_run = true;
    node_.recovery.has_replayed = true;
  }
  void lose_majority() { node_.contacts = {.acceptors = 3, .acceptors_heard = 1}; }
  std::string waits() const { return node_waits(node_); }

  NodeSnapshot node_;
};

TEST_F(NodeWaitsTest, AnAcceptorNamesItsMostImportantReason) {
  become_acceptor();
  EXPECT_EQ(waits(), "");
  node_.figures.order.coordinator = consensus::kNoNode;
  EXPECT_EQ(waits(), "waits for an acceptor that coordinates");
  node_.log.stays_full = true;
  EXPECT_EQ(waits(), "waits for free space in its log");
  node_.acceptor->membership.settled = false;
  EXPECT_EQ(waits(), "waits to learn what was decided before it joined");
  node_.acceptor->doubts_copied_log = true;
  EXPECT_EQ(waits(),
            "has a copied log, which may lack votes, and waits for the other acceptors: start them "
            "all, or see \"Losing a majority\" in the manual");
  node_.figures.log.is_stalled = true;
  EXPECT_EQ(waits(), "waits for its disk");
  node_.acceptor->membership.standing = NodeState::kMajorityLost;
  EXPECT_EQ(waits(), "cannot be admitted: too many acceptors have lost their votes");
  lose_majority();
  EXPECT_EQ(waits(), "waits for a majority of the acceptors: it hears 1 of 3");
  node_.acceptor->membership.standing = NodeState::kJoining;
  EXPECT_EQ(waits(), "waits to be admitted");
}

TEST_F(NodeWaitsTest, AReplicaNamesItsMostImportantReason) {
  const std::string left_behind =
      "is left behind, because it is slower than the cluster: check its network link, its disk and "
      "its CPUs, or lower the rate of writes";
  NodeFigures& figures = node_.figures;
  become_replica();
  EXPECT_EQ(waits(), "");
  figures.order.decided = 5'000;
  figures.order.is_recovering = figures.checkpoints.is_owed = true;
  EXPECT_EQ(waits(),
            "has its state in memory only: keep the other replicas' disks until it has written a "
            "checkpoint");
  figures.order.is_history_unconfirmed = true;
  EXPECT_EQ(waits(), "checks its state against the acceptors' logs");
  figures.checkpoints.is_owed = false;
  EXPECT_EQ(waits(), "recovers its state");
  node_.recovery.progress = "5 % of 100 MB, about 20 s left";
  EXPECT_EQ(waits(), "recovers its state: 5 % of 100 MB, about 20 s left");
  figures.order.is_falling_behind = true;
  EXPECT_EQ(waits(), "recovers its state, but " + left_behind);
  figures.order.is_recovering = false;
  EXPECT_EQ(waits(), left_behind);
  node_.recovery.gets_nothing = true;
  EXPECT_EQ(waits(), "lacks its state, and no replica provides it: start a replica that has it");
  node_.has_worker_run = false;
  EXPECT_EQ(waits(), "is starting");
  figures.order.coordinator = consensus::kNoNode;
  EXPECT_EQ(waits(), "waits for an acceptor that coordinates");
  lose_majority();
  EXPECT_EQ(waits(), "waits for a majority of the acceptors: it hears 1 of 3");
}

TEST_F(NodeWaitsTest, AReplicaMayLagALittleOnlyAfterItsReplay) {
  become_replica();
  node_.figures.order.delivered = 100;
  node_.figures.order.decided = 100 + kCaughtUpLagMax;
  EXPECT_EQ(waits(), "");
  ++node_.figures.order.decided;
  EXPECT_EQ(waits(), "catches up: 1025 instances are left");
  node_.recovery.has_replayed = false;
  node_.figures.order.decided = 100;
  node_.figures.execution.instance = 97;
  EXPECT_EQ(waits(), "catches up: 3 instances are left");
  node_.figures.execution.instance = 101;
  EXPECT_EQ(waits(), "catches up: 0 instances are left");
}

TEST_F(NodeWaitsTest, AProxyNeedsAnAnswerAndMustBeReady) {
  node_.kind = NodeKind::kProxy;
  EXPECT_EQ(waits(), "waits for a replica's answer");
  node_.figures.proxy.has_had_answer = true;
  EXPECT_EQ(waits(), "waits until it can get commands ordered");
  node_.figures.proxy.is_ready = true;
  EXPECT_EQ(waits(), "");
}

TEST_F(NodeWaitsTest, WithoutAnOrderOnlyAProxyWaits) {
  node_ = {.kind = NodeKind::kReplica, .is_ordered = false};
  EXPECT_EQ(waits(), "");
  node_.kind = NodeKind::kProxy;
  EXPECT_EQ(waits(), "waits for a replica's answer");
}

TEST_F(NodeWaitsTest, ASlowCommandIsNotMistakenForALostMajority) {
  become_replica();
  lose_majority();
  node_.figures.slow_command = NodeFigures::SlowCommand{"SORT", 4'900};
  EXPECT_EQ(waits(), "has been executing SORT for 4 s; see \"A slow command\" in the manual");
}

}  // namespace
}  // namespace annulus::tools
