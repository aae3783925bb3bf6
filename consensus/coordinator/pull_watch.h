// Tells the coordinator which acceptors are catching up: those that pull values which were decided
// long ago. Their pulls fill their links, so the link to all must not go at their pace. Pure.
#pragma once

#include <array>
#include <bitset>

#include "consensus/ring.h"
#include "consensus/wire/port.h"

namespace annulus::consensus {

class PullWatch {
 public:
  /// An acceptor that has lost a few packets is much nearer than this many instances.
  static constexpr std::uint64_t kFar = 256;
  /// It pulls again several times within this, even if its pulls are lost.
  static constexpr Nanos kBehindFor = 500 * kMillisecond;

  explicit PullWatch(const Configuration& configuration) : configuration_(configuration) {}

  void on_pull(const Received& in, Instance decided_below, Nanos now) {
    const auto& m = message<Pull>(in.frame);
    const auto acceptor = configuration_.acceptor_index(in.sender());
    if (!acceptor || m.kind != static_cast<std::uint8_t>(PullKind::kValue) || m.count == 0) return;
    const Instance first{entries<PullEntry>(m, m.count).front().instance.get()};
    if (first + kFar < decided_below) pulls_[*acceptor] = {in.sender(), now};
  }

  std::bitset<kAcceptorsMax> behind(Nanos now) const {
    std::bitset<kAcceptorsMax> found;
    for (std::size_t i = 0; i < configuration_.acceptors.size(); ++i) {
      found[i] = pulls_[i].by == configuration_.acceptors[i].id && now - pulls_[i].at < kBehindFor;
    }
    return found;
  }

 private:
  struct FarPull {
    NodeId by = kNoNode;  // A change of members may give its index to another acceptor.
    Nanos at = 0;
  };

  const Configuration& configuration_;
  std::array<FarPull, kAcceptorsMax> pulls_{};
};

}  // namespace annulus::consensus
