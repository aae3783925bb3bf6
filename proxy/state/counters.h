// What a proxy counts. Every connection that ends is counted by why; every command by how.
#pragma once

#include <array>
#include <cstdint>

#include "dataplane/counters.h"

namespace annulus::proxy {

enum class ProxyCounter : std::uint8_t {
  kConnectionsAccepted,
  kConnectionsOpen,
  kCloseByClient,          // end of stream, everything answered
  kCloseReset,             // the network or the client broke the connection
  kCloseQuit,              // QUIT
  kCloseProtocolError,     // the stream could not be followed
  kCloseHttp,              // a request of HTTP, which a web page may have sent
  kCloseOutputFull,        // more unread replies than a connection may hold
  kCloseOutputStalled,     // did not read its replies, and others needed the memory
  kCloseInputStalled,      // has stopped in the middle of a long command or transaction
  kCloseNoMemory,          // the pool of reply memory ran empty
  kCloseShutdown,          // the proxy ended
  kCloseKilled,            // by CLIENT KILL, or by a change of its user
  kCloseSlowMonitor,       // it has not read the lines of MONITOR
  kCloseSlowSubscriber,    // it has not read its messages
  kCloseSubscriptionLost,  // the proxy cannot deliver all of its messages
  kCloseCutOff,            // it is to ask a Sentinel for another proxy
  kCloseIdle,              // it was idle for longer than the setting `timeout`
  kRefuseClientsMax,       // over the limit of connections
  kRefuseNoDescriptor,     // accept failed: no file descriptor, no kernel memory
  kBytesIn,
  kBytesOut,
  kCommandsLocal,       // answered by the proxy itself, errors included
  kCommandsReplicated,  // given to the cluster
  kTransactions,        // of these, EXECs
  kTimesTold,           // to the cluster, so that keys expire
  kRepliesOutOfOrder,   // held back for an earlier command of the same connection
  kErrorReplies,        // of commands that the cluster answered otherwise than kOk and conditions
  kOversizedSkipped,    // commands skipped because of their size
  kBackPressure,        // a connection had to wait for the cluster
  kPausedOutput,        // a connection was not read because of its unread replies
  kPausedPublishers,    // a command had to wait until messages were delivered
  kNotAcceptedInTime,   // commands refused because the cluster did not take them in time
  kRefusedUnready,      // commands refused at once because the proxy cannot get them ordered
  kRefusedOverload,     // commands refused because the turn of a costly one did not come in time
  kRefusedAtBorder,     // commands that need the keys of several groups of replicas at once
  kPopsUndone,          // blocking commands that popped elements after their client had left
  kPopsLost,            // such commands whose elements could not be put back
  kSwitchesPublished,   // on the Sentinel port
  kAccessDenied,        // commands and logins that ACL LOG has recorded
  kInvalidations,       // messages for the caches of clients
  kChangeFeedBreaks,    // times that clients had to drop their caches, because changes were missed
  kSessionsOpened,
  kConnectionsMoved,  // between threads, because of blocking commands
  kClockSkewSeconds,  // between this machine and the cluster; 0 while they agree
  // Only on a TLS port, where kConnectionsAccepted counts a connection after its handshake.
  kTlsHandshakes,         // completed
  kTlsHandshakesOpen,     // connections whose handshakes are not complete yet
  kTlsAbandoned,          // the client left during the handshake, as a TCP health check does
  kTlsRefusePlaintext,    // the client does not use TLS
  kTlsRefuseCertificate,  // the client's certificate is missing or not trusted
  kTlsRefuseTimeout,      // the handshake took too long
  kTlsRefuseHandshake,    // it failed otherwise, also if the client refused our certificate
  kCloseTlsError,         // a record after the handshake was invalid
  kCount,
};

}  // namespace annulus::proxy

template <>
struct annulus::dataplane::CounterNames<annulus::proxy::ProxyCounter> {
  static constexpr std::array<const char*,
                              static_cast<std::size_t>(annulus::proxy::ProxyCounter::kCount)>
      names = {"connections_accepted",
               "connections_open",
               "close_by_client",
               "close_reset",
               "close_quit",
               "close_protocol_error",
               "close_http",
               "close_output_full",
               "close_output_stalled",
               "close_input_stalled",
               "close_no_memory",
               "close_shutdown",
               "close_killed",
               "close_slow_monitor",
               "close_slow_subscriber",
               "close_subscription_lost",
               "close_cut_off",
               "close_idle",
               "refuse_clients_max",
               "refuse_no_descriptor",
               "bytes_in",
               "bytes_out",
               "commands_local",
               "commands_replicated",
               "transactions",
               "times_told",
               "replies_out_of_order",
               "error_replies",
               "oversized_skipped",
               "back_pressure",
               "paused_output",
               "paused_publishers",
               "not_accepted_in_time",
               "refused_unready",
               "refused_overload",
               "refused_at_border",
               "pops_undone",
               "pops_lost",
               "switches_published",
               "access_denied",
               "invalidations",
               "change_feed_breaks",
               "sessions_opened",
               "connections_moved",
               "clock_skew_seconds",
               "tls_handshakes",
               "tls_handshakes_open",
               "tls_abandoned",
               "tls_refuse_plaintext",
               "tls_refuse_certificate",
               "tls_refuse_timeout",
               "tls_refuse_handshake",
               "close_tls_error"};
};
