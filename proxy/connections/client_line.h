// Describes a connection for CLIENT LIST, CLIENT INFO and ACL LOG.
#pragma once

#include <string>

#include "proxy/connections/connection.h"
#include "proxy/state/shared_state.h"

namespace annulus::proxy {

/// Returns the line of a connection in CLIENT LIST, with its line end.
std::string client_line(const SharedState& shared, const Connection& connection, Nanos now);

}  // namespace annulus::proxy
