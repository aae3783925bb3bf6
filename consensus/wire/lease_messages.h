// The messages and the constants of read leases (docs/internals/reads.md). All are datagrams,
// because the next renewal or the end of the lease makes up for a lost one.
#pragma once

#include <array>
#include <cstdint>

#include "dataplane/clock.h"
#include "dataplane/wire_int.h"

namespace annulus::consensus {

/// This takes the place of kBusySilence while the coordinator renews a lease. No election can begin
/// before the lease ends, so closer heartbeats would not shorten an outage.
constexpr Nanos kLeasedSilence = 8 * kMillisecond;
/// How long a grant binds an acceptor, by that acceptor's steady clock. All releases agree on it.
constexpr std::int64_t kLeaseUs = 40'000;
/// How long the holder relies on a grant, by its own clock and from when it asked. The difference
/// allows each of the two clocks to run 11 % fast or slow.
constexpr std::int64_t kLeaseUsableUs = 32'000;

struct LeaseAsk {
  u64le ballot;
  u64le asked_at_us;      // on the holder's steady clock
  std::uint8_t releases;  // 1: the holder will never rely on a grant for this ballot again
  std::array<std::uint8_t, 7> reserved;
};
static_assert(sizeof(LeaseAsk) == 24);

struct LeaseAnswer {
  u64le ballot;  // Both fields are as in the request. A refusal is not answered.
  u64le asked_at_us;
};
static_assert(sizeof(LeaseAnswer) == 16);

}  // namespace annulus::consensus
