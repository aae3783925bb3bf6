// What an acceptor tells a replica that has reads to execute (docs/internals/reads.md). It travels
// as the answer to an IndexAsk, or within a process through an IndexBoard.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <optional>

#include "consensus/wire/messages.h"

namespace annulus::consensus {

/// It is above every instance, so a read with this index is not executed.
constexpr Instance kNoIndex{~std::uint64_t{0}};

struct IndexReport {
  NodeId acceptor = kNoNode;
  std::uint32_t config_epoch = 0;
  Instance accepted_below{};
  Ballot promised = kNoBallot;
  /// It is set if the acceptor coordinates at `promised`, and has finished Phase 1.
  Instance index = kNoIndex;
  /// Until this time on the machine's steady clock, `index` is valid without a quorum's answers. It
  /// is 0 without a lease, and never leaves the process.
  std::int64_t lease_ends_us = 0;

  bool operator==(const IndexReport&) const = default;
};

struct IndexAnswer {
  u64le epoch;  // both as asked
  u64le question;
  u64le accepted_below;
  u64le promised;
  u64le index;
  WireDecided decided;  // the coordinator's decisions; empty without an index
};
static_assert(sizeof(IndexAnswer) == 64);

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
