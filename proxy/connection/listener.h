// The proxy's listening socket. It accepts clients into the ConnectionTable of the thread that
// polls it, on a TLS port after their handshakes, and refuses them when the table is full.
#pragma once

#include <memory>

#include "proxy/connection/connection_table.h"
#include "proxy/tls/tls_handshakes.h"

namespace annulus::proxy {

class Listener {
 public:
  explicit Listener(SharedState& shared) : shared_(shared) {}

  /// Loads the TLS files, listens, and sets SharedState::port.
  Status open();
  /// Makes new clients and their handshakes wake the thread of `connections`.
  void attach(ConnectionTable& connections);
  void poll(ConnectionTable& connections, bool can_accept, Nanos now);
  Nanos deadline() const {
    return std::min(accept_again_at_, handshakes_ != nullptr ? handshakes_->deadline() : kNever);
  }
  const TlsReloader* tls_reloader() const {
    return handshakes_ != nullptr ? &handshakes_->reloader() : nullptr;
  }

 private:
  void accept_some(ConnectionTable& connections, Nanos now);
  void continue_handshakes(ConnectionTable& connections, Nanos now);

  SharedState& shared_;
  dataplane::Descriptor socket_;
  std::unique_ptr<TlsHandshakes> handshakes_;  // null without TLS
  Nanos accept_again_at_ = kNever;
};

}  // namespace annulus::proxy
