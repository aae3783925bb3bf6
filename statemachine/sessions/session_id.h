// How the cluster names a session. An id has the session's slot in its low bits, and above them a
// number that no other session has had.
#pragma once

#include <array>
#include <cstdint>
#include <span>
#include <tuple>

#include "consensus/rules.h"
#include "consensus/types.h"
#include "dataplane/hash.h"
#include "dataplane/wire_int.h"
#include "statemachine/sessions/session_floors.h"

namespace annulus::statemachine {

struct SessionOpener {
  consensus::NodeId node{};
  std::uint64_t epoch = 0;
  std::uint64_t sequence = 0;
  bool operator<(const SessionOpener& other) const {
    return std::tie(node, epoch, sequence) < std::tie(other.node, other.epoch, other.sequence);
  }
};

/// It is above every count of sessions, and leaves room to add one to it.
inline std::uint64_t session_offset(const SessionOpener& opener) {
  constexpr std::uint64_t kOffsetMin = std::uint64_t{1} << (62 - kSessionSlotBits);
  const std::array<u64le, 2> request{opener.epoch, opener.sequence};
  return kOffsetMin | dataplane::hash_bytes(std::as_bytes(std::span{request})) % kOffsetMin;
}

/// `ordinal` counts the sessions that the cluster has opened, from 1. A mere count starts again in
/// a cluster that is founded anew, and goes back in one that has lost the end of its log. A client
/// that has kept running would then get the answers of another's session, so its epoch adds an
/// offset.
inline std::uint64_t make_session_id(std::uint64_t ordinal, std::uint64_t slot,
                                     const SessionOpener& opener, consensus::Rules rules) {
  const std::uint64_t offset = rules.has_unique_sessions() ? session_offset(opener) : 0;
  return (ordinal + offset) << kSessionSlotBits | slot;
}

/// Returns the `ordinal` from which an id of any level was made.
inline std::uint64_t session_ordinal(std::uint64_t id, const SessionOpener& opener) {
  const std::uint64_t number = id >> kSessionSlotBits;
  const std::uint64_t offset = session_offset(opener);
  return number > offset ? number - offset : number;
}

}  // namespace annulus::statemachine
