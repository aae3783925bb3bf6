// The messages by which a coordinator finds a successor and hands over to it (handover.h). Both are
// datagrams, which the next round repeats.
#pragma once

#include <array>
#include <cstdint>

#include "dataplane/wire_int.h"

namespace annulus::consensus {

/// How much an acceptor's server wants it to coordinate. A higher value wins.
enum class Preference : std::uint8_t {
  kDeclines = 0,  // It is stopping. In an answer, it may also be behind, slow or unable.
  kNone = 1,
  kMaster = 2,  // The clients are sent to its server.
  kNamed = 3,   // The operator has named it.
};

struct SuccessorAsk {
  u64le ballot;
  u64le needed_below;       // An acceptor that lacks a decided instance below this is behind.
  u32le flush_us;           // how long the last write of the coordinator's log took
  std::uint8_t takes_over;  // 1: the receiver is to run Phase 1 now
  std::array<std::uint8_t, 3> reserved;
};
static_assert(sizeof(SuccessorAsk) == 24);

struct SuccessorAnswer {
  u64le ballot;  // as in the question
  std::uint8_t preference;
  std::array<std::uint8_t, 7> reserved;
};
static_assert(sizeof(SuccessorAnswer) == 16);

}  // namespace annulus::consensus
