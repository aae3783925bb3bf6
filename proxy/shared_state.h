// What belongs to a whole proxy and not to one of its threads: the options, the limits that all
// connections share, and what INFO and CONFIG report. Proxy owns it. Nothing here is synchronized,
// because a proxy has one thread.
#pragma once

#include <cstdint>
#include <string>

#include "proxy/administration/server_commands.h"
#include "proxy/commands/request.h"
#include "proxy/counters.h"
#include "proxy/tls/tls_context.h"

namespace annulus::proxy {

struct ProxyOptions {
  std::string address = "127.0.0.1";
  std::uint16_t port = 6379;  // 0 chooses a free one; see Proxy::port()
  bool share_port = false;    // lets several proxies of one machine use the port (SO_REUSEPORT)
  std::uint32_t clients_max = 10'000;
  std::uint32_t sessions = 8;          // shared by all connections
  std::uint32_t session_window = 512;  // commands in flight in each session
  /// A command may wait this long until the cluster takes it, and as long again for its reply.
  Nanos deadline = 5 * kSecond;
  /// A client that has read nothing for this long is closed if reply memory is short.
  Nanos output_stall = 30 * kSecond;
  /// Reply memory of all connections, in Chunks of 2 KiB that are touched on first use. Half is for
  /// 4,096 commands in flight (sessions x window) with replies of 64 KiB each, 256 MiB. The other
  /// half is for clients that send all their commands before they read; see ReplyMemory.
  std::uint32_t output_chunks = 262'144;
  /// Memory for commands that exceed a connection's input block, and for large blocking commands
  /// while they wait. A command that does not fit is refused.
  std::uint64_t long_input_bytes = std::uint64_t{1} << 30;
  ServiceIds services;
  std::string password;  // for AUTH; if it is empty, anybody may do everything
  TlsFiles tls;          // If any file is named, the port accepts only TLS.
};

struct SharedState {
  const ProxyOptions options;
  const bool is_replicated = true;  // false in the client-server mode
  std::uint16_t port = 0;           // on which the proxy listens
  Nanos started_at = kNever;
  std::uint64_t connection_id_last = 0;
  std::uint64_t long_input_budget = options.long_input_bytes;

  // The proxy has last heard these figures from the cluster.
  std::uint32_t partitions = 1;
  std::uint32_t acceptors = 0;  // 0 while it is not known
  std::uint64_t expiring_keys = 0;

  dataplane::Counters<ProxyCounter> counters{};
  ServerCommands server{counters};

  std::string listen_address() const { return options.address + ":" + std::to_string(port); }
};

}  // namespace annulus::proxy
