// The subcommands of CLIENT that concern only the Tracker of their own connection.
#pragma once

#include <string>
#include <string_view>

#include "proxy/connections/tracker.h"

namespace annulus::proxy {

constexpr std::string_view kNoRedirectTarget =
    "ERR The client ID you want redirect to does not exist";

/// Reads CLIENT TRACKING into `options`, and adds the prefixes that the connection has already.
/// Returns the error for the client, or nothing.
std::string parse_tracking_options(redis::Arguments arguments, const Connection& connection,
                                   TrackingOptions& options);
/// Returns the error for CLIENT CACHING with this argument, or nothing.
std::string_view objection_to_caching(const Connection& connection, std::string_view choice);

/// Answers CLIENT CACHING, GETREDIR and TRACKINGINFO. It also answers CLIENT TRACKING for the
/// Sentinel port, which has no keys.
void execute_tracking_command(const CommandInfo& command, redis::Arguments arguments,
                              Connection& connection, RespWriter& writer);

}  // namespace annulus::proxy
