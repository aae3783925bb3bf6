// How an acceptor's log lies on disk: two copies of a superblock, then log blocks. Each block
// carries who wrote it, where and when under one checksum, so that torn, stale, misdirected and
// corrupt blocks are told apart. Records (accepts) run through the blocks of one group, which is
// what was written at once; a group begins with a new block. Normally a group is an extent
// (log_extent.h), of which only the first block has such a header. Both kinds of group may occur in
// one log.
#pragma once

#include <cstddef>
#include <cstdint>
#include <span>
#include <vector>

#include "consensus/acceptor/log.h"
#include "consensus/membership/membership.h"
#include "consensus/wire/messages.h"
#include "dataplane/wire_int.h"
#include "recovery/disk.h"
#include "recovery/log/log_ring.h"

namespace annulus::recovery {

using consensus::Instance;

constexpr std::uint32_t kLogMagic = 0x474f4c41;  // "ALOG"
/// Logs of format 1 were never trimmed, those before 3 have no compressed batches, those before 4
/// have no running hash of the order, and those before 5 have no indexed batches. All are read, and
/// go on as format 5. The superblocks say 6 before the first extent is written, so that a release
/// which cannot read extents refuses the log instead of cutting it.
constexpr std::uint8_t kBlockFormat = 5;
constexpr std::uint8_t kExtentFormat = 6;
constexpr std::uint8_t kLogVersion = kExtentFormat;
/// Where the copies of the superblock lie; log blocks begin at kLogBlocksAt.
constexpr std::uint64_t kSuperblockAt[] = {0, 8};

enum class BlockKind : std::uint8_t { kSuperblock = 1, kLog = 2 };

/// Whose log it is.
struct LogIdentity {
  std::uint64_t cluster = 0;
  consensus::NodeId node{};
  std::uint64_t members = 0;  // hash of the bootstrap's acceptors' ids
  bool operator==(const LogIdentity&) const = default;
};

struct BlockHeader {
  u64le checksum;  // XXH3 of the rest of the block; in an extent, of its used bytes
  u32le magic;
  std::uint8_t version;
  std::uint8_t kind;
  u16le reserved;
  u64le cluster;
  u32le node;
  u32le reserved2;
  u64le position;  // log blocks count from 0, for ever; of a superblock the copy
  u64le epoch;     // the incarnation that wrote it
};

/// Rewritten in place, the second copy after the first is durable: whatever copy is readable is at
/// least as new as what was last acted upon.
struct Superblock {
  BlockHeader header;
  u64le members;
  u64le revision;     // of two copies the higher one counts
  u64le promised;     // the highest ballot promised; kept here, where no damage to the log reaches
  u64le epoch_start;  // log blocks from here on are of this epoch, or stale
  u64le covered;      // log blocks below are durable: one that is unreadable is damaged, not torn
  u64le chosen_below;
  u64le accepted_below;  // one past the highest instance of all records
  u64le blocks;          // of the ring
  u64le incarnation;     // under which its acceptor asked to be admitted; 0 of the bootstrap's
  u32le configuration_bytes;
  u16le undecided_max;  // instances that may have been undecided at once
  u16le limits_epoch;   // lower part of the epoch that kept to it, and to kUncoveredMax
  // LogBegin; then the configuration under which the acceptor acts, as consensus::encode() writes
  // it; none of the bootstrap's.
};

/// Log blocks past Superblock::covered that may be in use: the log waits with further ones.
constexpr std::uint64_t kUncoveredMax = 2'048;

/// Superblock::undecided_max; 0 if an earlier release had the log last. That kept to other limits,
/// and left these fields as they were.
inline std::uint32_t kept_undecided_max(const Superblock& superblock) {
  const auto epoch = static_cast<std::uint16_t>(superblock.header.epoch);
  return superblock.limits_epoch == epoch ? superblock.undecided_max.get() : 0;
}

/// Behind the superblock: what is left of a log that was trimmed. Format 1 had none.
struct LogBegin {
  u64le block;     // the first; what lies before it may have been written over
  u64le instance;  // the first; all before are decided, and no replica needs them from here
  u64le origin;    // RingShape::origin
};
/// The last bytes of a superblock's block hold an OrderMark. Formats before 4 have zeros there.
struct StoredMark {
  u64le below;
  u64le hash;
};
constexpr std::size_t kMarkAt = kBlockBytes - sizeof(StoredMark);
/// Before the mark lies the file_identity() of the file in which the acceptor has last voted. It is
/// 0 in a log that a tool has made, and releases up to 0.7 ignore it and write 0.
constexpr std::size_t kFileIdentityAt = kMarkAt - sizeof(u64le);
/// A copy has this there until it is adopted. No file has it, because their identities are odd.
constexpr std::uint64_t kIdentityOfCopy = 2;
/// Before that lies the file's StorageIdentity. Releases up to 0.8 ignore it and write 0.
struct StoredStorage {
  u64le volume;
  u64le device;
};
constexpr std::size_t kStorageIdentityAt = kFileIdentityAt - sizeof(StoredStorage);
static_assert(sizeof(Superblock) + sizeof(LogBegin) + consensus::kConfigurationBytesMax <=
              kStorageIdentityAt);
void store_mark(const consensus::OrderMark& mark, std::span<std::byte> superblock);
consensus::OrderMark stored_mark(std::span<const std::byte> superblock);
/// The one that is further on in the order, or else has the older origin.
consensus::OrderMark better_mark(const consensus::OrderMark& a, const consensus::OrderMark& b);

/// Of a superblock's whole block.
inline LogBegin log_begin(std::span<const std::byte> block) {
  const auto& superblock = *reinterpret_cast<const Superblock*>(block.data());
  if (superblock.header.version == 1) return {};
  return *reinterpret_cast<const LogBegin*>(&superblock + 1);
}
inline std::size_t configuration_at(const Superblock& superblock) {
  return sizeof(Superblock) + (superblock.header.version == 1 ? 0 : sizeof(LogBegin));
}

/// The block of a superblock, not sealed yet, for a log that has no records and begins at `first`.
std::vector<std::byte> empty_superblock(Instance first, std::span<const std::byte> configuration);

struct LogBlock {
  BlockHeader header;
  u64le group;           // position of the group's first block
  u64le durable_below;   // blocks below were durable when this one was written
  u64le chosen_first;    // Keep::chosen_below of the group's first record
  u64le accepted_below;  // one past the highest instance of all records up to the group's last
  u16le begins;          // offset of the first record that begins in this block; 0: none does
  u16le used;            // bytes of the block, headers included
  u32le extent_blocks;   // the length of an extent; 0 before format 6
};

/// Followed by `value.bytes` bytes, which go on after the header of the group's next blocks. Its
/// own fields never straddle blocks.
struct LogRecord {
  u32le kind;  // kAcceptRecord or kMarkRecord
  u64le instance;
  u64le ballot;
  u64le chosen_below;
  consensus::WireValue value;
};
constexpr std::uint32_t kAcceptRecord = 1;
/// A group begins with one. Its `instance` and `ballot` hold an OrderMark, which is at least as far
/// on as any `chosen_below` of the group; the other fields are zero.
constexpr std::uint32_t kMarkRecord = 2;
LogRecord accept_record(const consensus::Keep& keep);
LogRecord mark_record(const consensus::OrderMark& mark);
constexpr std::uint32_t kBlockPayload = kBlockBytes - sizeof(LogBlock);
static_assert(sizeof(BlockHeader) == 48 && sizeof(LogBlock) == 88 && sizeof(LogRecord) == 68);

/// Blocks that a value's record takes at most, in a group of its own.
constexpr std::uint32_t record_blocks_max(std::uint32_t value_bytes) {
  return 1 + (value_bytes + 2 * sizeof(LogRecord)) / kBlockPayload;
}

enum class BlockState : std::uint8_t {
  kValid,
  kBlank,  // zeros: never written
  kCorrupt,
  kForeign,      // of another log or version
  kMisdirected,  // meant for another position
  kStale,        // left over from an earlier epoch
  kCount,
};
const char* to_string(BlockState state);

/// Everything but the epoch, which is judged against the blocks around it.
BlockState check_block(std::span<const std::byte> block, BlockKind kind,
                       const LogIdentity& identity, std::uint64_t position);
/// Fills the block's header.
void seal_block(std::span<std::byte> block, BlockKind kind, const LogIdentity& identity,
                std::uint64_t position, std::uint64_t epoch, std::uint8_t format = kBlockFormat);

/// Where a record lies: its first block, offset there, and number of blocks. 0 is nowhere.
struct RecordPlace {
  std::uint64_t block = 0;
  std::uint32_t offset = 0;
  std::uint32_t blocks = 0;
  static constexpr std::uint32_t kBlocksMax = 0xffff;
  static constexpr std::uint64_t kBlockMask = (std::uint64_t{1} << 36) - 1;  // what packed() keeps
  std::uint64_t packed() const { return block << 28 | std::uint64_t{offset} << 16 | blocks; }
  static RecordPlace unpack(std::uint64_t packed) {
    return {packed >> 28, static_cast<std::uint32_t>(packed >> 16 & 0xfff),
            static_cast<std::uint32_t>(packed & 0xffff)};
  }
};

/// The state of a log where a group begins.
struct GroupStart {
  std::uint64_t position = 0;
  Instance accepted_below{};
  consensus::OrderMark mark;
};

/// Writes records into the blocks of one group of format 5.
class GroupWriter {
 public:
  /// `memory` is what the group may fill.
  GroupWriter(std::span<std::byte> memory, const GroupStart& start);
  /// False, with nothing written, if the group has no room left for it.
  bool add(const consensus::Keep& keep, RecordPlace& place);
  bool empty() const { return records_ == 0; }
  Instance accepted_below() const { return accepted_below_; }
  /// Seals the blocks; returns how many there are.
  std::uint32_t finish(const LogIdentity& identity, std::uint64_t epoch,
                       std::uint64_t durable_below);

 private:
  LogBlock& block(std::uint32_t index) {
    return *reinterpret_cast<LogBlock*>(memory_.data() + std::size_t{index} * kBlockBytes);
  }
  void open_block();

  std::span<std::byte> memory_;
  std::uint64_t position_;
  Instance accepted_below_;
  std::uint32_t blocks_ = 0;
  std::uint32_t offset_ = kBlockBytes;  // in the last block: where the next byte goes
  std::uint32_t records_ = 0;
  Instance chosen_first_{};
};

/// The record at `offset` of the first of these valid blocks of one group; its value's bytes go to
/// `into` if that is not empty. Returns false if there is no record, if it goes on past the blocks,
/// or if a value of an extent has the wrong hash. Of an extent, only the header need be valid.
bool read_record(std::span<const std::byte> blocks, std::uint32_t offset, LogRecord& record,
                 std::span<std::byte> into);

}  // namespace annulus::recovery
