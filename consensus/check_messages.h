// The messages by which nodes verify each other: that they share one history (history_check.h), and
// that replicas have the same state (state_comparison.h). None of them has a payload.
#pragma once

#include <array>
#include <cstdint>

#include "dataplane/wire_int.h"

namespace annulus::consensus {

struct HistoryAsk {
  u64le below;  // The asker holds that every instance before this one is decided.
};

struct HistoryAnswer {
  u64le asked_below;  // HistoryAsk::below
  u64le below;        // This and `hash` are the acceptor's OrderMark.
  u64le hash;
  u64le accepted_below;
  std::uint8_t complete;  // 1: `accepted_below` covers every vote that the acceptor ever cast
  std::uint8_t starting;  // 1: the acceptor has not finished checking its own log
  std::array<std::uint8_t, 6> reserved;
};

/// A StateSample (state_exchange.h) of the sender.
struct StateHash {
  u64le from;
  u64le through;
  u64le partitions;
  u64le hash;
};

}  // namespace annulus::consensus
