#include "dataplane/dpdk/bypass/doorbell.h"

#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <array>

namespace annulus::dataplane {
namespace {

/// The name is as long as that of the port's socket. One that is too long stays empty.
sockaddr_un bell_address(const std::string& directory, std::uint32_t port) {
  const std::string path = directory + "/" + std::to_string(port + 1) + ".bell";
  sockaddr_un address{.sun_family = AF_UNIX};
  if (path.size() < sizeof address.sun_path) path.copy(address.sun_path, path.size());
  return address;
}

Descriptor open_bell_socket() {
  return Descriptor(socket(AF_UNIX, SOCK_DGRAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0));
}

}  // namespace

std::optional<Doorbell> Doorbell::open(const std::string& directory, std::uint32_t port) {
  const sockaddr_un address = bell_address(directory, port);
  if (address.sun_path[0] == '\0') return std::nullopt;
  unlink(address.sun_path);
  Descriptor bell = open_bell_socket();
  if (bind(bell.get(), reinterpret_cast<const sockaddr*>(&address), sizeof address) != 0) {
    return std::nullopt;
  }
  return Doorbell(std::move(bell));
}

int Doorbell::silence() const {
  // A bell is rung once for each time that its process has asked for it, so a second ring is rare.
  std::array<mmsghdr, 4> rings{};
  return std::max(recvmmsg(socket_.get(), rings.data(), rings.size(), 0, nullptr), 0);
}

DoorbellRinger::DoorbellRinger(const std::string& directory, std::uint32_t ports)
    : socket_(open_bell_socket()) {
  for (std::uint32_t port = 0; port < ports; ++port) {
    bells_.push_back(bell_address(directory, port));
  }
}

void DoorbellRinger::ring(std::uint32_t port) const {
  const auto* const bell = reinterpret_cast<const sockaddr*>(&bells_[port]);
  sendto(socket_.get(), nullptr, 0, MSG_NOSIGNAL, bell, sizeof(sockaddr_un));
}

}  // namespace annulus::dataplane
