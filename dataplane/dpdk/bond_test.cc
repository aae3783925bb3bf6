#include "dataplane/dpdk/bond.h"

#include <gtest/gtest.h>

#include "dataplane/dpdk/host_checks.h"

namespace annulus::dataplane {
namespace {

TEST(Bond, TakesMembersUnderBothKeys) {
  const std::string device = "net_bonding0,member=0A:00.0,mode=1,slave=net_tap0";
  EXPECT_TRUE(check_device_name(device).ok());
  EXPECT_EQ(bond_members(device), (std::vector<std::string>{"0000:0a:00.0", "net_tap0"}));
  EXPECT_EQ(with_member_key(device, "slave"),
            "net_bonding0,slave=0000:0a:00.0,mode=1,slave=net_tap0");
  EXPECT_EQ(with_member_key("net_tap0,slave=x", "member"), "net_tap0,slave=x");
}

TEST(Bond, NeedsThePciDevicesOfItsMembers) {
  using Devices = std::vector<std::string>;
  EXPECT_EQ(pci_devices_of("net_bonding0,member=01:00.0,member=net_tap0,member=01:00.1"),
            (Devices{"0000:01:00.0", "0000:01:00.1"}));
  EXPECT_EQ(pci_devices_of("01:00.0,port=1"), Devices{"01:00.0,port=1"});
  EXPECT_EQ(pci_devices_of("net_tap0,member=01:00.0"), Devices{});
}

TEST(Bond, MistakesAreExplained) {
  for (const auto& [arguments, advice] : {std::pair{",mode=1", "no member"},
                                          {",member=01:00.0", "mode=1"},
                                          {",member=01:00.0,mode=0", "in order"},
                                          {",member=eth0,mode=1", "not a DPDK device"},
                                          {",member=01:00.0,slave=0000:01:00.0,mode=4", "twice"}}) {
    const Status checked = check_device_name(std::string("net_bonding0") + arguments);
    ASSERT_FALSE(checked.ok()) << arguments;
    EXPECT_NE(checked.error().message.find(advice), std::string::npos) << checked.error().message;
  }
}

}  // namespace
}  // namespace annulus::dataplane
