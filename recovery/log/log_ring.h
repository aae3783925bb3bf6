// The blocks of a log as a ring on its disk. Positions count on for ever; what is written at one
// takes the place of what was written a whole round before, once the log was trimmed beyond that.
#pragma once

#include <algorithm>
#include <array>
#include <cstdint>
#include <optional>
#include <span>
#include <vector>

#include "consensus/types.h"
#include "recovery/disk.h"

namespace annulus::recovery {

/// Of the disk's blocks, where the first of the ring lies.
constexpr std::uint64_t kLogBlocksAt = 16;

struct RingShape {
  std::uint64_t blocks = 1;
  /// The position that the ring's first place belongs to, or a whole number of rounds before. Of a
  /// ring that grew it may be less than 0, and so a number modulo 2^64.
  std::uint64_t origin = 0;

  /// Counted from the ring's first place.
  std::uint64_t place(std::uint64_t position) const { return (position - origin) % blocks; }
  std::uint64_t offset(std::uint64_t position) const {
    return (kLogBlocksAt + place(position)) * kBlockBytes;
  }
  /// Of so many blocks from `position` on, how many lie before the ring's end.
  std::uint64_t in_a_row(std::uint64_t position, std::uint64_t count) const {
    return std::min(count, blocks - place(position));
  }
};

/// Transfers of blocks by position: one that goes past the ring's end is two.
class LogRing {
 public:
  static constexpr std::uint32_t kTokens = 256;

  explicit LogRing(Disk& disk) : disk_(disk) {}
  const RingShape& shape() const { return shape_; }
  void set_shape(const RingShape& shape) { shape_ = shape; }

  /// At start only, as Disk::read().
  Status read(std::uint64_t position, std::span<std::byte> into);
  /// A transfer's position instead of its offset; tokens below kTokens. One that is gathered from
  /// parts must not go past the ring's end.
  void start(Transfer transfer, std::uint64_t position);
  /// Given what the disk says of a part: the whole, once all parts are done.
  std::optional<TransferDone> done(const TransferDone& part);

 private:
  struct Parts {
    std::uint32_t left = 0;
    std::int64_t result = 0;
  };
  Disk& disk_;
  RingShape shape_;
  std::array<Parts, kTokens> parts_{};
};

/// How far accepts had reached when each stretch of the log was written, which tells what may be
/// written over: a stretch whose instances were all given up.
class LogReach {
 public:
  explicit LogReach(std::uint64_t blocks)
      : stretch_(std::clamp<std::uint64_t>(blocks / 16, 1, 256)), reach_(blocks / stretch_ + 3) {}

  /// Notes blocks that can only be read together, so that the log never begins among them.
  void note(std::uint64_t position, std::uint64_t blocks, consensus::Instance accepted_below) {
    const std::uint64_t end = position + blocks;
    for (; position < end; position = next(position)) {
      Stretch& stretch = of(position);
      stretch = {std::max(stretch.accepted_below, accepted_below), std::max(stretch.end, end)};
    }
  }
  /// The first position from `first` on that instances from `from` on may need; at most `below`.
  std::uint64_t needed(std::uint64_t first, std::uint64_t below, consensus::Instance from) {
    while (true) {
      const std::uint64_t end = std::max(next(first), of(first).end);
      if (end > below || of(first).accepted_below > from) return first;
      first = end;
    }
  }

 private:
  struct Stretch {
    consensus::Instance accepted_below{};
    std::uint64_t end = 0;  // of the last group that has blocks in it
  };

  std::uint64_t next(std::uint64_t position) const { return (position / stretch_ + 1) * stretch_; }
  Stretch& of(std::uint64_t position) { return reach_[position / stretch_ % reach_.size()]; }

  std::uint64_t stretch_;
  std::vector<Stretch> reach_;  // a ring, too: instances and positions only grow
};

}  // namespace annulus::recovery
