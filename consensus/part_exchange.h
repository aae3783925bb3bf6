// A replica's state on its way to its own disk, part by part: the worker copies one, and executes
// on while the network stage has it written. So there is never a whole copy in memory, and the
// parts are as of different instances.
#pragma once

#include <atomic>
#include <cstdint>

#include "consensus/copy_memory.h"
#include "dataplane/clock.h"

namespace annulus::consensus {

struct StatePart {
  enum class Kind : std::uint8_t {
    kFirst,    // all that has to be there before a command is executed
    kClass,    // a key class of a service
    kAnswers,  // what was answered to commands until all classes were copied
  };
  Kind kind{};
  bool last = false;
  std::uint8_t service = 0;     // of a class
  std::uint16_t key_class = 0;  // the same
  /// All commands up to there have had their effect on the part, and none after them.
  Instance position{};
  std::uint64_t state_bytes = 0;  // of all parts, about
};

class PartExchange final : public CopyMemory {
 public:
  using CopyMemory::CopyMemory;

  enum class Phase : std::uint8_t {
    kIdle,     // network stage: no copy is being made
    kWanted,   // worker: copies the next part
    kCopied,   // network stage: that is there
    kGivenUp,  // network stage: there will be no more, and what came is of no use
  };
  Phase phase() const { return phase_.load(std::memory_order_acquire); }  // pairs with pass()
  /// By whose turn it is; what was written before is the other's to read.
  void pass(Phase next) { phase_.store(next, std::memory_order_release); }

  /// The first part of another copy is wanted. `still`: execution stands still until all is copied,
  /// in one part.
  void begin(bool still) {
    ++copy_;
    still_ = still;
    stood_still_ = 0;
    pass(Phase::kWanted);
  }

  /// By whose turn it is only.
  StatePart& part() { return part_; }
  bool still() const { return still_; }
  /// Tells one copy from the next: a busy worker does not see kIdle between them.
  std::uint64_t copy() const { return copy_; }
  /// How long the worker executed nothing, for this copy's sake.
  Nanos& stood_still() { return stood_still_; }

 private:
  StatePart part_;
  std::uint64_t copy_ = 0;
  bool still_ = false;
  Nanos stood_still_ = 0;
  std::atomic<Phase> phase_{Phase::kIdle};
};

}  // namespace annulus::consensus
