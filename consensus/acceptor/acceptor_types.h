// The options and counters that an acceptor shares with its parts.
#pragma once

#include <cstdint>

#include "consensus/versions.h"
#include "dataplane/clock.h"
#include "dataplane/counters.h"

namespace annulus::consensus {

struct AcceptorOptions {
  // Instances kept in memory: a power of two, and at least twice the coordinator's window.
  std::uint32_t retain = 1'024;
  // Bytes of chosen values kept, changes of members aside: at least twice those that may be
  // undecided at once.
  std::uint64_t retain_bytes = 128u << 20;
  std::uint64_t undecided_bytes = 16u << 20;  // the most that these can be
  std::uint32_t fragment_bytes = 1'200;
  SettingsFingerprint fingerprint = {};
  Nanos ring_late_floor = 100 * kMicrosecond;
  Nanos ring_late_ceiling = 500 * kMillisecond;
  bool durable = false;  // Promises and accepts are logged before they are announced.
  bool races = false;  // Outside a ring of two, it votes at once instead of when the ring is late.
};

enum class AcceptorCounter : std::uint8_t {
  kPhase2AAccepted,
  kPhase2ADuplicate,
  kVotesStarted,  // as the first of the ring
  kVotesForwarded,
  kVotesParked,  // Phase2B before its value
  kParkedReleased,
  kSpareVotes,        // the ring was late and was bypassed
  kRacingVotes,       // cast at once, from outside the ring
  kVoteResent,        // pulled or repeated
  kValuesPulled,      // values this acceptor asked for
  kFragmentsPulled,   // single fragments it asked for
  kPulledValuesSent,  // frames sent because somebody asked
  kDecisionsSent,
  kTrimmedAnswers,
  kShed,             // chosen values evicted early because of retain_bytes
  kDropStaleBallot,  // below the promise
  kDropBehindLog,    // instance below the retained log
  kDropBeyondLog,    // instance too far ahead
  kDropNoMemory,
  kDropBadContent,
  kDropMismatch,
  kDropUnknownPeer,
  kDropFingerprint,  // Phase1A of a cluster with another config
  kPromises,
  kVotesAfterWrite,  // that had to wait for the log
  kValuesFromLog,    // answered from there, being no longer in memory
  kValuesMended,     // lost by the log, and fetched from other acceptors
  kDropLogBusy,      // too much is being written already
  kDropLogFull,
  kIndexAnswers,
  kIndexWithheld,  // it does not know all that an answer would have to cover
  kCount,
};
using AcceptorCounters = dataplane::Counters<AcceptorCounter>;

}  // namespace annulus::consensus
