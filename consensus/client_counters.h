// What a proposer and a port count. The enums are separate from those classes because Client
// reports the counters to programs, which do not see the classes.
#pragma once

#include <cstdint>

namespace annulus::consensus {

enum class ProposerCounter : std::uint8_t {
  kProposed,
  kReplied,
  kAbandoned,      // given up unanswered
  kRetransmitted,  // values sent again, to a new coordinator or because one lacked them
  kGapResent,      // those of them that a probe showed to be lost
  kRedirected,     // another coordinator was named
  kTargetSilent,   // the coordinator left many probes in a row unanswered
  kProbes,         // times that the acceptors were asked who coordinates
  kQueries,        // replicas asked for a late reply
  kOvertaken,      // values asked for after later ones were answered
  kSlow,           // timeouts that were extended because data was still arriving
  kSuspected,      // replicas whose reply was late
  kDropAckStale,   // SubmitAck of another epoch, or not from whom we send to
  kCount,
};

enum class PortCounter : std::uint8_t {
  kDropTruncated,
  kDropBadMagic,
  kDropBadVersion,
  kDropBadFlags,
  kDropForeignCluster,
  kDropForeignRing,
  kDropTrailingBytes,
  kDropBadChecksum,
  kDropBadPayloadHash,
  kDropSecretMismatch,  // sealed with a secret that this side lacks, or a notice about a secret
  kDropBadMessage,      // the type's own validation failed
  kDropOwnFrame,        // came back to its sender
  kRelayed,
  kDropOtherFounding,
  kCount,
};

}  // namespace annulus::consensus
