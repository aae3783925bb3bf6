// What a command or a transaction may add to the log of a pub/sub hub. Requests and transactions
// report it, and PublishThrottle counts it.
#pragma once

#include <cstdint>

namespace annulus::proxy {

struct PublishLoad {
  std::uint32_t bytes = 0;    // of the commands that may publish; 0 if there is none
  std::uint32_t scripts = 0;  // among them, which may publish more than their own size
};

}  // namespace annulus::proxy
