#include "consensus/acceptor/lease_grant.h"

#include <algorithm>

#include "consensus/wire/lease_messages.h"
#include "dataplane/counter_names.h"

namespace annulus::consensus {

void LeaseGrant::assume_granted() {
  start_ends_us_ = clock_.steady_us() + kLeaseUs;
  has_changed_ = true;
}

/// A grant may replace one for a lower ballot. The new holder has finished Phase 1, so a member of
/// every quorum has stopped supporting the old one.
bool LeaseGrant::grant(Ballot ballot, Ballot promised) {
  const std::int64_t now_us = clock_.steady_us();
  const bool is_outdated = ballot < std::max(promised, ballot_) || ballot <= released_;
  if (is_outdated || (ballot == ballot_ && now_us < no_renewal_until_us_)) {
    counters_[LeaseGrantCounter::kRefused].add();
    return false;
  }
  counters_[LeaseGrantCounter::kGranted].add();
  if (ballot != ballot_) no_renewal_until_us_ = 0;
  ballot_ = ballot;
  ends_us_ = now_us + kLeaseUs;
  has_changed_ = true;
  return true;
}

void LeaseGrant::release(Ballot ballot) {
  released_ = std::max(released_, ballot);
  if (ballot != ballot_) return;
  ends_us_ = 0;
  has_changed_ = true;
}

bool LeaseGrant::defers(Ballot ballot) {
  const std::int64_t now_us = clock_.steady_us();
  if (now_us >= start_ends_us_ && (now_us >= ends_us_ || ballot <= ballot_)) return false;
  counters_[LeaseGrantCounter::kPromisesDeferred].add();
  if (ballot > ballot_) no_renewal_until_us_ = now_us + kLeaseUs;
  return true;
}

std::optional<Nanos> LeaseGrant::take_remaining() {
  has_changed_ = false;
  const std::int64_t remaining_us = std::max(ends_us_, start_ends_us_) - clock_.steady_us();
  return std::max<std::int64_t>(remaining_us, 0) * kMicrosecond;
}

}  // namespace annulus::consensus

COUNTER_NAMES(consensus::LeaseGrantCounter, "granted", "refused", "promises_deferred");
