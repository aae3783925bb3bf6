// The refusals of a split and of a merge whose causes are hard to bring about in a running cluster.
#include "tools/cli/cluster/split_plan.h"

#include <gtest/gtest.h>
#include <unistd.h>

#include <fstream>

#include "consensus/membership/partitions.h"
#include "node/config/partitions.h"
#include "tools/cli/cluster/merge_plan.h"

namespace annulus::tools {
namespace {

using consensus::PartitionMask;

/// server1 and server2 have the lower half, and server3 the upper. Each uses 40 of its 80 MiB.
class SplitPlanTest : public testing::Test {
 protected:
  static constexpr PartitionMask kUpperHalf{0xff00};

  SplitPlanTest() {
    std::ofstream(path_) << R"(
[cluster]
id = 1
dissemination = "fanout"
durability = "disk"
hash_tags = true
[[servers]]
name = "server1"
host = "10.0.0.1"
[[servers]]
name = "server2"
host = "10.0.0.2"
[[servers]]
name = "server3"
host = "10.0.0.3"
)";
    config_ = load_config(path_).value();
    report_.members.versions =
        consensus::Versions::at_level(first_level_with(&consensus::Rules::can_grow));
    add_member("replica1", PartitionMask{0xff});
    add_member("replica2", PartitionMask{0xff});
    add_member("replica3", kUpperHalf);
  }
  void TearDown() override { unlink(path_.c_str()); }

  void add_member(const std::string& name, PartitionMask held) {
    const std::string address = dataplane::to_string(config_.cluster.find(name)->address);
    const auto index = static_cast<std::uint32_t>(report_.nodes.size());
    report_.members.replicas.push_back({{.address = address}, index, held});
    NodeReport node{{name, NodeKind::kReplica, address}};
    node.partitions = partitions_text(held);
    node.standing = NodeState::kExecutes;
    node.told.partitions = held;
    node.told.stores["kv"] = {.used_bytes = 40U << 20U, .limit_bytes = 89U << 20U};
    report_.nodes.push_back(node);
  }
  NodeStatus& told(std::size_t index) { return report_.nodes[index].told; }
  /// Returns an empty text if the lower half can be split.
  std::string refusal_of_split() const {
    const auto plan = plan_split(config_, report_, {{.host = "10.0.0.4"}}, "server1");
    return plan ? "" : plan.error().message;
  }
  /// Returns an empty text if the lower half can take the upper.
  std::string refusal_of_merge() const {
    const auto change =
        plan_merge(config_, {*config_.cluster.find("replica1"), *config_.cluster.find("replica2")},
                   kUpperHalf, report_.members, report_.nodes);
    return change ? "" : change.error().message;
  }

  const std::string path_ = testing::TempDir() + "split-" + std::to_string(getpid()) + ".toml";
  Config config_;
  ClusterReport report_;
};

TEST_F(SplitPlanTest, ASplitIsRefusedDuringAnotherSplitOrAMerge) {
  EXPECT_EQ(refusal_of_split(), "");
  MemberList& members = report_.members;
  members.replicas[2].keeps = PartitionMask{0x0f00};
  EXPECT_TRUE(refusal_of_split().starts_with("another split or merge"));
  members.replicas[2].keeps = {};
  members.merge.givers = kUpperHalf;
  EXPECT_TRUE(refusal_of_split().starts_with("another split or merge"));
}

TEST_F(SplitPlanTest, EveryReplicaThatTakesPartMustBeAbleToWrite) {
  told(2).cannot_write = true;
  EXPECT_EQ(refusal_of_split(), "");
  EXPECT_TRUE(refusal_of_merge().starts_with("replica3 cannot write"));
  told(1).cannot_write = true;
  EXPECT_TRUE(refusal_of_split().starts_with("server2 cannot write"));
  EXPECT_TRUE(refusal_of_merge().starts_with("replica2 cannot write"));
}

TEST_F(SplitPlanTest, TheCopyMayTakeFourFifthsOfANewMachine) {
  const ServerGroup group = server_groups(config_, report_).front();
  EXPECT_TRUE(expect_room_for_copy(group, "server4", {.memory_bytes = 50U << 20U}).ok());
  EXPECT_FALSE(expect_room_for_copy(group, "server4", {.memory_bytes = 49U << 20U}).ok());
}

TEST_F(SplitPlanTest, AMergeNeedsRoomForTheKeysOfBothGroupsAndAMargin) {
  EXPECT_EQ(refusal_of_merge(), "");
  told(2).stores["kv"].used_bytes = 41U << 20U;
  EXPECT_TRUE(refusal_of_merge().starts_with("the two groups hold 81 MiB"));
}

TEST_F(SplitPlanTest, AMergeGoesByTheFullestReplicaOfEachGroup) {
  told(1).stores["kv"].used_bytes = 41U << 20U;
  EXPECT_TRUE(refusal_of_merge().starts_with("the two groups hold 81 MiB"));
}

TEST_F(SplitPlanTest, AMergeNeedsNoRoomInAServiceToWhichItAddsNothing) {
  told(0).stores["btree"] = {.used_bytes = 100, .limit_bytes = 100};
  EXPECT_EQ(refusal_of_merge(), "");
}

}  // namespace
}  // namespace annulus::tools
