// Reads a stretch of an acceptor's log while the acceptor runs, and notes its records in the index.
// Polled by LogRest.
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <span>

#include "recovery/log/log_ring.h"
#include "recovery/log/log_walk.h"

namespace annulus::recovery {

class LogPass {
 public:
  static constexpr std::uint32_t kReadsMax = 4;
  static constexpr std::uint32_t kReadBlocks = 256;
  static constexpr std::uint64_t kReadBytes = std::uint64_t{kReadBlocks} * kBlockBytes;

  /// What all passes over one log share.
  struct Log {
    LogIdentity identity;
    Superblock superblock;
    LogIndex& index;
    LogReach& reach;
    std::uint64_t end = 0;
  };
  /// All records of `instance` and of later ones lie behind the beginning of `block`.
  struct Border {
    std::uint64_t block = 0;
    Instance instance{};
  };

  /// It ends with what is open at the block `until`. `memory` has room for one to kReadsMax reads.
  /// Unless `from` is the beginning of the log, the pass first has to find its border.
  LogPass(const Log& log, Instance first, std::uint64_t from, bool is_at_beginning,
          std::uint64_t until, std::span<std::byte> memory);

  /// Starts reads, with tokens from `token` on, until `depth` are under way.
  void start(LogRing& ring, std::uint32_t token, std::uint32_t depth);
  /// Takes a finished read, and returns how many bytes it should have had.
  std::int64_t done(std::uint32_t index);
  /// Indexes the blocks that have been read. Returns false once the pass is complete.
  bool advance();
  /// It begins no further read, and has found nothing that is reliable.
  void abandon();
  void end_at(std::uint64_t until) { until_ = until; }
  void trim(Instance below) { walk_.trim(below); }

  /// It is empty until the first read has shown it, and for good if that read is doubtful.
  const std::optional<Border>& border() const { return border_; }
  /// Whether it has noted the last record of the instance, or the instance has none.
  bool knows(Instance instance) const {
    return border_ && instance >= border_->instance && instance < walk_.chosen_before();
  }
  bool is_reading() const { return head_ != tail_; }
  std::uint64_t walked() const { return walked_; }
  std::uint64_t noted_below() const { return walk_.noted_below(walked_); }
  const WalkFindings& found() const { return found_; }

 private:
  struct Read {
    std::uint32_t blocks = 0;
    bool done = false;
  };

  std::span<std::byte> memory_of(std::uint64_t read) const {
    return memory_.subspan(read % reads_max_ * kReadBytes, kReadBytes);
  }
  const LogBlock* first_head(std::span<const std::byte> blocks, std::uint32_t from) const;
  std::uint32_t find_border(std::span<const std::byte> blocks);

  WalkFindings found_;
  LogWalk walk_;
  const std::span<std::byte> memory_;
  const std::uint64_t reads_max_;
  std::array<Read, kReadsMax> reads_;  // a ring
  std::uint64_t head_ = 0;
  std::uint64_t tail_ = 0;
  std::uint64_t next_;    // to be read
  std::uint64_t walked_;  // up to here
  std::uint64_t until_;
  const std::uint64_t end_;
  std::optional<Border> border_;
  bool over_ = false;
};

}  // namespace annulus::recovery
