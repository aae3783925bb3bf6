// A replica's side of a read lease (protocol.md T29). It gets the index of reads from the acceptor
// of its process without a message, while that one coordinates and holds a lease. The replica's
// network stage owns it.
#pragma once

#include <cstdint>

#include "consensus/clock/host_clock.h"
#include "consensus/wire/index_report.h"

namespace annulus::consensus {

class LeaseCheck {
 public:
  /// Both arguments outlive it, and the clock is that of the acceptor's machine.
  LeaseCheck(IndexBoard& board, const HostClock& clock) : board_(board), clock_(clock) {}

  /// Returns an index for all reads that have arrived before the call, or kNoIndex. It also asks
  /// the acceptor to keep a lease. `config_epoch` is that of the replica's configuration.
  Instance index(std::uint32_t config_epoch);

 private:
  IndexBoard& board_;
  const HostClock& clock_;
};

}  // namespace annulus::consensus
