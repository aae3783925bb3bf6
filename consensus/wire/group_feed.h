// Carries the coordinator's proposals and decisions from an acceptor to a replica of the same
// process, so that their server authenticates, reassembles, verifies and acknowledges each of them
// once. The replica gets a reference to the acceptor's buffer. See docs/internals/dissemination.md.
#pragma once

#include <algorithm>
#include <array>
#include <atomic>
#include <cstdint>

#include "consensus/wire/index_report.h"
#include "consensus/wire/messages.h"
#include "consensus/wire/port.h"
#include "dataplane/counters.h"
#include "dataplane/spsc_ring.h"

namespace annulus::consensus {

enum class FeedCounter : std::uint8_t {
  kFrames,
  kRingFull,  // The replica is slow, and will pull what it has missed.
  kCount,
};

class GroupFeed {
 public:
  /// Each frame that waits may keep one of the acceptor's buffers.
  static constexpr std::uint32_t kCapacity = 2'048;

  static bool carries(MessageType type) {
    return type == MessageType::kPhase2A || type == MessageType::kDecision;
  }

  /// The acceptor's core calls this with a valid frame of a type that is carried. It never waits.
  void push(const Endpoint& from, MessageType type, const dataplane::FrameHeader& header,
            const Slice& payload);

  /// The acceptor's core advises the replica not to rely on the feed, which goes on meanwhile.
  void set_lagging(bool is_lagging) { is_lagging_.store(is_lagging, std::memory_order_relaxed); }

  bool is_lagging() const { return is_lagging_.load(std::memory_order_relaxed); }

  /// The board works whether or not the feed carries frames.
  IndexBoard& index_board() { return index_board_; }

  // The replica's core calls the following.

  /// The oldest frame, which is valid until pop(), or null. The first call starts the feed.
  const Received* front();
  void pop();
  /// Stops the feed and frees what waits.
  void close();

  bool is_empty() const { return ring_.size() == 0; }
  const dataplane::Counters<FeedCounter>& counters() const { return counters_; }

 private:
  /// The head is copied, so that a decision keeps no receive buffer.
  struct Entry {
    Endpoint from;
    MessageType type{};
    Slice payload;
    std::array<std::byte,
               sizeof(dataplane::FrameHeader) + std::max(sizeof(Phase2A), sizeof(Decision))>
        head;
  };

  dataplane::SpscRing<Entry> ring_{kCapacity};
  std::atomic<bool> is_open_{false};     // A hint for push(); it publishes no data.
  std::atomic<bool> is_lagging_{false};  // It publishes no data either.
  alignas(64) dataplane::Counters<FeedCounter> counters_;  // Written by the acceptor's core.
  IndexBoard index_board_;                                 // Written by the acceptor's core.
  alignas(64) Received front_;                             // Written by the replica's core.
};

}  // namespace annulus::consensus
