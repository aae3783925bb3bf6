// The proxy's listening sockets, which the first thread polls. It gives each client to the thread
// with the fewest connections, on a TLS port after its handshake, or refuses it if its port is
// full. Clients of the Sentinel port stay on the first thread.
#pragma once

#include <cstdint>
#include <memory>
#include <string>

#include "proxy/connections/connection_table.h"
#include "proxy/connections/password_watcher.h"
#include "proxy/connections/tls_handshakes.h"

namespace annulus::proxy {

class Listener {
 public:
  explicit Listener(ThreadState& state) : state_(state) {}

  /// Loads the TLS files, watches the password files, listens, and sets the ports of SharedState.
  Status open();
  /// Makes new clients and their handshakes wake the first thread, which has `connections`. Call it
  /// before poll().
  void attach(ConnectionTable& connections);
  void poll(bool can_accept, Nanos now);
  Nanos deadline() const {
    return std::min(accept_again_at_, handshakes_ != nullptr ? handshakes_->deadline() : kNever);
  }
  const TlsReloader* tls_reloader() const {
    return handshakes_ != nullptr ? &handshakes_->reloader() : nullptr;
  }
  /// Any thread may ask.
  bool has_unusable_password_file() const;

 private:
  Status watch_passwords();
  void follow_passwords(Nanos now);
  Status listen_at(const std::string& host, std::uint16_t& port, dataplane::Descriptor& listening);
  void stop_listening(dataplane::Descriptor& socket);
  void watch_sockets(bool is_watched);
  void follow_sentinel(const SentinelOptions& options, Nanos now);
  void accept_some(const dataplane::Descriptor& socket, Nanos now);
  void continue_handshakes(Nanos now);
  void admit(int descriptor, bool is_sentinel, std::unique_ptr<TlsStream> tls, Nanos now);

  ThreadState& state_;
  ConnectionTable* connections_ = nullptr;
  // A socket is closed while its port refuses connections.
  dataplane::Descriptor redis_socket_;
  dataplane::Descriptor sentinel_socket_;
  std::unique_ptr<TlsHandshakes> handshakes_;  // null without TLS
  // These are null without a file.
  std::unique_ptr<PasswordWatcher> redis_password_;
  std::unique_ptr<PasswordWatcher> sentinel_password_;
  Nanos accept_again_at_ = kNever;
  Nanos listen_again_at_ = 0;
  std::uint64_t connection_id_last_ = 0;
};

}  // namespace annulus::proxy
