// Says where EthernetDevice has to work around a DPDK driver. It includes no DPDK header, so that
// the rules can be tested without the cards.
#pragma once

#include <cstdint>
#include <string_view>

namespace annulus::dataplane {

/// In DPDK 24.11.8, mlx5_traffic_enable() makes receive rules only for the addresses in `mac_own`,
/// which is filled only for virtual functions. A physical port then gets no frames for its address
/// or its groups. 22.11.11 has no such condition, but any later stable branch may have it.
constexpr bool needs_promiscuous_mode(std::string_view driver, int dpdk_year) {
  return driver.starts_with("mlx5_") && dpdk_year > 22;
}

/// The size that the RSS table will have once the device is configured. On its newer chips, bnxt
/// reports 64 entries for every 64 configured receive queues, and so none before that.
constexpr std::uint16_t rss_table_entries(std::string_view driver, std::uint16_t reported) {
  return driver == "net_bnxt" && reported == 0 ? std::uint16_t{64} : reported;
}

/// These drivers give up their vector transmit function if a checksum is offloaded, which costs
/// more than summing an IPv4 header in software.
constexpr bool checksums_slow_transmit(std::string_view driver) {
  return driver.starts_with("net_i40e") || driver.starts_with("net_ixgbe") || driver == "net_bnxt";
}

/// In DPDK 24.11, i40e sets its frame size only when its own handler first sees the link come up. A
/// caller that polls the hardware sees it earlier, and the port then loses jumbo frames.
constexpr bool needs_link_interrupt(std::string_view driver) { return driver == "net_i40e"; }

/// ice refills its receive queue only when more than 64 entries are empty, which never happens in a
/// queue of 64.
constexpr std::uint32_t rx_descriptors_min(std::string_view driver) {
  return driver == "net_ice" ? 128 : 0;
}

}  // namespace annulus::dataplane
