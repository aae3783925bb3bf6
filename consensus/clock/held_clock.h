// Stops the time of every ClusterClock in this process at the ordered time that it reads from its
// cluster. `annulus dev --backup` uses it, so that no key of the backup expires.
#pragma once

namespace annulus::consensus {

/// Call it before any thread is started.
void hold_clock();
bool is_clock_held();

}  // namespace annulus::consensus
