// What a start did not read of an acceptor's log: read while the acceptor runs, from its beginning
// on, which is also the order in which replicas ask for it. Polled by the log.
#pragma once

#include <array>
#include <cstdint>

#include "recovery/log/log_ring.h"
#include "recovery/log/log_scan.h"
#include "recovery/log/log_walk.h"

namespace annulus::recovery {

class LogRest {
 public:
  static constexpr std::uint32_t kReadsMax = 4;
  static constexpr std::uint32_t kReadBlocks = 256;
  static constexpr std::uint64_t kMemoryBytes =
      std::uint64_t{kReadsMax} * kReadBlocks * kBlockBytes;

  /// Notes what it finds in `index` and `reach`. `memory` for its transfers.
  LogRest(const LogIdentity& identity, const LogScan& scan, LogIndex& index, LogReach& reach,
          std::byte* memory)
      : walk_(identity, scan.superblock, scan.recovered.trimmed_below, index, reach, found_),
        memory_(memory),
        next_(scan.begin.block),
        begin_(scan.begin.block),
        walked_(begin_),
        until_(scan.known_from_block),
        end_(scan.tail),
        below_(scan.known_from) {}

  /// Starts what it wants read, with tokens from `token` on, until `depth` are under way.
  void start(LogRing& ring, std::uint32_t token, std::uint32_t depth);
  /// One is done; returns its bytes.
  std::int64_t done(std::uint32_t index);
  /// Goes through what has come. False once that was all.
  bool go_on();

  /// Whether the index has the last record of the instance, or will never have any.
  bool knows(Instance instance) const {
    return instance >= below_ || instance < walk_.chosen_before();
  }
  void trim(Instance below) { walk_.trim(below); }
  std::uint64_t blocks() const { return walked_ - begin_; }
  std::uint64_t noted_below() const { return walk_.noted_below(walked_); }
  /// Nothing that it reads is of this instance or a later one.
  Instance below() const { return below_; }
  const WalkFindings& found() const { return found_; }

 private:
  struct Read {
    std::uint64_t block = 0;
    std::uint32_t blocks = 0;
    bool done = false;
  };

  WalkFindings found_;
  LogWalk walk_;
  std::byte* memory_;
  std::array<Read, kReadsMax> reads_;  // a ring
  std::uint64_t head_ = 0;
  std::uint64_t tail_ = 0;
  std::uint64_t next_;  // to be read
  const std::uint64_t begin_;
  std::uint64_t walked_;  // up to here
  std::uint64_t until_;   // and on to the end of what is open there
  std::uint64_t end_;
  Instance below_;
  bool over_ = false;
};

}  // namespace annulus::recovery
