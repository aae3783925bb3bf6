#include "proxy/connection/listener.h"

#include <arpa/inet.h>
#include <netinet/tcp.h>
#include <unistd.h>

#include <cerrno>
#include <utility>

namespace annulus::proxy {
namespace {

constexpr std::uint32_t kAcceptsPerTurn = 64;
constexpr Nanos kAcceptPause = 100 * kMillisecond;
/// A client can be told that the proxy is full only after its handshake, so this many handshakes
/// may go beyond the limit of connections.
constexpr std::uint32_t kHandshakesOverLimit = 8;
constexpr std::string_view kClientsMaxReply = "-ERR max number of clients reached\r\n";

void set_option(int descriptor, int level, int option, int value) {
  setsockopt(descriptor, level, option, &value, sizeof(value));
}

}  // namespace

Status Listener::open() {
  const ProxyOptions& options = state_.options;
  if (options.tls != TlsFiles{}) {
    auto handshakes = TlsHandshakes::create(options.tls, state_.counters);
    if (!handshakes) return handshakes.error();
    handshakes_ = std::move(handshakes).value();
  }
  sockaddr_in address{.sin_family = AF_INET, .sin_port = htons(options.port)};
  if (inet_pton(AF_INET, options.address.c_str(), &address.sin_addr) != 1) {
    return Error{"proxy: '" + options.address +
                 "' is not an IPv4 address; write one such as 127.0.0.1 or 0.0.0.0"};
  }
  const int descriptor = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
  if (descriptor < 0)
    return system_error("cannot create a socket", "raise the limit of open files");
  socket_ = dataplane::Descriptor(descriptor);
  set_option(descriptor, SOL_SOCKET, SO_REUSEADDR, 1);
  if (options.share_port) set_option(descriptor, SOL_SOCKET, SO_REUSEPORT, 1);
  socklen_t length = sizeof(address);
  if (bind(descriptor, reinterpret_cast<sockaddr*>(&address), length) != 0 ||
      listen(descriptor, 1'024) != 0) {
    return system_error("cannot listen on " + options.address + ":" + std::to_string(options.port),
                        "choose another port, or stop the program that holds it");
  }
  getsockname(descriptor, reinterpret_cast<sockaddr*>(&address), &length);
  state_.shared.port = ntohs(address.sin_port);
  return {};
}

void Listener::attach() {
  state_.connections->watch(socket_.get(), true);
  if (handshakes_ != nullptr) state_.connections->watch(handshakes_->wait_descriptor());
}

void Listener::poll(bool can_accept, Nanos now) {
  if (now >= accept_again_at_) {
    accept_again_at_ = kNever;
    state_.connections->watch(socket_.get(), true);
  }
  if (can_accept) accept_some(now);
  if (handshakes_ != nullptr) continue_handshakes(now);
}

void Listener::accept_some(Nanos now) {
  SharedBudget& budget = state_.shared.connection_budget;
  const bool uses_tls = handshakes_ != nullptr;
  // While handshakes queue up, new clients wait in the kernel, where their time does not run yet.
  const std::uint32_t accepts = uses_tls && handshakes_->busy() ? 1 : kAcceptsPerTurn;
  for (std::uint32_t i = 0; i < accepts; ++i) {
    const int descriptor = accept4(socket_.get(), nullptr, nullptr, SOCK_NONBLOCK | SOCK_CLOEXEC);
    if (descriptor < 0) {
      if (errno == EAGAIN || errno == EWOULDBLOCK) return;
      if (errno == EINTR || errno == ECONNABORTED) continue;
      // Descriptors or kernel memory have run out. The socket stays readable, so it is ignored.
      state_.counters[ProxyCounter::kRefuseNoDescriptor].add();
      state_.connections->unwatch(socket_.get());
      accept_again_at_ = now + kAcceptPause;
      return;
    }
    if (uses_tls && handshakes_->size() < budget.left() + kHandshakesOverLimit) {
      handshakes_->add(descriptor, now);
    } else if (!uses_tls && budget.take(1)) {
      admit(descriptor, nullptr, now);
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
    if (!state_.shared.connection_budget.take(1)) {
      state_.counters[ProxyCounter::kRefuseClientsMax].add();
      established.stream->finish(kClientsMaxReply);
      close_after_refusal(established.descriptor);
      continue;
    }
    admit(established.descriptor, std::move(established.stream), now);
  }
}

void Listener::admit(int descriptor, std::unique_ptr<TlsStream> tls, Nanos now) {
  // The first commands may have been read together with the end of the handshake.
  const bool readable = tls != nullptr;
  Connection connection{.descriptor = descriptor,
                        .id = ++connection_id_last_,
                        .tls = std::move(tls),
                        .readable = readable,
                        .input = InputBuffer(),
                        .opened_at = now,
                        .active_at = now};
  socklen_t length = sizeof(connection.peer);
  getpeername(descriptor, reinterpret_cast<sockaddr*>(&connection.peer), &length);
  set_option(descriptor, IPPROTO_TCP, TCP_NODELAY, 1);
  // Keep-alive probes free the connection of a client that has vanished.
  set_option(descriptor, SOL_SOCKET, SO_KEEPALIVE, 1);
  set_option(descriptor, IPPROTO_TCP, TCP_KEEPIDLE, 60);
  set_option(descriptor, IPPROTO_TCP, TCP_KEEPINTVL, 20);
  set_option(descriptor, IPPROTO_TCP, TCP_KEEPCNT, 3);
  state_.counters[ProxyCounter::kConnectionsAccepted].add();
  ConnectionTable& own = *state_.connections;
  own.hand_over({std::move(connection)}, own.least_loaded(), now);
}

}  // namespace annulus::proxy
