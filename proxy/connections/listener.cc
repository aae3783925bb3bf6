#include "proxy/connections/listener.h"

#include <netinet/tcp.h>
#include <unistd.h>

#include <cerrno>
#include <cstdio>
#include <utility>
#include "proxy/connections/logins.h"
#include "proxy/connections/thread_pause.h"

namespace annulus::proxy {
namespace {

constexpr std::uint32_t kAcceptsPerTurn = 64;
constexpr Nanos kAcceptPause = 100 * kMillisecond;
constexpr Nanos kListenPause = 5 * kSecond;
/// A client can be told that the proxy is full only after its handshake, so this many handshakes
/// may go beyond the limit of connections.
constexpr std::uint32_t kHandshakesOverLimit = 8;
constexpr std::string_view kClientsMaxReply = "-ERR max number of clients reached\r\n";

void set_option(int descriptor, int level, int option, int value) {
  setsockopt(descriptor, level, option, &value, sizeof(value));
}

std::uint16_t local_port(int descriptor) {
  return dataplane::SocketAddress::local_of(descriptor).port();
}

}  // namespace

Status Listener::open() {
  const ProxyOptions& options = state_.options;
  if (options.tls != TlsFiles{}) {
    auto handshakes = TlsHandshakes::create(options.tls, state_.counters);
    if (!handshakes) return handshakes.error();
    handshakes_ = std::move(handshakes).value();
  }
  if (Status watched = watch_passwords(); !watched) return watched;
  SharedState& shared = state_.shared;
  shared.port = options.port;
  if (Status listening = listen_at(options.address, shared.port, redis_socket_); !listening) {
    return listening;
  }
  if (!options.sentinel) return {};
  shared.sentinel_port = options.sentinel->self.sentinel_port;
  return listen_at(options.sentinel->address, shared.sentinel_port, sentinel_socket_);
}

Status Listener::watch_passwords() {
  const auto watch = [](const auto& port, std::unique_ptr<PasswordWatcher>& watcher) -> Status {
    if (port.password_file.empty()) return {};
    auto started = PasswordWatcher::start(port.password_file, port.password);
    if (!started) return started.error();
    watcher = std::move(started).value();
    return {};
  };
  if (Status watched = watch(state_.options, redis_password_); !watched) return watched;
  return state_.options.sentinel ? watch(*state_.options.sentinel, sentinel_password_) : Status();
}

void Listener::follow_passwords(Nanos now) {
  if (redis_password_ != nullptr) {
    if (const auto password = redis_password_->take_change()) {
      change_own_password(*connections_, *password, now);
    }
  }
  if (sentinel_password_ == nullptr) return;
  if (const auto password = sentinel_password_->take_change()) {
    const ThreadPause pause(*connections_, now);
    state_.shared.sentinel_password = *password;
  }
}

bool Listener::has_unusable_password_file() const {
  return (redis_password_ != nullptr && redis_password_->is_failing()) ||
         (sentinel_password_ != nullptr && sentinel_password_->is_failing());
}

/// If `port` is 0, it is set to a free one.
Status Listener::listen_at(const std::string& host, std::uint16_t& port,
                           dataplane::Descriptor& listening) {
  const auto address = dataplane::SocketAddress::parse(host.c_str(), port);
  if (address.empty()) {
    return Error{"proxy: '" + host +
                 "' is not an IP address; write one such as 127.0.0.1, 0.0.0.0 or ::1"};
  }
  dataplane::Descriptor owned = address.open_tcp(SOCK_NONBLOCK);
  const int descriptor = owned.get();
  if (descriptor < 0) {
    return system_error("cannot create a socket", errno == EAFNOSUPPORT
                                                      ? "enable IPv6, or listen on an IPv4 address"
                                                      : "raise the limit of open files");
  }
  set_option(descriptor, SOL_SOCKET, SO_REUSEADDR, 1);
  if (state_.options.share_port) set_option(descriptor, SOL_SOCKET, SO_REUSEPORT, 1);
  if (!address.bind(descriptor) || listen(descriptor, 1'024) != 0) {
    return system_error("cannot listen on " + address.text(),
                        errno == EADDRNOTAVAIL
                            ? "choose an address that `ip address` lists"
                            : "choose another port, or stop the program that holds it");
  }
  port = local_port(descriptor);
  listening = std::move(owned);
  return {};
}

void Listener::stop_listening(dataplane::Descriptor& socket) {
  if (socket.get() < 0) return;
  connections_->unwatch(socket.get());
  socket = {};
}

void Listener::attach(ConnectionTable& connections) {
  connections_ = &connections;
  watch_sockets(true);
  if (handshakes_ != nullptr) connections_->watch(handshakes_->wait_descriptor());
}

void Listener::watch_sockets(bool is_watched) {
  ConnectionTable& table = *connections_;
  for (const int socket : {redis_socket_.get(), sentinel_socket_.get()}) {
    if (socket >= 0) is_watched ? table.watch(socket, true) : table.unwatch(socket);
  }
}

void Listener::poll(bool can_accept, Nanos now) {
  follow_passwords(now);
  if (now >= accept_again_at_) {
    accept_again_at_ = kNever;
    watch_sockets(true);
  }
  if (can_accept || state_.is_draining) accept_some(redis_socket_, now);
  // A refused connection makes a load balancer try another proxy at once.
  if (state_.is_draining) stop_listening(redis_socket_);
  if (state_.options.sentinel) follow_sentinel(*state_.options.sentinel, now);
  if (can_accept) accept_some(sentinel_socket_, now);
  if (handshakes_ != nullptr) continue_handshakes(now);
}

void Listener::follow_sentinel(const SentinelOptions& options, Nanos now) {
  if (state_.closes_sentinel_port) return stop_listening(sentinel_socket_);
  if (sentinel_socket_.get() >= 0 || now < listen_again_at_) return;
  std::uint16_t port = state_.shared.sentinel_port;
  const Status listening = listen_at(options.address, port, sentinel_socket_);
  if (listening) return connections_->watch(sentinel_socket_.get(), true);
  std::fprintf(stderr, "warning: %s\n", listening.error().message.c_str());
  listen_again_at_ = now + kListenPause;
}

void Listener::accept_some(const dataplane::Descriptor& socket, Nanos now) {
  if (socket.get() < 0) return;
  SharedState& shared = state_.shared;
  const bool is_sentinel = &socket == &sentinel_socket_;
  const bool uses_tls = handshakes_ != nullptr;
  // While handshakes queue up, new clients wait in the kernel, where their time does not run yet.
  const std::uint32_t accepts = uses_tls && handshakes_->busy() ? 1 : kAcceptsPerTurn;
  for (std::uint32_t i = 0; i < accepts; ++i) {
    const int descriptor = accept4(socket.get(), nullptr, nullptr, SOCK_NONBLOCK | SOCK_CLOEXEC);
    if (descriptor < 0) {
      if (errno == EAGAIN || errno == EWOULDBLOCK) return;
      if (errno == EINTR || errno == ECONNABORTED) continue;
      // Descriptors or kernel memory have run out. The socket stays readable, so it is ignored.
      state_.counters[ProxyCounter::kRefuseNoDescriptor].add();
      watch_sockets(false);
      accept_again_at_ = now + kAcceptPause;
      return;
    }
    const std::uint32_t room = shared.room_for_clients(false) + shared.room_for_clients(true);
    if (uses_tls && handshakes_->size() < room + kHandshakesOverLimit) {
      handshakes_->add(descriptor, now);
    } else if (!uses_tls && shared.room_for_clients(is_sentinel) != 0) {
      admit(descriptor, is_sentinel, nullptr, now);
    } else {
      state_.counters[ProxyCounter::kRefuseClientsMax].add();
      if (!uses_tls)
        send(descriptor, kClientsMaxReply.data(), kClientsMaxReply.size(), MSG_NOSIGNAL);
      close(descriptor);
    }
  }
}

void Listener::continue_handshakes(Nanos now) {
  for (TlsHandshakes::Established& established : handshakes_->poll(now)) {
    const bool is_sentinel = local_port(established.descriptor) == state_.shared.sentinel_port;
    if (state_.shared.room_for_clients(is_sentinel) == 0) {
      state_.counters[ProxyCounter::kRefuseClientsMax].add();
      established.stream->finish(kClientsMaxReply);
      close_after_refusal(established.descriptor);
      continue;
    }
    admit(established.descriptor, is_sentinel, std::move(established.stream), now);
  }
}

void Listener::admit(int descriptor, bool is_sentinel, std::unique_ptr<TlsStream> tls, Nanos now) {
  // The first commands may have been read together with the end of the handshake.
  const bool readable = tls != nullptr;
  Connection connection{.descriptor = descriptor,
                        .id = ++connection_id_last_,
                        .tls = std::move(tls),
                        .readable = readable,
                        .is_sentinel = is_sentinel,
                        .input = InputBuffer(),
                        .opened_at = now,
                        .active_at = now};
  connection.peer = dataplane::SocketAddress::peer_of(descriptor);
  set_option(descriptor, IPPROTO_TCP, TCP_NODELAY, 1);
  // Keep-alive probes free the connection of a client that has vanished.
  set_option(descriptor, SOL_SOCKET, SO_KEEPALIVE, 1);
  set_option(descriptor, IPPROTO_TCP, TCP_KEEPIDLE, 60);
  set_option(descriptor, IPPROTO_TCP, TCP_KEEPINTVL, 20);
  set_option(descriptor, IPPROTO_TCP, TCP_KEEPCNT, 3);
  state_.counters[ProxyCounter::kConnectionsAccepted].add();
  ConnectionTable& own = *connections_;
  ++state_.shared.clients_open(is_sentinel);
  ConnectionTable& target = connection.is_sentinel ? own : own.least_loaded();
  own.hand_over({std::move(connection)}, target, now);
}

}  // namespace annulus::proxy
