// Reads an acceptor's log while it runs: the part that the start left out, and values for nodes
// that are behind. It reads those in stretches, because such a node will want what follows, too.
#pragma once

#include <array>
#include <memory>
#include <vector>

#include "consensus/acceptor/log.h"
#include "dataplane/counters.h"
#include "recovery/log/log_rest.h"

namespace annulus::recovery {

/// The counters of the whole log, which the reader shares.
enum class LogCounter : std::uint8_t {
  kAccepts,
  kValueBytes,
  kPromises,
  kGroups,  // writes of accepts; those done meanwhile share a sync
  kBlocks,
  kSuperblocks,   // written, each twice
  kDepthReached,  // accepts waited because as many groups as may be were under way
  kValuesRead,
  kDiskReads,
  kReadsRefused,  // too many at once
  kReadsDamaged,
  kDamagedBlocks,     // found at start
  kMissingInstances,  // chosen ones that these held
  kTrims,             // superblocks that gave up a part of the log
  kTrimmedBelow,      // the first instance kept
  kBlocksReadLater,   // that the start left out
  kGatheredBytes,     // that the disk took from the buffers of values, without a copy
  kCount,
};

class LogReader {
 public:
  static constexpr std::uint32_t kReadsMax = 4;
  static constexpr std::uint32_t kValuesMax = 512;  // read, and not sent yet

  /// `memory` has kReadsMax buffers of `read_bytes`. `rest` is null if the start read everything.
  LogReader(const LogIdentity& identity, LogRing& ring, LogIndex& index,
            dataplane::Counters<LogCounter>& counters, dataplane::BufferPool& values,
            std::byte* memory, std::uint32_t read_bytes, std::unique_ptr<LogRest> rest);

  /// Returns false if too many reads are waiting.
  bool request(const consensus::LogRead& wanted);
  /// Starts transfers, of blocks below `durable_block` only. The log now has `log_blocks`.
  void start(std::uint64_t durable_block, std::uint64_t log_blocks, bool promise_waits, Nanos now);
  /// Takes a finished transfer, and returns how many bytes it should have had.
  std::int64_t on_done(std::uint32_t token);
  /// Goes through the newly read blocks of the rest. Returns the rest once it is complete.
  std::unique_ptr<LogRest> advance_rest(Instance trimmed_below);
  /// The next value that was read or found to be lost.
  bool next(consensus::LogValue& value);
  void trim(Instance below);

  bool busy() const;
  const LogRest* rest() const { return rest_.get(); }
  std::size_t lost_count() const { return lost_.size(); }

 private:
  static constexpr std::uint32_t kWantedMax = 256;
  static constexpr std::uint32_t kReadToken = 200;  // plus the index of the stretch
  static constexpr std::uint32_t kRestToken = 210;  // plus the index of LogRest's read

  struct Stretch {
    std::uint64_t block = 0;
    std::uint32_t blocks = 0;
    bool reading = false;
    std::uint64_t used = 0;  // turn of last use
    bool holds(const RecordPlace& place) const {
      return place.blocks != 0 && place.block >= block &&
             place.block + place.blocks <= block + blocks;
    }
  };

  void start_rest(std::uint64_t log_blocks, bool promise_waits, Nanos now);
  bool worth_reading_ahead(const RecordPlace& place) const;
  bool knows(Instance instance) const { return rest_ == nullptr || rest_->knows(instance); }
  /// The place has no blocks if the record is lost or has not been found yet.
  RecordPlace place_of(const consensus::LogRead& wanted) const {
    return knows(wanted.instance) ? index_.at(wanted.instance) : RecordPlace{};
  }
  bool decode(const consensus::LogRead& wanted, const Stretch& stretch, const RecordPlace& place,
              consensus::LogValue& value);
  std::byte* stretch_memory(std::uint64_t index) { return memory_ + index * read_bytes_; }

  const LogIdentity identity_;
  LogRing& ring_;
  LogIndex& index_;
  dataplane::Counters<LogCounter>& counters_;
  dataplane::BufferPool& values_;
  std::byte* const memory_;
  const std::uint32_t read_bytes_;
  std::unique_ptr<LogRest> rest_;  // null once everything was read
  Nanos started_at_ = kNever;
  bool is_rest_delayed_ = false;
  std::vector<Instance> lost_;  // that the acceptor is still to be told of
  std::array<Stretch, kReadsMax> stretches_;
  std::vector<consensus::LogRead> wanted_;
  std::uint64_t read_turn_ = 0;
};

}  // namespace annulus::recovery
