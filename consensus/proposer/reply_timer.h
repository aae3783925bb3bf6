// Decides when a client stops waiting for a replica's reply. Links repair lost packets, so this is
// the slow retry for a replica that died, stalled, or dropped the reply. Pure; one core owns it.
#pragma once

#include <algorithm>
#include <array>
#include <cstdint>

#include "consensus/latency.h"
#include "consensus/wire/messages.h"
#include "dataplane/transport.h"

namespace annulus::consensus {

class ReplyTimer {
 public:
  /// The timeout is `first` until replies have been measured, and never more than `ceiling`.
  ReplyTimer(Nanos first, Nanos ceiling);

  /// Twice the 99th percentile of a reply's delay. It is enough where another replica has shown
  /// that the cluster works.
  Nanos usual_worst() const { return 2 * delay_.p99(); }
  /// At least a millisecond, because a shorter silence says more about the hosts' schedulers.
  Nanos timeout() const { return std::max(usual_worst(), kMillisecond); }
  /// Takes the delay of a request that was sent once and answered by the replica it named. A retry
  /// never contributes, so timeouts cannot feed on themselves.
  void record(Nanos asked_at, Nanos now);

  /// Notes a frame of the reply to a request sent at `asked_at`. `more_follows` says that the frame
  /// is not the last of its reply.
  void on_frame(std::uint16_t replica, Nanos asked_at, bool more_follows, Nanos now);
  /// When the reply to a request sent at `asked_at` is late, for a client that has waited since
  /// `since`. Replicas answer in order, so the wait starts again while the replica is still
  /// delivering this reply or earlier ones. `link` is the state of the link to the replica.
  Nanos late_at(std::uint16_t replica, const dataplane::LinkState& link, Nanos asked_at,
                Nanos since) const;

 private:
  struct Replica {
    Nanos heard_at = 0;
    Nanos answers = 0;  // When the request that it answered last was sent.
    bool more_follows = false;
  };

  QuantileEstimate delay_;
  bool measured_ = false;
  Nanos raised_at_ = 0;
  std::array<Replica, kLearnersMax> replicas_{};
};

}  // namespace annulus::consensus
