// How a part of one thread reaches the same part of the proxy's other threads.
#pragma once

#include <vector>

namespace annulus::proxy {

/// The list is in the order of SharedState::threads. Each part adds itself in its constructor, so
/// the list is complete and constant once the threads run. Using another thread's part needs a
/// ThreadPause, unless the function says that any thread may call it.
template <typename Part>
using PerThread = std::vector<Part*>;

}  // namespace annulus::proxy
