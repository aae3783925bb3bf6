#include "node/server/reporter/status_log.h"

#include <gtest/gtest.h>

#include "node/server/health/node_faults.h"

namespace annulus::tools {
namespace {

class StatusLogTest : public ::testing::Test {
 protected:
  /// The file lists the second acceptor, but not the replica.
  void become_acceptor() {
    const dataplane::Endpoint other{0x7f000002, 7000};
    cluster_.nodes = {{.name = "acceptor2", .address = other}};
    node_.kind = NodeKind::kAcceptor;
    node_.acceptor = NodeSnapshot::Acceptor{};
    node_.acceptor->members.acceptors = {{consensus::NodeId{1}}, {consensus::NodeId{2}, other}};
    node_.acceptor->members.learners = {{consensus::NodeId{4}, {0x7f000004, 7001}}};
  }
  std::string lines_after(int seconds) {
    now_ += std::chrono::seconds(seconds);
    std::string all;
    for (const StatusLog::Line& line : log_.note(node_, "waits", now_)) {
      all += (line.is_error ? "error: " : "") + line.text + "\n";
    }
    return all;
  }

  ClusterConfig cluster_;
  StatusLog log_{cluster_};
  NodeSnapshot node_{NodeKind::kReplica};
  StatusLog::Clock::time_point now_;
};

TEST_F(StatusLogTest, LogsAFaultWhenItComesAndGoesButNoWarning) {
  node_.faults = {{"cluster.disk_hangs"}, {"tls.reload_failing"}};
  EXPECT_EQ(lines_after(1), "error: " + fault_sentence("cluster.disk_hangs") + "\n");
  EXPECT_EQ(lines_after(1), "");
  node_.faults = {};
  EXPECT_EQ(lines_after(1), "the fault 'disk_hangs' has cleared\n");
  EXPECT_EQ(lines_after(1), "");
}

TEST_F(StatusLogTest, FollowsTheCoordinator) {
  become_acceptor();
  EXPECT_EQ(lines_after(1), "");
  NodeFigures::Order& order = node_.figures.order;
  order = {consensus::NodeId{1}, true, 1, 42};
  EXPECT_EQ(lines_after(1), "became the coordinator (leader) at about instance 42\n");
  order.coordinator = consensus::NodeId{2};
  order.coordinates = false;
  EXPECT_EQ(lines_after(1), "is no longer the coordinator\nthe coordinator is now acceptor2\n");
  order.coordinator = consensus::kNoNode;
  EXPECT_EQ(lines_after(1), "");
  order.coordinator = consensus::NodeId{2};
  EXPECT_EQ(lines_after(1), "");
  order.elections_won = 2;
  EXPECT_EQ(lines_after(1), "became the coordinator (leader) at about instance 42\n");
}

TEST_F(StatusLogTest, NamesWhoHoldsAHalfFullLogOnceAMinute) {
  become_acceptor();
  node_.figures.log = {.floor = 7, .floor_held_by = consensus::NodeId{4}, .full_percent = 49};
  EXPECT_EQ(lines_after(1), "");
  node_.figures.log.full_percent = 50;
  const char* const line =
      "its log is 50 % full, and kept from instance 7 on, for 127.0.0.4:7001\n";
  EXPECT_EQ(lines_after(1), line);
  EXPECT_EQ(lines_after(59), "");
  EXPECT_EQ(lines_after(1), line);
}

TEST_F(StatusLogTest, LogsANewCheckpointAtMostOnceAMinute) {
  node_.figures.checkpoints = {.instance = 5, .bytes = 3 << 19};
  node_.checkpoints.age_seconds = 2;
  EXPECT_EQ(lines_after(1), "has a checkpoint of 1.5 MiB, 2 s old, to instance 5\n");
  node_.figures.checkpoints.instance = 6;
  EXPECT_EQ(lines_after(59), "");
  EXPECT_EQ(lines_after(1), "has a checkpoint of 1.5 MiB, 2 s old, to instance 6\n");
  EXPECT_EQ(lines_after(60), "");
}

TEST_F(StatusLogTest, LogsARecoveryEveryFiveSeconds) {
  node_.recovery = {.seconds_left = 9, .progress = "1 % of 9 MB"};
  EXPECT_EQ(lines_after(1), "loads its state: 1 % of 9 MB\n");
  node_.recovery.gets_nothing = true;
  EXPECT_EQ(lines_after(4), "");
  EXPECT_EQ(lines_after(1), "waits\n");
}

TEST_F(StatusLogTest, LogsPartitionsUnlessTheReplicaHoldsAll) {
  cluster_.partitions = 4;
  node_.figures.execution.partitions = consensus::first_partitions(4);
  EXPECT_EQ(lines_after(1), "");
  node_.figures.execution.partitions = consensus::first_partitions(2);
  EXPECT_EQ(lines_after(1), "holds partitions 0-1\n");
  EXPECT_EQ(lines_after(1), "");
}

}  // namespace
}  // namespace annulus::tools
