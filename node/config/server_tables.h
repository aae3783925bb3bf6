// Reads the [[servers]] tables of a configuration file, and the keys that describe a DPDK port. For
// config_load.cc only.
#pragma once

#include <string>
#include <vector>

#include "node/config.h"
#include "node/config/toml_reader.h"

namespace annulus::tools {

constexpr const char* kPortKeys[] = {
    "device",       "eal",       "hugepages",       "memory_mib",
    "link_wait_ms", "rx_queues", "rx_queue_frames", "tx_queue_frames",
    "vlan",         "routers"};

/// Whether a name of a node or a server can be part of a file name.
bool is_plain_name(const std::string& name);

/// Reads `device` and the other DPDK keys of a node's or a server's table into `node`.
void read_port_keys(TomlReader& reader, const ClusterConfig& cluster, NodeConfig& node);

/// Reads the servers into `cluster`, whose nodes have been read from `node_tables`, and gives each
/// node the port of its server. Also checks that every node has a port if it needs one.
void read_servers(Mistakes& mistakes, const std::vector<const toml::table*>& server_tables,
                  const std::vector<const toml::table*>& node_tables, ClusterConfig& cluster);

}  // namespace annulus::tools
