// The two clocks of the machine that a node runs on. The simulator has its own implementation,
// whose clocks can be wrong.
#pragma once

#include <cstdint>

namespace annulus::consensus {

class HostClock {
 public:
  virtual ~HostClock() = default;

  /// Microseconds since 1970. Operators and NTP may set this clock to any value at any time.
  virtual std::int64_t calendar_us() const = 0;
  /// Microseconds since the machine started, including suspension. This clock is never set.
  virtual std::int64_t steady_us() const = 0;
};

/// Returns the clocks of the operating system. Any thread may read them.
const HostClock& system_host_clock();

}  // namespace annulus::consensus
