// Where the cluster's pub/sub hubs (redis/pubsub_protocol.h) are, and how the proxy's commands for
// them and their replies are encoded. HubClient and PublishThrottle use it.
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "services/redis/pubsub/pubsub_protocol.h"
#include "statemachine/client.h"
#include "statemachine/partition_map.h"

namespace annulus::proxy {

struct HubAddress {
  std::uint8_t key_class = 0;
  std::uint32_t place = 0;  // among partitions
};

/// Whether the cluster was founded with several partitions.
bool has_founding_partitions(const statemachine::Client& client);

/// Returns the hub in the first key class of a partition. Scripts and events use the first hub of
/// their group of replicas, and clients' PUBLISH commands use that of partition 0.
HubAddress hub_of(const statemachine::Client& client, std::uint32_t partition);

/// Returns the size of a hub's log, which fits well into the headroom above the store's limit.
std::uint32_t hub_log_bytes_max(std::uint64_t store_limit_bytes);

std::vector<std::byte> hub_command_body(std::string_view command,
                                        const statemachine::kv::redis::HubRequest& request,
                                        std::int64_t time_ms,
                                        std::span<const std::string> subscriptions = {});

/// Returns the content of a reply that is one RESP value of this type, and otherwise nothing.
std::optional<std::string_view> hub_reply_content(const statemachine::Completion& completion,
                                                  char type);

}  // namespace annulus::proxy
