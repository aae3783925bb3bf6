// What an authenticated transport counts. Nodes export these as the group "auth".
#pragma once

#include <cstdint>

#include "dataplane/counters.h"

namespace annulus::dataplane {

enum class AuthCounter : std::uint8_t {
  kSealed,
  kAccepted,
  kAcceptedUnencrypted,  // Those of them that were readable, although this side encrypts.
  kChallengesSent,
  kSendersAdmitted,
  kSendersEvicted,   // The table of senders was full.
  kNoticesReceived,  // Somebody claims to have refused a datagram from here.
  kDropMalformed,    // Not a datagram of Annulus, or truncated.
  kDropWireVersion,
  kDropNoSecret,
  kDropUnknownKey,
  kDropMisdirected,  // Sealed for another destination.
  kDropBadTag,       // Forged, altered, sent from another address, or sealed for another cluster.
  kDropReplayed,     // Accepted before, or behind the replay window.
  kDropStale,        // Authentic, but its sender did not show that it was sealed recently.
  kDropOverBudget,   // Too many datagrams came from unknown senders to verify them all.
  kDropNoBuffer,     // There was no memory to decrypt into.
  kCount,
};

using AuthCounters = Counters<AuthCounter>;

}  // namespace annulus::dataplane
