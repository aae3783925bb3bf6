#include "dataplane/dpdk/group_table.h"

#include <gtest/gtest.h>

#include <vector>

#include "dataplane/dpdk/net_stack.h"

namespace annulus::dataplane {
namespace {

class GroupTableTest : public testing::Test, public PacketSink {
 public:
  void send_packet(std::span<const std::byte> packet) override {
    last_sent.assign(packet.begin(), packet.end());
  }

 protected:
  static constexpr std::uint32_t kReported = 0xef4d0001;

  /// The frame with which a node reports the group.
  std::vector<std::byte> report_of(std::uint32_t group) {
    NetStack stack({{2, 0, 0, 0, 0, 1}}, 0x0a4d0001, 1500, *this);
    stack.join(group);
    stack.tick(0);
    return last_sent;
  }

  std::vector<std::byte> last_sent;
  GroupTable table;
};

TEST_F(GroupTableTest, AReportedGroupGoesToItsMembersAndOthersGoEverywhere) {
  table.snoop(report_of(kReported), 0);
  table.snoop(report_of(kReported), 31);
  table.snoop(report_of(0xe0000016), 2);
  EXPECT_EQ(table.members(multicast_mac(kReported)), 0x80000001U);
  EXPECT_EQ(table.members(multicast_mac(kReported + 1)), GroupTable::kAllPorts);
  EXPECT_EQ(table.members(multicast_mac(0xe0000016)), GroupTable::kAllPorts);
  EXPECT_EQ(table.members(kBroadcastMac), GroupTable::kAllPorts);
}

TEST_F(GroupTableTest, ATruncatedReportTeachesNothing) {
  const std::vector<std::byte> report = report_of(kReported);
  for (std::size_t bytes = 0; bytes < report.size(); ++bytes) {
    table.snoop(std::span{report}.first(bytes), 0);
  }
  EXPECT_EQ(table.members(multicast_mac(kReported)), GroupTable::kAllPorts);
}

}  // namespace
}  // namespace annulus::dataplane
