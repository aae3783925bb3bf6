// Copies of ranges between a replica's worker, which makes and installs them, and its network
// stage, which carries them. Each that goes out comes back once, so that its memory is used again.
#pragma once

#include <cstdint>
#include <vector>

#include "consensus/types.h"
#include "dataplane/spsc_ring.h"

namespace annulus::consensus {

struct RangeCopy {
  std::uint64_t name = 0;  // by who sends it out
  std::uint8_t service = 0;
  std::uint32_t first_class = 0;
  std::uint32_t last_class = 0;
  /// Of one that is wanted: the earliest that will do. Of one that is made: all commands up to
  /// there have had their effect on it, and none after them.
  Instance position{};
  bool made = false;
  std::uint64_t room = 0;  // by how much all of the service's state could grow then
  std::uint64_t hash = 0;
  std::vector<std::byte> bytes;  // see statemachine/range_copy.h
};

struct RangeExchange {
  using Ring = dataplane::SpscRing<RangeCopy>;
  Ring wanted{4};   // by the worker, of peers
  Ring fetched{4};  // and back
  Ring asked{4};    // by peers, of the worker
  Ring copied{4};   // and back
};

}  // namespace annulus::consensus
