// What a replica's engine tells its network stage about the state: its hashes, for comparison with
// other replicas, the partitions that it holds, and why it cannot go on.
#pragma once

#include <atomic>
#include <cstdint>

#include "consensus/membership/partitions.h"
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

class StateExchange {
 public:
  /// Of a divided state.
  PartitionBoard& partitions() { return partitions_; }

  /// From the worker, for comparison with other replicas.
  dataplane::SpscRing<StateSample>& samples() { return samples_; }
  /// The worker has found that the state's bytes do not match the hash that it maintains.
  bool corrupt() const { return corrupt_.load(std::memory_order_relaxed); }
  void set_corrupt() { corrupt_.store(true, std::memory_order_relaxed); }
  /// The worker has met versions that this program does not have. Null until then.
  const Versions* unsupported() const {
    return is_unsupported_.load(std::memory_order_acquire) ? &unsupported_ : nullptr;
  }
  void set_unsupported(const Versions& versions) {
    if (unsupported() != nullptr) return;
    unsupported_ = versions;
    is_unsupported_.store(true, std::memory_order_release);
  }

 private:
  Versions unsupported_;
  std::atomic<bool> is_unsupported_{false};  // publishes unsupported_
  PartitionBoard partitions_;
  dataplane::SpscRing<StateSample> samples_{8};
  std::atomic<bool> corrupt_{false};  // only ever becomes true: nothing is published through it
};

}  // namespace annulus::consensus
