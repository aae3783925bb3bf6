// Chooses the metrics ports of `annulus dev`, on which its status pages are.
#pragma once

#include <cstdint>

namespace annulus::tools {

/// Linux gives only lower ports to outgoing connections, so these stay free during a restart.
constexpr std::uint16_t kStatusPortFirst = 61'000;

/// Returns the first of `count` free ports of 127.0.0.1, or 0 if there are none. A seed gives the
/// same ports as long as they are free, so that an open page finds a restarted cluster.
std::uint16_t choose_status_port(std::uint64_t seed, std::uint32_t count);

}  // namespace annulus::tools
