// The options and counters that a coordinator shares with its parts.
#pragma once

#include <cstdint>

#include "consensus/clock/tick_gate.h"
#include "consensus/coordinator/submit_streams.h"
#include "consensus/versions.h"
#include "dataplane/counters.h"

namespace annulus::consensus {

struct CoordinatorOptions {
  std::uint32_t window = 256;            // undecided instances, a power of two
  std::uint32_t learner_window = 1'024;  // instances that a learner can hold undelivered
  std::uint32_t fragment_bytes = 1'200;
  SettingsFingerprint fingerprint = {};
  SubmitOptions submit;
  Nanos heartbeat = 20 * kMillisecond;  // longest silence of an idle coordinator
  Nanos replica_gone = kSecond;         // A replica that is silent for so long holds up no log.
  /// The versions of a new cluster. If they exceed the first ones, its first value is an upgrade.
  Versions founding_versions = {};
  /// A cluster orders no client's value before it has these versions.
  Versions least_versions = {};
  /// A random number, which becomes the identity of a cluster that needs one. 0 proposes none.
  std::uint64_t founding_random = 0;
  TickGate::Options ticks = {};
};

enum class CoordinatorCounter : std::uint8_t {
  kElectionsStarted,
  kElectionsWon,
  kSteppedDown,
  kResigned,  // no majority answered
  kRefused,   // answers of acceptors that cannot accept: their logs are full
  kProposals,
  kDecided,
  kDecidedBySpare,        // a vote came from outside the ring
  kDecisionsPiggybacked,  // announced by a proposal
  kDecisionsFlushed,      // announced by a message of their own
  kHeartbeats,
  kVotesPulled,
  kProposalsRepeated,
  kRerouted,  // the ring was led around a silent member
  kWindowFull,
  kCreditBlocked,
  kLinkFull,         // values waited for room on the link
  kLogPaced,         // commands waited for room in the logs
  kReplicasRetired,  // proposals to retire a replica that holds up the logs
  kLearnersLeft,     // fell further back than their window
  kLearnersBack,     // are within it again
  kLearnersAwaited,  // progress again, and slow the proposals until they have caught up
  kLearnersGone,     // nobody waits for them any more
  kRecoveryAwaited,  // values waited for a recovering replica, since no other one was current
  kValuesRecovered,
  kHolesFilled,
  kValuesPulled,
  kMembersChanged,
  kPhase1Unknown,  // a majority has promised, but damaged logs may hide what it accepted
  kDropStaleVote,
  kDropMismatchedVote,
  kDropTooFarBehind,
  kCount,
};
using CoordinatorCounters = dataplane::Counters<CoordinatorCounter>;

}  // namespace annulus::consensus
