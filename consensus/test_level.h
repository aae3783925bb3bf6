// A feature level that stands for the next release in tests of upgrades. Its decisions have a
// message type of their own, and an increment of the key-value store adds one more than it says.
// It is compiled only into the simulation build.
#pragma once

#include "consensus/versions.h"

namespace annulus::consensus {

constexpr std::uint16_t kTestLevel = kNewestLevel + 1;

#ifdef ANNULUS_SIMULATION
constexpr bool kHasTestLevel = true;
/// A test program sets this to kTestLevel before it starts any thread; see offered_level().
inline std::uint16_t simulated_newest_level = kNewestLevel;
#else
constexpr bool kHasTestLevel = false;
#endif

}  // namespace annulus::consensus
