// The CROSSSLOT error for a command or transaction that the proxy does not send, because it needs
// keys of several groups of replicas at once.
#pragma once

#include <cstdint>
#include <span>
#include <string>

#include "statemachine/client.h"
#include "statemachine/partition_map.h"

namespace annulus::proxy {

/// Names two keys that lie apart, and the remedy. `store` is the id of the key-value service.
std::string border_error(const statemachine::Client& client, std::uint8_t store,
                         std::uint8_t service, std::span<const std::byte> body);

}  // namespace annulus::proxy
