// Takes the replies of an engine's workers in place of a network stage, and sums them up so that
// replicas can be compared, however their workers shared the commands. One core owns it.
#pragma once

#include <cstdint>
#include <span>
#include <vector>

#include "consensus/learner/delivery.h"

namespace annulus::bench {

struct ReplySums {
  std::uint64_t bytes = 0;
  // These cover only the replies that were read.
  std::uint64_t read = 0;
  std::uint64_t failed = 0;  // Their status is not kOk.
  std::uint64_t digest = 0;  // of their content, in any order

  bool operator==(const ReplySums&) const = default;
};

class ReplyTally {
 public:
  /// `rings` has a ring for each of the workers, and outlives the tally.
  ReplyTally(consensus::ReplyRings& rings, std::uint32_t workers)
      : rings_(rings), streams_(workers) {}

  /// Reading costs time, so it is off while a pass is timed. Change it only between passes.
  void set_reading(bool reading) { is_reading_ = reading; }
  /// Empties the rings. Returns false if they were empty.
  bool take();
  const ReplySums& sums() const { return sums_; }

 private:
  void read_stream(std::uint64_t batch, std::span<const std::byte> stream);

  consensus::ReplyRings& rings_;
  std::vector<std::vector<std::byte>> streams_;  // for each worker, the fragments so far
  bool is_reading_ = true;
  ReplySums sums_;
};

}  // namespace annulus::bench
