// Helpers for the blocking sockets of the command line: Redis links, telemetry and the hub.
#pragma once

#include <netinet/in.h>
#include <sys/socket.h>
#include <chrono>
#include <string>
#include <string_view>

#include "dataplane/udp/udp_socket.h"

namespace annulus::tools {

sockaddr_in to_sockaddr(const dataplane::Endpoint& endpoint);

/// These two call bind(2) and connect(2). They return false, with errno set, on failure.
template <typename Address>
bool bind_to(const dataplane::Descriptor& socket, const Address& address) {
  return bind(socket.get(), reinterpret_cast<const sockaddr*>(&address), sizeof address) == 0;
}
template <typename Address>
bool connect_to(const dataplane::Descriptor& socket, const Address& address) {
  return connect(socket.get(), reinterpret_cast<const sockaddr*>(&address), sizeof address) == 0;
}

/// Connects with TCP_NODELAY. On failure the descriptor is -1, and errno has the reason.
dataplane::Descriptor connect_tcp(const dataplane::Endpoint& server);
/// Binds the socket to a port of 127.0.0.1 that the kernel chooses, and returns the port.
std::uint16_t bind_to_free_port(const dataplane::Descriptor& socket);
/// Whether somebody has bound that UDP port.
bool port_taken(const dataplane::Endpoint& endpoint);
/// Limits how long each send and receive may block.
void set_timeouts(int socket, std::chrono::milliseconds timeout);
bool send_all(int socket, std::string_view bytes);
/// Receives until the peer closes the connection or a call fails, which errno then tells.
std::string receive_all(int socket);

}  // namespace annulus::tools
