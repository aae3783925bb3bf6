// What the proxy does differently on a TLS port: connections pass through TlsHandshakes before they
// are admitted, and their bytes pass through a TlsStream.
#include <unistd.h>

#include <utility>

#include "proxy/proxy.h"

namespace annulus::proxy {
namespace {

/// A client can be told that the proxy is full only after its handshake, so this many handshakes
/// may go beyond the limit of connections.
constexpr std::uint32_t kHandshakesOverLimit = 8;

bool is_tls_failure(TlsOutcome outcome) {
  return outcome == TlsOutcome::kReset || outcome == TlsOutcome::kProtocolError ||
         outcome == TlsOutcome::kBadCertificate;
}

ProxyCounter close_reason_of(TlsOutcome failure) {
  return failure == TlsOutcome::kReset ? ProxyCounter::kCloseReset : ProxyCounter::kCloseTlsError;
}

}  // namespace

void Proxy::begin_handshake(int descriptor, Nanos now) {
  if (handshakes_->size() >= connections_free_.size() + kHandshakesOverLimit) {
    counters_[ProxyCounter::kRefuseClientsMax].add();
    close(descriptor);
    return;
  }
  handshakes_->add(descriptor, now);
}

void Proxy::continue_handshakes(Nanos now) {
  for (TlsHandshakes::Established& established : handshakes_->poll(now)) {
    if (connections_free_.empty()) {
      counters_[ProxyCounter::kRefuseClientsMax].add();
      established.stream->finish(kClientsMaxReply);
      close_after_refusal(established.descriptor);
      continue;
    }
    Connection& connection = admit(established.descriptor, now);
    connection.tls = std::move(established.stream);
    // The first commands may have been read together with the end of the handshake.
    connection.readable = true;
    mark_ready(connection);
  }
}

std::optional<std::size_t> Proxy::read_tls(Connection& connection, std::span<char> into) {
  const auto [bytes, outcome] = connection.tls->receive(into, connection.hung_up);
  if (is_tls_failure(outcome)) {
    abort(connection, close_reason_of(outcome));
    return std::nullopt;
  }
  connection.bytes_sent = connection.tls->socket_bytes_sent();
  connection.readable = outcome == TlsOutcome::kMore;
  connection.read_needs_room = outcome == TlsOutcome::kNeedsRoom;
  if (outcome == TlsOutcome::kEnded) {
    connection.ended = true;
    // No event reports close_notify as a hang-up.
    if (connection.waiter != 0) close_after_replies(connection, ProxyCounter::kCloseByClient);
  }
  return bytes;
}

std::optional<std::size_t> Proxy::write_tls(Connection& connection) {
  connection.readable |= connection.tls->awaits_handshake_message();
  const auto [bytes, outcome] = connection.tls->send(connection.out);
  if (is_tls_failure(outcome)) {
    destroy(connection, close_reason_of(outcome));
    return std::nullopt;
  }
  connection.bytes_sent = connection.tls->socket_bytes_sent();
  // An event that announces input also says whether there is room, so it ends either wait.
  connection.write_blocked =
      outcome == TlsOutcome::kNeedsRoom || outcome == TlsOutcome::kNeedsInput;
  return bytes;
}

}  // namespace annulus::proxy
