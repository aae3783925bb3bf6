#include "tools/cli/process/reserved_ports.h"

#include "node/server/process/sockets.h"

namespace annulus::tools {

ReservedPorts::ReservedPorts(std::uint32_t count) {
  while (!try_reserve(count)) sockets_.clear();
  // If the option were set before binding, two reservations could share a port.
  const int on = 1;
  for (const dataplane::Descriptor& held : sockets_) {
    CHECK(setsockopt(held.get(), SOL_SOCKET, SO_REUSEADDR, &on, sizeof on) == 0);
  }
}

bool ReservedPorts::try_reserve(std::uint32_t count) {
  const auto add_socket = [this]() -> const dataplane::Descriptor& {
    sockets_.emplace_back(socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0));
    CHECK(sockets_.back().get() >= 0);
    return sockets_.back();
  };
  first_ = bind_to_free_port(add_socket());
  if (first_ + count - 1 > UINT16_MAX) return false;
  for (std::uint32_t i = 1; i < count; ++i) {
    const auto port = static_cast<std::uint16_t>(first_ + i);
    if (!bind_to(add_socket(), to_sockaddr({dataplane::kLoopback, port}))) return false;
  }
  return true;
}

}  // namespace annulus::tools
