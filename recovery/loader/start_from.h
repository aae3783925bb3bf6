// Where a replica begins. An engine never goes back in the order, so a replica that needs an
// earlier state asks its host to construct it again, and this value is all that the new one
// inherits.
#pragma once

#include <cstdint>

namespace annulus::recovery {

enum class StartFrom : std::uint8_t {
  kBestRoot,    // Its own root, or that of a peer that is far ahead.
  kOwnRoot,     // No peer has completed a load, and its own root is not known to be damaged.
  kOldestRoot,  // It salvages the state from all roots that the logs continue from.
};

}  // namespace annulus::recovery
