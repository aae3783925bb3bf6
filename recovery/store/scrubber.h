// Reads a store slowly in the background, so that damage is found while the replica still has its
// state in memory. A damaged unit gets a new image. The root's own parts are not read: each pass
// ends by writing them anew.
#pragma once

#include <cstdint>
#include <memory>
#include <vector>

#include "recovery/store/store.h"

namespace annulus::recovery {

class Scrubber {
 public:
  /// All arguments outlive it.
  Scrubber(Store& store, const statemachine::UnitTable& units, const StoreOptions& options,
           StoreCounters& counters)
      : store_(store), units_(units), options_(options), counters_(counters) {}

  void begin_pass(Nanos now) {
    if (now < next_pass_at_) next_pass_at_ = next_read_at_ = now;
  }
  /// Returns when to be called again.
  Nanos poll(Nanos now);

 private:
  void check();
  bool find_next();

  Store& store_;
  const statemachine::UnitTable& units_;
  const StoreOptions& options_;
  StoreCounters& counters_;
  Nanos next_pass_at_ = kNever;
  Nanos next_read_at_ = 0;
  std::uint32_t unit_ = 0;
  std::size_t index_ = 0;  // among the unit's image and then its pieces
  Extent extent_{};
  std::shared_ptr<Io> read_;
};

}  // namespace annulus::recovery
