#include "tools/cli/backup/backup_sources.h"

#include <gtest/gtest.h>

namespace annulus::tools {
namespace {

class BackupSourcesTest : public testing::Test {
 protected:
  static constexpr std::uint64_t kStateBytes = std::uint64_t{600} << 20U;

  BackupSourcesTest() {
    NodeAnswer& acceptor = answers_.nodes.emplace_back();
    acceptor.address = "127.0.0.1:4000";
    acceptor.told.coordinates = true;
    acceptor.told.membership.standing = NodeState::kMember;
    for (const std::string number : {"1", "2"}) {
      NodeAnswer& replica = answers_.nodes.emplace_back();
      replica.kind = NodeKind::kReplica;
      replica.address = "127.0.0." + number + ":4001";
      replica.told.name = "replica" + number;
      replica.told.position = 7;
      replica.told.stores = {{"kv", {kStateBytes / 2, 0}}, {"btree", {kStateBytes / 2, 0}}};
      cluster_.nodes.push_back(
          {.kind = NodeKind::kReplica, .address = *dataplane::parse_endpoint(replica.address)});
    }
  }

  /// Returns the name of the source, or the error.
  std::string plan() const {
    const auto made = plan_backup(cluster_, answers_, {}, false);
    return made ? made->sources.front().name : made.error().message;
  }

  ClusterConfig cluster_;
  ClusterAnswers answers_;
};

TEST_F(BackupSourcesTest, AReplicaWithoutADiskIsAskedOnlyIfACopyFitsItsMemory) {
  answers_.nodes[2].told.memory_free_bytes = kStateBytes;
  EXPECT_EQ(plan(), "replica2");
  answers_.nodes[2].told.memory_free_bytes = kStateBytes - 1;
  EXPECT_EQ(plan(), "replica1");
  answers_.nodes[1].told.memory_free_bytes = std::uint64_t{100} << 20U;
  answers_.nodes[2].told.memory_free_bytes = std::uint64_t{100} << 20U;
  EXPECT_NE(plan().find("replica2 has no disk, and only 100 MiB of free memory for a copy of its "
                        "600 MiB"),
            std::string::npos)
      << plan();
}

}  // namespace
}  // namespace annulus::tools
