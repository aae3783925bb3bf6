// The messages by which nodes verify each other: that they share one history (history_check.h), and
// that replicas have the same state (state_comparison.h). None of them has a payload.
#pragma once

#include <array>
#include <cstdint>

#include "dataplane/wire_int.h"

namespace annulus::consensus {

/// The last decided value that an acceptor holds; see history_witness.h. Instance 0 stands for
/// none.
struct Anchor {
  u64le instance;
  u64le content_hash;
};
enum class AnchorVerdict : std::uint8_t {
  kOpen,     // The instance is not decided here yet, or is still being read from the log.
  kFits,     // The value is the same here, or is not held any more.
  kDiffers,  // Another value was decided here.
};

struct HistoryAsk {
  u64le below;  // The asker holds that every instance before this one is decided.
  Anchor anchor;
};

struct HistoryAnswer {
  u64le asked_below;  // HistoryAsk::below
  u64le below;        // This and `hash` are the acceptor's OrderMark.
  u64le hash;
  u64le accepted_below;
  std::uint8_t complete;  // 1: `accepted_below` covers every vote that the acceptor ever cast
  std::uint8_t starting;  // 1: the acceptor has not finished checking its own log
  std::uint8_t verdict;   // the AnchorVerdict on HistoryAsk::anchor
  std::array<std::uint8_t, 5> reserved;
  Anchor anchor;
};

/// An acceptor with a copied log sets this bit in HistoryAsk::below, beside a number that names its
/// start, and gets a CopyAnswer. Release 0.8 takes it for an instance, and sends a HistoryAnswer.
constexpr std::uint64_t kCopyQuestionBit = std::uint64_t{1} << 63U;
inline bool is_copy_ask(const HistoryAsk& ask) { return (ask.below & kCopyQuestionBit) != 0; }

/// It is sent as MessageType::kHistoryAnswer.
struct CopyAnswer {
  HistoryAnswer head;
  u64le promised;  // This and `voted_below` are the acceptor's CopyCheck::Age.
  u64le voted_below;
  std::uint8_t is_copy;  // 1: its own log is a copy, with which it does not vote yet
};
static_assert(sizeof(CopyAnswer) == 73);

/// A StateSample (state_exchange.h) of the sender.
struct StateHash {
  u64le from;
  u64le through;
  u64le partitions;
  u64le hash;
};

/// The operator's choice among replicas that differ. An earlier release counts it as dropped.
struct Survivor {
  u32le replica;  // its node id
};

}  // namespace annulus::consensus
