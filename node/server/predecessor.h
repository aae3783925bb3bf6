// `kill` returns before its process has ended: a node that is started right after it finds its port
// and its name still taken.
#pragma once

#include "dataplane/udp/udp_socket.h"
#include "node/assembly/server.h"

namespace annulus::tools {

/// Gives whoever has the port or telemetry socket of one of the nodes five seconds to end. If they
/// are taken even then, opening them says so.
void await_predecessor(const Config& config, const Server& server);

/// Keeps other processes from driving the server's DPDK device under the same IP address for as
/// long as the result lives; virtual devices would allow that, and lose frames. Gives a process
/// that has the device five seconds to end. Over udp there is nothing to claim.
Result<dataplane::Descriptor> claim_device(const Config& config, const Server& server);

}  // namespace annulus::tools
