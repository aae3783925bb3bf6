// Reads an acceptor's log back: where its tail is, what each instance's last record is, and what
// damage has made unknown. Used when an acceptor starts, and by `annulus inspect`.
//
// A block that cannot be read is torn or damaged. Below what was known durable (the superblock's
// `covered`, or `durable_below` of a block written later) it is damaged: something acknowledged was
// lost. At or above, nothing that depends on it was ever said, and the log is cut there. Blocks
// past the cut are forgotten: their writes were under way together with the one that is missing.
//
// What was in a damaged block cannot be read, but it can be bounded, for each header says what was
// chosen and how far accepts reached when it was written: the one before the damage what could not
// change any more, the one after it the highest instance that the damage can have held. Of the
// instances between, a record from before the damage may have been replaced in it. Those that are
// chosen are missing (the others have them); the rest is unknown.
//
// An acceptor needs the end of its log before it speaks: all that may be undecided, somewhere. The
// rest is decided, and may be read while the acceptor runs (log_rest.h), so that its start does not
// take longer the more there is.
#pragma once

#include <array>
#include <cstdint>
#include <memory>

#include "consensus/acceptor/log.h"
#include "recovery/log/log_format.h"
#include "recovery/log/log_index.h"
#include "recovery/log/log_walk.h"
#include "recovery/storage_identity.h"

namespace annulus::recovery {

struct LogScan : WalkFindings {
  explicit LogScan(std::uint64_t blocks_in_file) : index(blocks_in_file), reach(blocks_in_file) {}
  std::array<BlockState, 2> superblocks{};
  Superblock superblock{};          // the newest that is valid
  LogBegin begin{};                 // and its end
  std::uint64_t file_identity = 0;  // see kFileIdentityAt
  StorageIdentity storage;
  RingShape shape;
  std::uint64_t read_from = 0;  // the first block that was read; begin.block if all were
  std::uint64_t tail = 0;       // where the next record goes
  /// Of instances from here on every record is known: `recovered` is of these.
  Instance known_from = consensus::kFirstInstance;
  std::uint64_t known_from_block = 0;  // valid, and what it says makes sure of that
  LogIndex index;
  LogReach reach;
  consensus::RecoveredAcceptor recovered;
};

/// The first valid superblock's word on whose log this is. For those who are not told.
Result<LogIdentity> read_identity(Disk& disk);

enum class ScanExtent : std::uint8_t { kWhole, kEnd };
/// Fails when the disk cannot be read, or when the damage is beyond repair.
Result<std::unique_ptr<LogScan>> scan_log(Disk& disk, const LogIdentity& identity,
                                          ScanExtent extent = ScanExtent::kWhole);

}  // namespace annulus::recovery
