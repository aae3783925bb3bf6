#include "node/server/process/sockets.h"

#include <netinet/tcp.h>
#include <array>
#include <cerrno>

#include "dataplane/hosts/resolver.h"
#include "dataplane/hosts/socket_address.h"

namespace annulus::tools {

sockaddr_in to_sockaddr(const dataplane::Endpoint& endpoint) {
  return {.sin_family = AF_INET,
          .sin_port = htons(endpoint.port),
          .sin_addr = {htonl(endpoint.address)}};
}

dataplane::Descriptor connect_tcp(const dataplane::Endpoint& server) {
  const Result<dataplane::Endpoint> resolved = dataplane::resolve(server);
  const auto address = dataplane::SocketAddress::of(resolved ? *resolved : server);
  dataplane::Descriptor connection = address.open_tcp(0);
  if (connection.get() < 0 || !address.connect(connection.get())) return {};
  const int on = 1;
  setsockopt(connection.get(), IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);
  return connection;
}

std::uint16_t bind_to_free_port(const dataplane::Descriptor& socket) {
  sockaddr_in address = to_sockaddr({dataplane::kLoopback, 0});
  socklen_t length = sizeof address;
  CHECK(bind_to(socket, address));
  CHECK(getsockname(socket.get(), reinterpret_cast<sockaddr*>(&address), &length) == 0);
  return ntohs(address.sin_port);
}

bool port_taken(const dataplane::Endpoint& endpoint) {
  const dataplane::Descriptor probe(socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0));
  return !dataplane::SocketAddress::of(endpoint).bind(probe.get()) && errno == EADDRINUSE;
}

void set_timeouts(int socket, std::chrono::milliseconds timeout) {
  const timeval limit{timeout.count() / 1'000, timeout.count() % 1'000 * 1'000};
  setsockopt(socket, SOL_SOCKET, SO_RCVTIMEO, &limit, sizeof limit);
  setsockopt(socket, SOL_SOCKET, SO_SNDTIMEO, &limit, sizeof limit);
}

bool send_all(int socket, std::string_view bytes) {
  while (!bytes.empty()) {
    const ssize_t sent = send(socket, bytes.data(), bytes.size(), MSG_NOSIGNAL);
    if (sent <= 0) return false;
    bytes.remove_prefix(static_cast<std::size_t>(sent));
  }
  return true;
}

std::string receive_all(int socket) {
  std::string bytes;
  std::array<char, 16'384> part;
  for (ssize_t count = 0; (count = recv(socket, part.data(), part.size(), 0)) > 0;) {
    bytes.append(part.data(), static_cast<std::size_t>(count));
  }
  return bytes;
}

}  // namespace annulus::tools
