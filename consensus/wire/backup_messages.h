// The messages by which a continuous backup finds out what it can pull from the acceptors.
#pragma once

#include <array>
#include <cstdint>

#include "dataplane/wire_int.h"

namespace annulus::consensus {

/// Ages are microseconds below this bound, about 35 years, so that sums of them cannot overflow.
constexpr std::uint64_t kBackupAgeEnd = std::uint64_t{1} << 50U;
constexpr std::uint32_t kDecisionTimesMax = 44;

struct BackupAsk {
  u64le asked_at;     // on the sender's steady clock
  u64le needed_from;  // The log is to be kept from this instance on; 0 asks for nothing.
  u64le times_from;   // the first instance whose time is wanted
  u64le age_us;       // of the last moment that can be restored
  u32le gaps;         // in the backup's log
  u64le backup;       // It tells the backups of a cluster apart, and outlasts their restarts.
  u32le failures;     // how many attempts in a row to take or remove a full backup have failed
};
static_assert(sizeof(BackupAsk) == 48);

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
  // BackupAnswerTail
};
static_assert(sizeof(BackupAnswer) == 33);

/// An acceptor may learn of a decision long after it was made. But nothing is decided before a
/// majority has accepted it, so these durations give the earliest possible time.
struct BackupAnswerTail {
  static constexpr std::uint32_t kUnknown = UINT32_MAX;

  std::uint8_t serves_another;  // 1: it has ignored the question, because another backup is active
  u32le pending_ms;             // how long ago it has accepted `chosen_below`, or 0
  /// For each DecisionTime: how long before that time it has accepted the first of those instances.
  std::array<u32le, kDecisionTimesMax> accepted_ms;
};
static_assert(sizeof(BackupAnswerTail) == 181);

constexpr std::size_t backup_answer_bytes(std::uint32_t count) {
  return sizeof(BackupAnswer) + count * sizeof(DecisionTime) + sizeof(BackupAnswerTail);
}

/// `answer` is the start of a message that has backup_answer_bytes().
inline const BackupAnswerTail& backup_tail(const BackupAnswer& answer) {
  const auto* const times = reinterpret_cast<const DecisionTime*>(&answer + 1);
  return *reinterpret_cast<const BackupAnswerTail*>(times + answer.count);
}

}  // namespace annulus::consensus
