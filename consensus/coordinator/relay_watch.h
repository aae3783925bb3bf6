// Tells the coordinator whether proposals may be relayed from one acceptor to the next
// (Dissemination::kRing). A dead member passes nothing on. Links skip it once they have noticed,
// but the coordinator sends everybody a copy until the ring is worth trying again. Pure.
#pragma once

#include <algorithm>
#include <array>
#include <cstdint>

#include "consensus/wire/messages.h"

namespace annulus::consensus {

class RelayWatch {
 public:
  /// Assumes that every acceptor has voted on all instances below `from`.
  void reset(Instance from) { voted_below_.fill(from); }

  /// Late votes count as well, because they show who got the proposal.
  void on_votes(Instance instance, AcceptorSet voters) {
    for (std::uint32_t i = 0; i < kAcceptorsMax; ++i) {
      if (contains(voters, i)) voted_below_[i] = std::max(voted_below_[i], instance + 1);
    }
  }

  /// A proposal did not come round, nor did its votes when they were asked for.
  void on_broken(Nanos now) {
    if (now < broken_until_) return;
    const bool again = now - broken_until_ <= broken_for_;
    broken_for_ = again ? std::min(2 * broken_for_, kBrokenMax) : kBrokenFirst;
    broken_until_ = now + broken_for_;
  }

  /// Whether all `acceptors` but `self` have voted on one of the last instances that were decided.
  bool whole(std::uint32_t acceptors, std::uint32_t self, Instance decided_below, Nanos now) const {
    for (std::uint32_t i = 0; i < acceptors; ++i) {
      if (i != self && voted_below_[i] + kVotesMissedMax < decided_below) return false;
    }
    return now >= broken_until_;
  }

 private:
  static constexpr std::uint32_t kVotesMissedMax = 16;
  /// How long a ring that failed is not used; longer if it fails again at once.
  static constexpr Nanos kBrokenFirst = 100 * kMillisecond;
  static constexpr Nanos kBrokenMax = 10 * kSecond;

  std::array<Instance, kAcceptorsMax> voted_below_{};
  Nanos broken_until_ = 0;
  Nanos broken_for_ = 0;
};

}  // namespace annulus::consensus
