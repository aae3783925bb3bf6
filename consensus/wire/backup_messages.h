// The messages by which a continuous backup finds out what it can pull from the acceptors. A
// question ends in a tail, and so does the answer to such a question. A backup of release 0.7
// leaves it out until it has heard of the members.
#pragma once

#include <array>
#include <cstdint>

#include "dataplane/wire_int.h"

namespace annulus::consensus {

/// Ages are microseconds below this bound, about 35 years, so that sums of them cannot overflow.
constexpr std::uint64_t kBackupAgeEnd = std::uint64_t{1} << 50U;
constexpr std::uint32_t kDecisionTimesMax = 56;
constexpr std::uint32_t kDecisionTimesWithTailMax = 44;

struct BackupAsk {
  u64le asked_at;     // on the sender's steady clock
  u64le needed_from;  // The log is to be kept from this instance on; 0 asks for nothing.
  u64le times_from;   // the first instance whose time is wanted
  u64le age_us;       // of the last moment that can be restored
  u32le gaps;         // in the backup's log
};
static_assert(sizeof(BackupAsk) == 36);

struct BackupAskTail {
  u64le backup;    // It tells the backups of a cluster apart, and outlasts their restarts.
  u32le failures;  // how many attempts in a row to take or remove a full backup have failed
};
static_assert(sizeof(BackupAskTail) == 12);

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
  // DecisionTime[count], ascending. A full list may end before `chosen_below`.
};
static_assert(sizeof(BackupAnswer) == 33);

/// An acceptor may learn of a decision long after it was made. But nothing is decided before a
/// majority has accepted it, so these durations give the earliest possible time.
struct BackupAnswerTail {
  static constexpr std::uint32_t kUnknown = UINT32_MAX;

  std::uint8_t serves_another;  // 1: it has ignored the question, because another backup is active
  u32le pending_ms;             // how long ago it has accepted `chosen_below`, or 0
  /// For each DecisionTime: how long before that time it has accepted the first of those instances.
  std::array<u32le, kDecisionTimesWithTailMax> accepted_ms;
};
static_assert(sizeof(BackupAnswerTail) == 181);

/// These return null if the message of so many bytes has no tail.
inline const BackupAskTail* backup_tail(const BackupAsk& ask, std::size_t bytes) {
  if (bytes != sizeof ask + sizeof(BackupAskTail)) return nullptr;
  return reinterpret_cast<const BackupAskTail*>(&ask + 1);
}
inline const BackupAnswerTail* backup_tail(const BackupAnswer& answer, std::size_t bytes) {
  const std::size_t offset = sizeof answer + answer.count * sizeof(DecisionTime);
  if (bytes != offset + sizeof(BackupAnswerTail)) return nullptr;
  return reinterpret_cast<const BackupAnswerTail*>(reinterpret_cast<const char*>(&answer) + offset);
}

}  // namespace annulus::consensus
