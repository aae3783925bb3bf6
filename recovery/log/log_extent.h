// Format 6 of an acceptor's log. It lets the disk take a value from the buffer that received it,
// and protects the value with the hash that its proposer computed.
//
// A write has one or more *extents* of whole blocks. Only the first block of each has a header:
//
//   LogBlock / LogExtentRecord... / copied bytes / zeros up to a whole block / pages of the buffers
//
// The whole pages of a value are gathered from its buffer, together with the frame header in front
// of it. Its remaining bytes are copied, and so are values that are short or not aligned. The
// header's checksum covers the records, and each record has its value's content hash. An extent
// with any wrong byte in these counts as damaged as a whole.
//
// A reader finds the next extent behind damage by looking for a header at the start of a block.
// Users choose the bytes of values, so the writer refuses a value that would put the magic number
// of a header there. Such a value is written in blocks of format 5.
#pragma once

#include <sys/uio.h>

#include <array>
#include <cstdint>
#include <span>
#include <vector>

#include "recovery/log/log_format.h"

namespace annulus::recovery {

/// A start searches the log for headers, and relies on finding one among this many blocks. A value
/// that needs more is written in blocks of format 5.
constexpr std::uint32_t kExtentBlocksMax = 64;

/// The offsets count from the start of the extent. The value is its gathered bytes followed by its
/// copied bytes.
struct LogExtentRecord {
  LogRecord record;
  u32le gathered_at;
  u32le gathered_bytes;
  u32le copied_at;
};
static_assert(sizeof(LogExtentRecord) == 80);
/// The records lie in the first block.
constexpr std::uint32_t kExtentRecordsMax = kBlockPayload / sizeof(LogExtentRecord);

/// The records of a valid header block of format 6.
std::span<const LogExtentRecord> extent_records(std::span<const std::byte> block);
/// Copies the record's value to `into`, which the caller has made long enough. Returns false unless
/// the value lies within `extent` and has its hash. With an empty `into` it checks only the bounds.
bool read_extent_value(std::span<const std::byte> extent, const LogExtentRecord& record,
                       std::span<std::byte> into);

/// The memory of the extents of one write, which must stay unchanged until the disk has written it.
class LogExtentParts {
 public:
  /// Whether the parts of another extent fit.
  bool has_room() const { return count_ + 1 + kExtentRecordsMax <= kPartsMax; }
  /// Begins an extent, and returns the place for the part that lies in the writer's own memory.
  iovec& add_copied_part() { return parts_[count_++]; }
  /// Appends `pages`, and keeps `buffer`, to which they belong, until release().
  void gather(std::span<const std::byte> pages, const dataplane::Slice& buffer);
  /// What the disk has to gather. It is empty if all extents lie in the writer's memory.
  std::span<const iovec> parts() const {
    return std::span(parts_).first(gathered_ == 0 ? 0 : count_);
  }
  void release();

 private:
  static constexpr std::uint32_t kPartsMax = 128;

  std::array<iovec, kPartsMax> parts_{};
  std::array<dataplane::Slice, kPartsMax> buffers_;
  std::uint32_t count_ = 0;
  std::uint32_t gathered_ = 0;  // of those
};

class LogExtentWriter {
 public:
  struct Options {
    /// Takes the header and the copied bytes.
    std::span<std::byte> memory;
    /// The limit for the whole extent.
    std::uint64_t blocks = 0;
    /// The most accepts that the caller is going to add.
    std::uint64_t accepts = 0;
    /// If false, all values are copied, and the extent is contiguous in `memory`.
    bool gathers = true;
  };

  LogExtentWriter(const Options& options, const GroupStart& start, LogExtentParts& parts);

  /// Returns false, with nothing added, if there is no room for the value or it must be refused.
  bool add(const consensus::Keep& keep);
  bool empty() const { return accepts_ == 0; }
  Instance accepted_below() const { return start_.accepted_below; }
  /// How much of the memory the extent takes.
  std::uint32_t copied_bytes() const;
  /// Seals the header, and returns the number of blocks.
  std::uint32_t finish(const LogIdentity& identity, std::uint64_t epoch,
                       std::uint64_t durable_below);

 private:
  LogExtentRecord* records() const {
    return reinterpret_cast<LogExtentRecord*>(memory_.data() + sizeof(LogBlock));
  }
  bool copy(std::span<const std::byte> bytes);

  const std::span<std::byte> memory_;
  const std::uint64_t bytes_max_;
  const bool gathers_;
  GroupStart start_;
  LogExtentParts& parts_;
  iovec* copied_part_ = nullptr;  // in parts_, from the first accept on
  std::uint32_t records_ = 0;
  std::uint32_t records_max_ = 0;
  std::uint32_t accepts_ = 0;
  std::uint32_t copied_end_ = 0;
  std::uint32_t gathered_bytes_ = 0;
  Instance chosen_first_{};
};

/// Collects the blocks of one extent at a time, for readers that go through a log block by block.
class LogExtentAssembler {
 public:
  /// Starts with a valid header block of format 6.
  void begin(std::span<const std::byte> block);
  /// Whether the extent has further blocks.
  bool is_open() const { return blocks_left_ != 0; }
  /// Returns false if the block has a header, in which case the extent ends without it.
  bool add(std::span<const std::byte> block);

  // The following are for an extent that is no longer open.

  /// Whether all of its blocks were there, and all of its values have their hashes.
  bool is_intact();
  const LogBlock& header() const { return *reinterpret_cast<const LogBlock*>(bytes_.data()); }
  std::span<const LogExtentRecord> records() const { return extent_records(bytes_); }
  std::uint32_t blocks() const { return static_cast<std::uint32_t>(bytes_.size() / kBlockBytes); }

 private:
  std::vector<std::byte> bytes_;
  std::vector<std::byte> value_;
  std::uint32_t blocks_left_ = 0;
};

}  // namespace annulus::recovery
