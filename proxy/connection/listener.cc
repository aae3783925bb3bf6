#include "proxy/connection/listener.h"

#include <arpa/inet.h>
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

}  // namespace

Status Listener::open() {
  const ProxyOptions& options = shared_.options;
  if (options.tls != TlsFiles{}) {
    auto handshakes = TlsHandshakes::create(options.tls, shared_.counters);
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
  const int one = 1;
  setsockopt(descriptor, SOL_SOCKET, SO_REUSEADDR, &one, sizeof(one));
  if (options.share_port) setsockopt(descriptor, SOL_SOCKET, SO_REUSEPORT, &one, sizeof(one));
  socklen_t length = sizeof(address);
  if (bind(descriptor, reinterpret_cast<sockaddr*>(&address), length) != 0 ||
      listen(descriptor, 1'024) != 0) {
    return system_error("cannot listen on " + options.address + ":" + std::to_string(options.port),
                        "choose another port, or stop the program that holds it");
  }
  getsockname(descriptor, reinterpret_cast<sockaddr*>(&address), &length);
  shared_.port = ntohs(address.sin_port);
  return {};
}

void Listener::attach(ConnectionTable& connections) {
  connections.watch(socket_.get(), true);
  if (handshakes_ != nullptr) connections.watch(handshakes_->wait_descriptor());
}

void Listener::poll(ConnectionTable& connections, bool can_accept, Nanos now) {
  if (now >= accept_again_at_) {
    accept_again_at_ = kNever;
    connections.watch(socket_.get(), true);
  }
  if (can_accept) accept_some(connections, now);
  if (handshakes_ != nullptr) continue_handshakes(connections, now);
}

void Listener::accept_some(ConnectionTable& connections, Nanos now) {
  const bool uses_tls = handshakes_ != nullptr;
  // While handshakes queue up, new clients wait in the kernel, where their time does not run yet.
  const std::uint32_t accepts = uses_tls && handshakes_->busy() ? 1 : kAcceptsPerTurn;
  for (std::uint32_t i = 0; i < accepts; ++i) {
    const int descriptor = accept4(socket_.get(), nullptr, nullptr, SOCK_NONBLOCK | SOCK_CLOEXEC);
    if (descriptor < 0) {
      if (errno == EAGAIN || errno == EWOULDBLOCK) return;
      if (errno == EINTR || errno == ECONNABORTED) continue;
      // Descriptors or kernel memory have run out. The socket stays readable, so it is ignored.
      shared_.counters[ProxyCounter::kRefuseNoDescriptor].add();
      connections.unwatch(socket_.get());
      accept_again_at_ = now + kAcceptPause;
      return;
    }
    if (uses_tls && handshakes_->size() < connections.free_count() + kHandshakesOverLimit) {
      handshakes_->add(descriptor, now);
    } else if (!uses_tls && connections.free_count() > 0) {
      connections.admit(descriptor, now);
    } else {
      shared_.counters[ProxyCounter::kRefuseClientsMax].add();
      if (!uses_tls)
        send(descriptor, kClientsMaxReply.data(), kClientsMaxReply.size(), MSG_NOSIGNAL);
      close(descriptor);
    }
  }
}

void Listener::continue_handshakes(ConnectionTable& connections, Nanos now) {
  for (TlsHandshakes::Established& established : handshakes_->poll(now)) {
    if (connections.free_count() == 0) {
      shared_.counters[ProxyCounter::kRefuseClientsMax].add();
      established.stream->finish(kClientsMaxReply);
      close_after_refusal(established.descriptor);
      continue;
    }
    Connection& connection = connections.admit(established.descriptor, now);
    connection.tls = std::move(established.stream);
    // The first commands may have been read together with the end of the handshake.
    connection.readable = true;
    connections.ready().push(connection);
  }
}

}  // namespace annulus::proxy
