// An acceptor's side of a read lease (protocol.md T29): after a grant, it promises no higher ballot
// for kLeaseUs. Nothing is stored, so a start counts as a grant to an unknown holder. It reads the
// clock itself, because the time of a turn may be older than the request. The acceptor's stage owns
// it.
#pragma once

#include <cstdint>
#include <optional>

#include "consensus/clock/host_clock.h"
#include "consensus/types.h"
#include "dataplane/clock.h"
#include "dataplane/counters.h"

namespace annulus::consensus {

enum class LeaseGrantCounter : std::uint8_t {
  kGranted,
  kRefused,
  kPromisesDeferred,  // A candidate had to wait for the end of a lease.
  kCount,
};

class LeaseGrant {
 public:
  /// `clock` outlives it.
  explicit LeaseGrant(const HostClock& clock) : clock_(clock) {}

  /// Binds an acceptor that has just started, and may have granted a lease before.
  void assume_granted();
  /// Returns whether it grants the lease. `promised` is the acceptor's highest promise.
  bool grant(Ballot ballot, Ballot promised);
  /// The holder of `ballot` has withdrawn its lease for good.
  void release(Ballot ballot);
  /// Returns whether the acceptor must not promise `ballot` yet. The present lease is then not
  /// renewed, so the candidate succeeds if it keeps asking.
  bool defers(Ballot ballot);

  /// Returns for how long the acceptor is bound, if that has changed since the last call.
  std::optional<Nanos> take_change() { return has_changed_ ? take_remaining() : std::nullopt; }
  dataplane::Counters<LeaseGrantCounter>& counters() { return counters_; }

 private:
  std::optional<Nanos> take_remaining();

  const HostClock& clock_;
  Ballot ballot_{};    // of the latest grant
  Ballot released_{};  // A request for this ballot or a lower one is late.
  std::int64_t ends_us_ = 0;
  std::int64_t start_ends_us_ = 0;  // No release shortens this, since the holder is unknown.
  std::int64_t no_renewal_until_us_ = 0;
  bool has_changed_ = false;
  dataplane::Counters<LeaseGrantCounter> counters_;
};

}  // namespace annulus::consensus
