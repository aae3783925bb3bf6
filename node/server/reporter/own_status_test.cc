#include "node/server/reporter/own_status.h"

#include <gtest/gtest.h>

#include "consensus/wire/greeting_messages.h"
#include "node/server/status/status_json.h"

namespace annulus::tools {
namespace {

class OwnStatusTest : public ::testing::Test {
 protected:
  NodeStatus status() const {
    return running_status(cluster_, {.kind = snapshot_.kind, .name = "node1"}, snapshot_);
  }
  void become_acceptor() {
    snapshot_.kind = NodeKind::kAcceptor;
    snapshot_.acceptor = NodeSnapshot::Acceptor{};
  }

  ClusterConfig cluster_;
  NodeSnapshot snapshot_{NodeKind::kReplica};
};

TEST_F(OwnStatusTest, AnAcceptorHasALogOnlyOnDisk) {
  become_acceptor();
  snapshot_.figures.log.full_percent = 30;
  EXPECT_FALSE(status().log);
  cluster_.durability = Durability::kDisk;
  EXPECT_EQ(status().log.value().full_percent, 30U);
  EXPECT_FALSE(status().position);
}

TEST_F(OwnStatusTest, AClockErrorBelowASecondIsLeftOut) {
  become_acceptor();
  snapshot_.figures.order.clock_ahead_ms = -999;
  EXPECT_EQ(status().clock_ahead_ms, 0);
  snapshot_.figures.order.clock_ahead_ms = -1'000;
  EXPECT_EQ(status().clock_ahead_ms, -1'000);
}

TEST_F(OwnStatusTest, AReplicaShowsTheProgressOfLoadingAndThenOfWriting) {
  NodeFigures& figures = snapshot_.figures;
  figures.order.is_recovering = true;
  figures.transfer.bytes_loaded = 10;
  figures.checkpoints.bytes_written = 20;
  EXPECT_TRUE(status().recovering);
  EXPECT_EQ(status().loaded_bytes, 10U);
  EXPECT_EQ(status().stored_bytes, 0U);
  figures.checkpoints.is_owed = true;
  EXPECT_FALSE(status().recovering);
  EXPECT_EQ(status().loaded_bytes, 0U);
  EXPECT_EQ(status().stored_bytes, 20U);
  figures.checkpoints.failed = 1;
  EXPECT_EQ(status().stored_bytes, 0U);
  EXPECT_FALSE(status().checkpoint);
}

TEST_F(OwnStatusTest, AReplicaSpeaksForTheProxyOfItsServer) {
  snapshot_.process_refused_at_border = 5;
  EXPECT_EQ(status().refused_at_border, 0U);
  cluster_.servers = {{"server1", {"node1"}}};
  EXPECT_EQ(status().refused_at_border, 5U);
  become_acceptor();
  EXPECT_EQ(status().refused_at_border, 0U);
}

TEST_F(OwnStatusTest, OnlyOneOfSeveralGroupsShowsItsRateAndServer) {
  cluster_.partitions = 4;
  cluster_.servers = {{"server1", {"node1"}}};
  snapshot_.executed_per_second = 8;
  snapshot_.figures.execution.partitions = consensus::first_partitions(4);
  EXPECT_FALSE(status().executed_per_second);
  snapshot_.figures.execution.partitions = consensus::first_partitions(2);
  EXPECT_EQ(status().executed_per_second.value(), 8U);
  EXPECT_EQ(status().server, "server1");
}

TEST_F(OwnStatusTest, SilentNodesAreLeftOutOfAFullFrameBeforeTheStores) {
  const auto published = [this] {
    const std::string text = status_for_frame(status());
    EXPECT_LE(text.size(), consensus::kSettingsBytesMax);
    return read_status<NodeStatus>(text).value();
  };
  for (int i = 0; i < 100; ++i) snapshot_.contacts.silent["127.0.0.1:" + std::to_string(i)] = 1;
  snapshot_.figures.execution.stores["kv"] = {1, 2};
  EXPECT_FALSE(published().silent.empty());
  EXPECT_EQ(published().stores.size(), 1U);
  for (int i = 0; i < 100; ++i) snapshot_.figures.execution.stores[std::to_string(i)] = {1, 2};
  EXPECT_TRUE(published().stores.empty());
}

}  // namespace
}  // namespace annulus::tools
