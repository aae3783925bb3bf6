// Goes through an acceptor's log blocks in their order: which are whole, where the last record of
// each instance lies, and which records damage has made doubtful. For whoever reads a log back: all
// that an acceptor must know before it speaks, and then the rest.
#pragma once

#include <array>
#include <cstdint>
#include <vector>

#include "recovery/log/log_extent.h"
#include "recovery/log/log_format.h"
#include "recovery/log/log_index.h"

namespace annulus::recovery {

struct DamagedBlocks {
  std::uint64_t from = 0;  // half open
  std::uint64_t below = 0;
  BlockState state{};  // of the first
  Instance chosen_before{};
  Instance accepted_below{};  // of all records up to its end
};

struct WalkFindings {
  std::array<std::uint64_t, static_cast<std::size_t>(BlockState::kCount)> blocks{};
  std::vector<DamagedBlocks> damage;
  std::uint64_t records = 0;
  std::uint64_t cut_records = 0;  // began, and did not go on
  std::uint64_t value_bytes = 0;
  Instance accepted_below = consensus::kFirstInstance;  // of all records, damaged ones too
  consensus::OrderMark mark;                            // the best of those that were found
  /// The last record of each instance, by instance modulo its size, which may be 0.
  std::vector<LogRecord> last;
};

class LogWalk {
 public:
  /// `superblock`: the newest when the acceptor started. Notes what it finds in the others, which
  /// outlive it; places that the index has from further on in the log stay.
  LogWalk(const LogIdentity& identity, const Superblock& superblock, Instance first,
          LogIndex& index, LogReach& reach, WalkFindings& found)
      : identity_(identity),
        superblock_(superblock),
        index_(index),
        reach_(reach),
        found_(found),
        first_(first),
        chosen_before_(first) {}

  BlockState judge(std::uint64_t position, std::span<const std::byte> block) const;
  /// The next block.
  void take(std::uint64_t position, std::span<const std::byte> block);
  /// There are none from `position` on.
  void end(std::uint64_t position);
  /// Instances below are not asked for any more.
  void trim(Instance below) { first_ = std::max(first_, below); }

  /// A record, an extent or a damaged stretch goes on past the last block taken.
  bool open() const { return open_left_ != 0 || extent_.is_open() || damaged_; }
  /// The highest that a whole record knew chosen.
  Instance chosen() const { return chosen_; }
  /// Known chosen, with the value held, by the last block taken: no later record has another one.
  Instance chosen_before() const { return chosen_before_; }
  /// With `next` to be taken: how far the LogReach is noted.
  std::uint64_t noted_below(std::uint64_t next) const {
    if (extent_.is_open()) return extent_.header().group;
    return damaged_ ? found_.damage.back().from : next;
  }

 private:
  void note_damage(std::uint64_t position, BlockState state);
  void end_extent();
  bool is_indexable(const LogRecord& record) const;
  void note_mark(const LogRecord& record);
  void end_damage(std::uint64_t position, Instance accepted_below);
  void records(std::uint64_t position, std::span<const std::byte> block, const LogBlock& head);
  std::uint32_t take_part(const LogBlock& head, std::uint32_t offset);
  void note_record();

  const LogIdentity identity_;
  const Superblock superblock_;
  LogIndex& index_;
  LogReach& reach_;
  WalkFindings& found_;
  Instance first_;
  Instance chosen_{};
  Instance chosen_before_;
  std::uint64_t epoch_ = 0;
  bool damaged_ = false;
  LogRecord open_{};
  std::uint64_t open_group_ = 0;
  RecordPlace open_place_;
  std::uint32_t open_left_ = 0;
  LogExtentAssembler extent_;
};

}  // namespace annulus::recovery
