#include "node/server/health/network_load.h"

#include <algorithm>

namespace annulus::tools {
namespace {

/// The transports of a DPDK port also count what its roles send each other through memory.
void add_port_figures(const Period& period, const std::map<std::string, double>& capacities,
                      NetworkLoad& load) {
  load.received = {period.total_rate("shared_port", "rx_packets"),
                   period.total_rate("shared_port", "rx_bytes")};
  load.sent = {period.total_rate("transmit_queue", "packets"),
               period.total_rate("transmit_queue", "bytes")};
  double fill = 0;
  for (const auto& [queue, capacity] : capacities) {
    const auto frames = static_cast<double>(period.recorded("rx_queue_frames", queue).at(1));
    fill = std::max(fill, std::min(frames / capacity, 1.0));
  }
  load.receive_queue_fill = fill;
  load.frames_waiting_to_send = period.recorded("tx_waiting_frames").at(1);
}

}  // namespace

std::optional<NetworkLoad> network_load(const ClusterView& view, const Period& period) {
  if (view.transport.empty()) return std::nullopt;
  const auto rate = [&period](const char* name) { return period.total_rate("transport", name); };
  NetworkLoad load{view.transport, view.mtu};
  for (const auto& [node, mbps] : period.now.by_node("device", "link_mbps")) {
    load.link_mbps = std::max(load.link_mbps, static_cast<std::uint64_t>(mbps));
  }
  load.received = {rate("rx_frames"), rate("rx_bytes")};
  load.sent = {rate("tx_frames"), rate("tx_bytes")};
  load.errors = period.total_rate("device", "rx_errors") + rate("rx_drop_bad_header") +
                rate("rx_drop_too_long") + rate("tx_drop_error");
  load.overflows = rate("rx_drop_no_buffer") + rate("tx_drop_full") + rate("tx_drop_no_buffer") +
                   period.total_rate("shared_port", "rx_drop_inbox_full") +
                   period.total_rate("transport_stage", "tx_drop_full") +
                   period.total_rate("sender_stages", "tx_drop_full");
  const auto capacities = period.now.by_node("receive_queue", "capacity");
  if (!capacities.empty()) add_port_figures(period, capacities, load);
  return load;
}

}  // namespace annulus::tools
