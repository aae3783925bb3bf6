// The messages by which a continuous backup finds out what it can pull from the acceptors. They
// need no feature level: an acceptor of an earlier release only counts the question as dropped.
#pragma once

#include <cstdint>

#include "dataplane/wire_int.h"

namespace annulus::consensus {

/// Ages are microseconds below this bound, about 35 years, so that sums of them cannot overflow.
constexpr std::uint64_t kBackupAgeEnd = std::uint64_t{1} << 50U;
constexpr std::uint32_t kDecisionTimesMax = 56;

struct BackupAsk {
  u64le asked_at;     // on the sender's steady clock
  u64le needed_from;  // The log is to be kept from this instance on; 0 asks for nothing.
  u64le times_from;   // the first instance whose time is wanted
  u64le age_us;       // of the last moment that can be restored
  u32le gaps;         // in the backup's log
};
static_assert(sizeof(BackupAsk) == 36);

/// The acceptor has known for `age_us` that the instances before `below` are decided.
struct DecisionTime {
  u64le below;
  u64le age_us;
};

struct BackupAnswer {
  u64le asked_at;     // as in the question
  u64le fingerprint;  // of the cluster's settings
  u64le kept_from;
  u64le chosen_below;
  std::uint8_t count;
  // DecisionTime[count], ascending. A list of kDecisionTimesMax may end before `chosen_below`.
};
static_assert(sizeof(BackupAnswer) == 33);

}  // namespace annulus::consensus
