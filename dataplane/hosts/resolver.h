// Keeps the addresses in the HostTable up to date. Each name gets a thread at its first use, so a
// slow lookup delays neither a polling core nor another name. The thread repeats the lookup every
// second while the name is in use. It lasts until the process ends, since a lookup cannot be
// interrupted. Any thread may call these functions.
#pragma once

#include <cstdint>
#include <span>

#include "dataplane/hosts/host_table.h"
#include "dataplane/result.h"
#include "dataplane/transport.h"

namespace annulus::dataplane {

/// Returns the host's IPv4 address, or 0 if none is known yet. It never waits for a lookup.
std::uint32_t current_address(NamedHost& host);

/// Replaces a host name by its IPv4 address, and returns any other endpoint unchanged. It waits up
/// to ten seconds for the first lookup of a name.
Result<Endpoint> resolve(const Endpoint& endpoint);

/// Looks up the hosts of a cluster's nodes in parallel, and waits up to two seconds for them.
///
/// Many distributions map a machine's own name to 127.0.1.1 or 127.0.0.1. If others of these hosts
/// are on a network, such a name stands for this machine's address on the route to them.
void resolve_nodes(std::span<const std::uint32_t> hosts);

}  // namespace annulus::dataplane
