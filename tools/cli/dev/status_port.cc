#include "tools/cli/dev/status_port.h"

#include "node/server/process/sockets.h"

namespace annulus::tools {

std::uint16_t choose_status_port(std::uint64_t seed, std::uint32_t count) {
  constexpr std::uint32_t kBlocks = 401;
  constexpr std::uint32_t kBlockPorts = 10;
  const auto is_free = [](std::uint32_t port) {
    const dataplane::Descriptor probe(socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0));
    const int on = 1;
    setsockopt(probe.get(), SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
    return bind_to(probe, to_sockaddr({dataplane::kLoopback, static_cast<std::uint16_t>(port)}));
  };
  for (std::uint32_t attempt = 0; attempt < kBlocks; ++attempt) {
    const auto first =
        static_cast<std::uint16_t>(kStatusPortFirst + (seed + attempt) % kBlocks * kBlockPorts);
    std::uint32_t found = 0;
    while (found < count && is_free(first + found)) ++found;
    if (found == count) return first;
  }
  return 0;
}

}  // namespace annulus::tools
