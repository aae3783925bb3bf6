// An IPv4 or IPv6 address and a port, as the kernel takes them for the TCP ports of a node.
#pragma once

#include <netinet/in.h>
#include <sys/socket.h>

#include <cstdint>
#include <string>

#include "dataplane/udp/udp_socket.h"

namespace annulus::dataplane {

/// The functions that make one return an empty address if they fail. No socket accepts that.
class SocketAddress {
 public:
  /// Takes a numeric address without brackets.
  static SocketAddress parse(const char* host, std::uint16_t port);
  /// A host name gives its current address. This never waits for a lookup.
  static SocketAddress of(const Endpoint& endpoint);
  static SocketAddress local_of(int socket);
  static SocketAddress peer_of(int socket);

  bool empty() const { return storage_.sin6_family == AF_UNSPEC; }
  std::uint16_t port() const { return ntohs(storage_.sin6_port); }
  /// Returns "10.0.0.1:6379" or "[::1]:6379". An IPv4 client of an IPv6 socket has the first form.
  std::string text() const;

  /// Opens a TCP socket of this family, with further `flags` of socket(2). Once bound to [::], it
  /// accepts IPv4 clients too. This and the next two functions set errno if they fail.
  Descriptor open_tcp(int flags) const;
  bool bind(int socket) const { return ::bind(socket, generic(), sizeof storage_) == 0; }
  bool connect(int socket) const { return ::connect(socket, generic(), sizeof storage_) == 0; }

 private:
  const sockaddr* generic() const { return reinterpret_cast<const sockaddr*>(&storage_); }

  // It may hold a sockaddr_in, which has its family and port in the same places.
  sockaddr_in6 storage_{};
};

}  // namespace annulus::dataplane
