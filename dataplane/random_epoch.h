// Names one start of a process or client, where nothing durable exists to count starts in.
#pragma once

#include <sys/random.h>

#include <cstdint>

#include "dataplane/result.h"

namespace annulus::dataplane {

/// 64 random bits, never all zero.
inline std::uint64_t random_epoch() {
  std::uint64_t epoch = 0;
  while (epoch == 0) CHECK(getrandom(&epoch, sizeof epoch, 0) == sizeof epoch);
  return epoch;
}

}  // namespace annulus::dataplane
