// Decided values that the worker of a replica wants once more: recovery/relearner.h gets them.
#pragma once

#include <atomic>
#include <cstdint>

#include "consensus/delivery.h"
#include "dataplane/spsc_ring.h"

namespace annulus::consensus {

struct WantedValue {
  Instance instance{};
  std::uint64_t content_hash = 0;  // by which it is known, whoever has it
  /// Before its turn. A log that is still being read back may take long to find it, so values in
  /// their turn do not wait behind it.
  bool early = false;
};

/// Between a worker and its network stage.
struct Relearning {
  static constexpr std::uint32_t kWantedMax = 64;

  /// Before the network stage is made: what is ordered up to there is to be had here only, and the
  /// learner goes on behind it. 0: nothing will be wanted.
  Instance through{};
  OrderHash through_hash = kNoOrderHash;                // of the values up to there
  dataplane::SpscRing<WantedValue> wanted{kWantedMax};  // by the worker
  dataplane::SpscRing<Delivery> values{kWantedMax};     // to it, as many as were wanted
  /// By the network stage, once: acceptors have given up one that is wanted.
  std::atomic<bool> lost{false};
  /// By the worker, once: nothing is wanted any more.
  std::atomic<bool> over{false};
};

}  // namespace annulus::consensus
