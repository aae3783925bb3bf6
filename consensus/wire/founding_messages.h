// The messages of an acceptor with an empty disk (membership/founding.h). They extend those of
// check_messages.h, so that an acceptor of any release answers: one that has no list of founders
// sends a plain HistoryAnswer. Only a node that asks with a token gets the long answer.
#pragma once

#include <array>
#include <cstdint>

#include "consensus/wire/check_messages.h"
#include "consensus/wire/messages.h"

namespace annulus::consensus {

/// The initial acceptors in their order, and the token of each one's disk. Unknown tokens and
/// unused places are 0.
struct Founders {
  std::array<u32le, kAcceptorsMax> ids;
  std::array<u64le, kAcceptorsMax> tokens;
  bool operator==(const Founders&) const = default;
};

/// The token takes the place of the hash, which an anchor without an instance does not use.
inline HistoryAsk founding_ask(std::uint64_t token) {
  return {.below = raw(kFirstInstance), .anchor = {.content_hash = token}};
}
inline bool is_founding_ask(const HistoryAsk& ask) {
  return ask.anchor.instance == 0 && ask.anchor.content_hash != 0;
}

/// It is sent as MessageType::kHistoryAnswer.
struct FoundingAnswer {
  HistoryAnswer head;
  Founders founders;
  std::uint8_t is_founded;  // 1: `founders` is final, and the next two fields are 0
  std::uint8_t sender;      // its place in `founders`
  u64le settings;           // the fingerprint of the sender's settings
};
static_assert(sizeof(FoundingAnswer) == 246);

}  // namespace annulus::consensus
