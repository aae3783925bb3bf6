// What an acceptor tells a replica that has reads to execute (protocol.md, section 7). It travels
// as the answer to an IndexAsk, or within a process through an IndexBoard.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <optional>

#include "consensus/wire/messages.h"

namespace annulus::consensus {

/// From this feature level on, acceptors report their ballots and coordinators their index.
constexpr std::uint16_t kCoordinatorIndexLevel = 4;
/// Stands for the promise below that level. It confirms no coordinator.
constexpr Ballot kUnreportedBallot{~std::uint64_t{0}};
/// It is above every instance, so a read with this index is not executed.
constexpr Instance kNoIndex{~std::uint64_t{0}};

struct IndexReport {
  NodeId acceptor = kNoNode;
  std::uint32_t config_epoch = 0;
  Instance accepted_below{};
  Ballot promised = kUnreportedBallot;
  /// It is set if the acceptor coordinates at `promised`, and has finished Phase 1.
  Instance index = kNoIndex;
  /// Until this time on the machine's steady clock, `index` is valid without a quorum's answers. It
  /// is 0 without a lease, and never leaves the process.
  std::int64_t lease_ends_us = 0;

  bool operator==(const IndexReport&) const = default;
};

/// The form of MessageType::kIndexAnswer from kCoordinatorIndexLevel on.
struct LongIndexAnswer {
  IndexAnswer head;
  u64le promised;
  u64le index;
  WireDecided decided;  // the coordinator's decisions; empty without an index
};
static_assert(sizeof(LongIndexAnswer) == 64);

/// Returns null if the valid kIndexAnswer has the short form.
inline const LongIndexAnswer* long_index_answer(const dataplane::Frame& frame) {
  const bool is_long = frame.message.size() == sizeof(LongIndexAnswer);
  return is_long ? &message<LongIndexAnswer>(frame) : nullptr;
}

/// A seqlock with an acceptor's latest report. The acceptor publishes before it sends anything, so
/// no other node has seen a later state of it, and reading the board is as good as asking.
class alignas(64) IndexBoard {
 public:
  /// Only the acceptor's core calls this. An empty report means that it would not answer.
  void publish(const IndexReport& report);
  /// Returns nothing if the report is empty or is being written. It never waits for the acceptor.
  std::optional<IndexReport> read() const;

  /// The replica has reads that a lease would serve.
  void wish_lease() {
    if (!wishes_lease_.load(std::memory_order_relaxed))
      wishes_lease_.store(true, std::memory_order_relaxed);
  }
  /// Returns whether it has said so since the acceptor's last call.
  bool take_lease_wish() { return wishes_lease_.exchange(false, std::memory_order_relaxed); }

 private:
  using Words = std::array<std::uint64_t, sizeof(IndexReport) / 8>;

  // The release stores of publish() pair with the acquire loads of read(). The version is odd while
  // the words are being written.
  std::atomic<std::uint64_t> version_{0};
  std::array<std::atomic<std::uint64_t>, Words{}.size()> words_{};
  alignas(64) std::atomic<bool> wishes_lease_{false};  // It publishes nothing.
};

}  // namespace annulus::consensus
