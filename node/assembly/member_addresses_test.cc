// How members that an earlier release admitted are matched with their tables: member_addresses.h.
#include "node/assembly/member_addresses.h"

#include <gtest/gtest.h>

#include <cstdlib>
#include <filesystem>

#include "consensus/membership/membership.h"

namespace annulus::tools {
namespace {

TEST(MemberAddresses, MembersOfEarlierReleasesMoveOnceTheyWereSeenInPlace) {
  using consensus::NodeId;
  std::string directory = std::filesystem::temp_directory_path() / "annulus-XXXXXX";
  ASSERT_NE(mkdtemp(directory.data()), nullptr);
  const consensus::Configuration stored{
      .epoch = 3,
      .acceptors = {{NodeId{consensus::kFirstAssignedId + 2}, {1, 10}, 77}},
      .learners = {{NodeId{consensus::kFirstAssignedId + 3}, {1, 20}, {}, 88}}};
  consensus::RecoveredAcceptor known{.incarnation = 77};
  known.configuration.resize(consensus::kConfigurationBytesMax);
  known.configuration.resize(encode(stored, known.configuration));
  const auto start_at = [&](std::uint16_t acceptor, std::uint16_t replica) {
    ClusterConfig cluster;
    cluster.nodes = {{NodeKind::kAcceptor, NodeId{1}, "acceptor1", {1, acceptor}},
                     {NodeKind::kReplica, NodeId{2}, "replica1", {1, replica}}};
    cluster.nodes[0].directory = directory;
    return load_address_book(cluster, cluster.nodes[0], known);
  };

  EXPECT_NE(start_at(11, 21).error().message.find("with the former addresses"), std::string::npos);
  EXPECT_TRUE(start_at(10, 20));
  const auto swapped = start_at(20, 10);
  std::filesystem::remove_all(directory);
  ASSERT_TRUE(swapped);
  EXPECT_EQ(swapped->apply(stored).acceptors[0].endpoint.port, 20);
  EXPECT_EQ(swapped->apply(stored).learners[0].endpoint.port, 10);
}

TEST(MemberAddresses, ASwapWithAnInitialMemberBeforeThatCanBeUndone) {
  using consensus::NodeId;
  std::string directory = std::filesystem::temp_directory_path() / "annulus-XXXXXX";
  ASSERT_NE(mkdtemp(directory.data()), nullptr);
  const consensus::Configuration stored{
      .epoch = 2,
      .acceptors = {{NodeId{1}, {1, 10}}},
      .learners = {{NodeId{2}, {1, 20}},
                   {NodeId{consensus::kFirstAssignedId + 2}, {1, 30}, {}, 88}}};
  consensus::RecoveredAcceptor known;
  known.configuration.resize(consensus::kConfigurationBytesMax);
  known.configuration.resize(encode(stored, known.configuration));
  const auto ports_at = [&](std::uint16_t initial, std::uint16_t joiner) {
    ClusterConfig cluster;
    cluster.nodes = {{NodeKind::kAcceptor, NodeId{1}, "acceptor1", {1, 10}},
                     {NodeKind::kReplica, NodeId{2}, "replica1", {1, initial}},
                     {NodeKind::kReplica, NodeId{3}, "replica2", {1, joiner}}};
    cluster.nodes[0].directory = directory;
    cluster.nodes[2].joins = true;
    const auto members = load_address_book(cluster, cluster.nodes[0], known)->apply(stored);
    return std::pair<int, int>(members.learners[0].endpoint.port,
                               members.learners[1].endpoint.port);
  };

  EXPECT_EQ(ports_at(30, 20), std::pair(30, 0));
  EXPECT_EQ(ports_at(20, 30), std::pair(20, 30));
  EXPECT_EQ(ports_at(30, 20), std::pair(30, 20));
  std::filesystem::remove_all(directory);
}

}  // namespace
}  // namespace annulus::tools
