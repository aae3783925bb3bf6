// The emulation in a build without DPDK, whose ports it needs.
#include "perf/bench/emulation/emulation.h"

namespace annulus::bench {

annulus::Result<EmulatedFigures> emulate(const EmulationOptions& /*options*/) {
  return Error{"this program was built without DPDK; install libdpdk-dev, and build it again"};
}

}  // namespace annulus::bench
