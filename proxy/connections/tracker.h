// The state of a connection that has sent CLIENT TRACKING ON. The connection owns it.
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "proxy/connections/connection.h"
#include "services/kv/changes/read_keys.h"

namespace annulus::proxy {

/// A connection that gets the messages of others. It stays on its thread.
struct RedirectTarget {
  std::size_t thread = 0;            // its place in SharedState::threads
  Connection* connection = nullptr;  // Only that thread uses it.
  /// InvalidationSender::forget() stores it, and send() loads it. It publishes nothing.
  std::atomic<bool> is_closed{false};
};

struct TrackingOptions {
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

/// Returns what CLIENT GETREDIR answers.
inline std::int64_t redirect_of(const Connection& connection) {
  return connection.tracker == nullptr ? -1 : connection.tracker->options.redirect.value_or(0);
}

}  // namespace annulus::proxy
