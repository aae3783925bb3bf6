// The coordinator's side of a read lease (protocol.md T29). While a replica of its process has
// reads, it asks the acceptors for grants, and works out until when a quorum of them is bound. The
// acceptor's stage owns it, and publishes ends_us() before it sends any frame, so the readers lose
// a lease before any acceptor is released from it.
#pragma once

#include <array>
#include <cstdint>
#include <span>

#include "consensus/acceptor/lease_grant.h"
#include "consensus/effects.h"
#include "consensus/ring.h"
#include "consensus/wire/port.h"

namespace annulus::consensus {

enum class LeaseCounter : std::uint8_t {
  kRenewals,
  kReleases,
  kDropLateGrant,  // for a ballot whose lease has been released
  kCount,
};

class LeaseHolder {
 public:
  static constexpr Nanos kRenewEvery = 10 * kMillisecond;
  /// Renewals go on for this long after a read, so that occasional reads find a lease too.
  static constexpr Nanos kKeptFor = kSecond;

  /// All arguments outlive it. The feeds lead to the replicas of the node's process.
  LeaseHolder(const Configuration& members, const HostClock& clock, LeaseGrant& own_grant,
              std::span<GroupFeed* const> feeds)
      : members_(members), clock_(clock), own_grant_(own_grant), feeds_(feeds) {}

  /// Takes the ballot at which the node may hold a lease, or kNoBallot, and releases the lease of
  /// any other. `self` is the node's index. It needs room for two frames to each acceptor.
  void tick(Ballot ballot, std::uint32_t self, Nanos now, Effects& effects);
  void on_answer(const Received& in);
  /// Whether a quorum has granted a lease, and reads still keep it renewed.
  bool is_renewing(Nanos now) const { return ends_us_ != 0 && now < kept_until_; }
  Nanos deadline() const { return renew_at_ < kept_until_ ? renew_at_ : kNever; }

  /// Returns the time on the steady clock at which the lease of `ballot` ends, or 0 without one.
  std::int64_t ends_us(Ballot ballot) const { return ballot == ballot_ ? ends_us_ : 0; }
  /// Returns whether a lease of `ballot` was released. The node then needs a new ballot for one.
  bool has_released(Ballot ballot) const { return ballot <= released_; }
  dataplane::Counters<LeaseCounter>& counters() { return counters_; }

 private:
  void release(std::uint32_t self, Effects& effects);
  void send_to_others(std::int64_t asked_at_us, std::uint32_t self, Effects& effects) const;
  void count_grant(std::uint32_t acceptor, std::int64_t asked_at_us);

  const Configuration& members_;
  const HostClock& clock_;
  LeaseGrant& own_grant_;
  const std::span<GroupFeed* const> feeds_;
  Ballot ballot_{};  // of the latest request
  Ballot released_{};
  std::array<std::int64_t, kAcceptorsMax> grant_ends_us_{};
  std::int64_t ends_us_ = 0;
  Nanos renew_at_ = 0;
  Nanos kept_until_ = 0;
  dataplane::Counters<LeaseCounter> counters_;
};

}  // namespace annulus::consensus
