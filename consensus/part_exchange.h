// A copy of a replica's whole state on its way to the replica's own disk. The engine fills the
// memory and the image, and executes on while the network stage has the copy written.
#pragma once

#include <atomic>
#include <cstdint>

#include "consensus/copy_memory.h"
#include "dataplane/clock.h"

namespace annulus::consensus {

class PartExchange final : public CopyMemory {
 public:
  using CopyMemory::CopyMemory;

  /// Each phase belongs to one side, which alone may use the other members.
  enum class Phase : std::uint8_t {
    kIdle,     // network stage: no copy is being made
    kWanted,   // engine: makes the copy
    kCopied,   // network stage: the copy is complete, as of image().instance
    kGivenUp,  // network stage: no copy could be made
  };
  Phase phase() const { return phase_.load(std::memory_order_acquire); }  // pairs with pass()
  /// The side whose turn it is calls this. The other side may then read what it has written.
  void pass(Phase next) { phase_.store(next, std::memory_order_release); }

  /// How long execution paused for this copy.
  Nanos& stood_still() { return stood_still_; }

 private:
  Nanos stood_still_ = 0;
  std::atomic<Phase> phase_{Phase::kIdle};
};

}  // namespace annulus::consensus
