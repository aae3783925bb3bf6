#include "dataplane/dpdk/driver_quirks.h"

#include <gtest/gtest.h>

#include "dataplane/dpdk/port_steering.h"

namespace annulus::dataplane {
namespace {

TEST(DriverQuirks, OnlyMlx5OfLaterReleasesIsPromiscuous) {
  EXPECT_TRUE(needs_promiscuous_mode("mlx5_pci", 24));
  EXPECT_TRUE(needs_promiscuous_mode("mlx5_auxiliary", 24));
  EXPECT_FALSE(needs_promiscuous_mode("mlx5_pci", 22));
  EXPECT_FALSE(needs_promiscuous_mode("net_mlx4", 24));
}

TEST(DriverQuirks, BnxtCanBeSteeredBeforeItReportsATable) {
  EXPECT_TRUE(can_steer(40, rss_table_entries("net_bnxt", 0)));
  EXPECT_EQ(rss_table_entries("net_bnxt", 128), 128);
  EXPECT_FALSE(can_steer(40, rss_table_entries("net_virtio", 0)));
}

TEST(DriverQuirks, ChecksumsStayInSoftwareWhereTheyWouldSlowTransmit) {
  for (const char* driver : {"net_i40e", "net_ixgbe", "net_ixgbe_vf", "net_bnxt"}) {
    EXPECT_TRUE(checksums_slow_transmit(driver)) << driver;
  }
  for (const char* driver : {"net_ice", "net_ena", "mlx5_pci"}) {
    EXPECT_FALSE(checksums_slow_transmit(driver)) << driver;
  }
}

}  // namespace
}  // namespace annulus::dataplane
