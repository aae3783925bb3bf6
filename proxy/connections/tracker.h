// The state of a connection that has sent CLIENT TRACKING ON, and the subcommands that only concern
// that state. The connection owns it.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "proxy/connections/connection.h"
#include "services/kv/changes/read_keys.h"

namespace annulus::proxy {

struct RedirectTarget;

constexpr std::string_view kNoRedirectTarget =
    "ERR The client ID you want redirect to does not exist";

struct TrackingOptions {
  /// Reads CLIENT TRACKING, and adds the prefixes that the connection has already. Returns the
  /// error for the client, or nothing.
  std::string parse(redis::Arguments arguments, const Connection& connection);

  bool is_on = false;
  bool broadcasts = false;
  bool opts_in = false;
  bool opts_out = false;
  bool skips_own_writes = false;
  std::optional<std::int64_t> redirect;
  std::vector<std::string> prefixes;  // sorted
};

struct Tracker {
  /// Whether the client may cache what its next command reads.
  bool caches_next() const { return options.opts_in == is_exception; }

  TrackingOptions options;
  bool is_exception = false;  // CLIENT CACHING applies to the next command or transaction.
  bool is_redirect_broken = false;
  std::shared_ptr<RedirectTarget> target;
  std::uint64_t reader = 0;                // its number in the TrackingTable
  statemachine::kv::ReadKeys queued_keys;  // of the open transaction
  statemachine::kv::ReadKeys reply_keys;   // of the reply that is being written
};

/// Returns the error for CLIENT CACHING with this argument, or nothing.
std::string_view objection_to_caching(const Connection& connection, std::string_view choice);
/// Returns what CLIENT GETREDIR answers.
std::int64_t redirect_of(const Connection& connection);
/// Returns the flags for CLIENT LIST.
std::string tracking_flags(const Connection& connection);
/// Answers CLIENT CACHING, GETREDIR and TRACKINGINFO. It also answers CLIENT TRACKING for the
/// Sentinel port, which has no keys.
void execute_tracking_command(const CommandInfo& command, redis::Arguments arguments,
                              Connection& connection, RespWriter& writer);

}  // namespace annulus::proxy
