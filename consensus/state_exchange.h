// One copy of a replica's state, and whose turn it is: its network stage, which serves or fetches
// the copy, or its worker, which makes or installs it. The worker is asked by a delivery of its own
// kind: what it installs replaces the outcome of the values before, and what it copies contains
// that, and perhaps that of some more.
#pragma once

#include <atomic>
#include <cstdint>

#include "consensus/copy_memory.h"
#include "consensus/part_exchange.h"
#include "consensus/partitions.h"
#include "dataplane/clock.h"
#include "dataplane/spsc_ring.h"

namespace annulus::consensus {

/// The hash that a replica maintains of its state, which was the same as of every instance from
/// `from` through `through`.
struct StateSample {
  Instance from{};
  Instance through{};
  PartitionMask partitions{};
  std::uint64_t hash = 0;
  bool operator==(const StateSample&) const = default;
};

class StateExchange final : public CopyMemory {
 public:
  explicit StateExchange(std::uint64_t bytes_max) : CopyMemory(bytes_max), parts_(bytes_max) {}

  enum class Phase : std::uint8_t {
    kIdle,        // network stage: nothing, or a copy that is being fetched
    kCopying,     // worker: prepares a copy, makes it, hashes it
    kCopied,      // network stage: there to be served
    kInstalling,  // worker
    kInstalled,   // network stage: the worker goes on from image().instance
    kRefused,     // network stage: the copy was damaged or does not fit, and nothing is installed;
                  // or none could be made
  };
  Phase phase() const { return phase_.load(std::memory_order_acquire); }  // pairs with pass()
  /// By whose turn it is; what was written to memory and image before is the other's to read.
  void pass(Phase next) { phase_.store(next, std::memory_order_release); }

  /// The worker is completing a checkpoint of an earlier release, and can make no copy meanwhile.
  /// It is set before the network stage exists, and nothing is published through it.
  bool importing() const { return importing_.load(std::memory_order_relaxed); }
  void set_importing(bool importing) { importing_.store(importing, std::memory_order_relaxed); }

  /// Copies for the replica's own disk, which take turns of their own.
  PartExchange& parts() { return parts_; }

  /// Of a divided state.
  PartitionBoard& partitions() { return partitions_; }

  /// From the worker, for comparison with other replicas.
  dataplane::SpscRing<StateSample>& samples() { return samples_; }
  /// The worker has found that the state's bytes do not match the hash that it maintains.
  bool corrupt() const { return corrupt_.load(std::memory_order_relaxed); }
  void set_corrupt() { corrupt_.store(true, std::memory_order_relaxed); }

  /// How long the worker executed nothing, for the copy's sake.
  Nanos& stood_still() { return stood_still_; }

 private:
  PartExchange parts_;
  PartitionBoard partitions_;
  dataplane::SpscRing<StateSample> samples_{8};
  Nanos stood_still_ = 0;
  std::atomic<bool> corrupt_{false};  // only ever becomes true: nothing is published through it
  std::atomic<Phase> phase_{Phase::kIdle};
  std::atomic<bool> importing_{false};
};

}  // namespace annulus::consensus
