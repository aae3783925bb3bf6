// Whether the network between the machines carries the cluster's MTU, or a larger one.
#pragma once

#include <optional>

#include "node/assembly/server.h"
#include "tools/cli/doctor/machine.h"

namespace annulus::doctor {

/// Sends nothing unless `trial_seconds` is above 0. A trial opens the server's DPDK port, if it has
/// one, so the server must not be running then. A cluster on one machine gets no advice.
std::optional<Finding> advise_on_mtu(const tools::Config& config, const tools::Server& server,
                                     std::uint32_t trial_seconds);

}  // namespace annulus::doctor
