// The durable log of one acceptor: group commit of accepts into log blocks, promises and
// configurations into the superblock, values read back for those who are behind. Polled by its
// acceptor's node, on whose core it lives. Everything but the raw Disk is the same in production
// and in the simulator.
//
// A start reads the end of the log, with all that may be undecided; the rest is read while the
// acceptor runs. What that finds damaged, next_read() says is lost.
//
// The log is a ring. What trim() gives up is written over once a superblock says that the log
// begins later (T22): before, a start would take it for damaged. While nothing can be given up a
// full log takes no accepts, which is back-pressure; promises, votes for what it holds and reads go
// on.
#pragma once

#include <array>
#include <atomic>
#include <memory>
#include <string>
#include <vector>

#include "consensus/acceptor/log.h"
#include "dataplane/counters.h"
#include "recovery/disk_budget.h"
#include "recovery/log/log_extent.h"
#include "recovery/log/log_reader.h"
#include "recovery/log/log_scan.h"

namespace annulus::recovery {

void tell_on_stderr(const std::string& text);

struct AcceptorLogOptions {
  std::uint32_t value_bytes_max = 65'536;
  std::uint32_t keeps_max = 2'048;  // accepts given and not durable yet, a power of two
  std::uint32_t depth = 8;          // groups under way at once
  std::uint32_t undecided_max = consensus::kUndecidedMax;  // instances at once, of the cluster
  /// Without it, all groups are written in blocks, which otherwise only rare values need.
  bool writes_extents = true;
  /// Told what an operator should know: why it stopped, that it will soon be full.
  void (*tell)(const std::string& text) = tell_on_stderr;
  /// How many of the values that it has read others may hold at once: a transport that copies
  /// nothing lends them. Whoever holds some may be waiting for one more.
  std::uint32_t values_lent = 0;
  /// If this is not null, the log reports its slow flushes to it.
  DiskBudget* budget = nullptr;
  /// The file_identity() of the disk, or null if it has none. The thread that writes a deleted file
  /// again changes it, which publishes nothing.
  std::shared_ptr<const std::atomic<std::uint64_t>> file_identity = {};
  StorageIdentity storage = {};  // on which the disk lies
};

/// This is one class because writes, trims and superblocks all move the same positions in the ring.
class AcceptorLog final : public consensus::AcceptorLog {
 public:
  /// Makes an empty log, epoch 0, of everything past the disk's current contents. `incarnation`: of
  /// an acceptor that is to be admitted, a random number. The instances before `first` count as
  /// decided and trimmed. `configuration` is encoded, and empty for that of the bootstrap.
  static Status format(Disk& disk, const LogIdentity& identity, std::uint64_t incarnation = 0,
                       Instance first = consensus::kFirstInstance,
                       std::span<const std::byte> configuration = {});
  /// Reads it back, and begins a new durable epoch.
  static Result<std::unique_ptr<AcceptorLog>> open(std::unique_ptr<Disk> disk,
                                                   const LogIdentity& identity,
                                                   const AcceptorLogOptions& options);
  ~AcceptorLog() override;

  /// Of this incarnation; one more than the last (T1, T2).
  std::uint64_t epoch() const { return superblock_.header.epoch; }
  const consensus::RecoveredAcceptor& recovered() const override { return recovered_; }
  /// What reading it back has found so far, for the operator; "" if all is well.
  const std::string& findings() const { return findings_; }
  /// Why it failed; once poll() has said so.
  const std::string& failure() const { return failure_; }
  static std::string memory_plan(const AcceptorLogOptions& options, std::uint64_t disk_bytes);

  void adopt_copy() override { is_copy_ = false; }
  void append(std::span<consensus::Keep> keeps) override;
  void note(const consensus::OrderMark& mark) override { mark_ = mark; }
  void submit(Nanos now) override;
  consensus::LogProgress poll(Nanos now) override;
  bool wake_through(const std::shared_ptr<dataplane::WaitSet>& waits) override {
    return disk_->wake_through(waits);
  }
  void trim(Instance below) override;
  void keep_for_backup(Instance from) override { backup_from_ = from; }
  void keep_for_standbys(Instance from) override { standbys_from_ = from; }
  Instance kept_from() const override { return trimmed_below_; }
  void skip(Instance below) override;
  bool read(const consensus::LogRead& wanted) override { return reader_.request(wanted); }
  bool next_read(consensus::LogValue& value) override { return reader_.next(value); }
  void add_counters(dataplane::Registry& registry, const std::string& node) override;
  dataplane::Counters<LogCounter>& counters() { return counters_; }

 private:
  static constexpr std::uint32_t kDepthMax = 16;

  /// One write of accepts.
  struct Group {
    std::uint64_t block = 0;
    std::uint32_t blocks = 0;
    std::uint64_t first_number = 0;
    std::uint32_t records = 0;
    Instance chosen_below{};
    Nanos begun = 0;
    bool done = false;
  };

  AcceptorLog(std::unique_ptr<Disk> disk, const LogIdentity& identity,
              const AcceptorLogOptions& options, std::unique_ptr<LogScan> scan);
  Status begin_epoch(std::uint64_t copy_first);
  Status take_shape();
  std::uint64_t file_identity_to_store() const;
  void seal_superblock();
  void seal_superblock_copy(std::uint64_t copy);
  bool start_group(Nanos now);
  bool is_flush_quick() const;
  void build_extents(std::span<std::byte> memory, std::uint64_t blocks, Group& group,
                     LogExtentParts& parts);
  std::uint32_t add_extent(const LogExtentWriter::Options& room, Group& group,
                           LogExtentParts& parts);
  void extend(Group& group, std::uint32_t blocks);
  bool build_blocks(std::span<std::byte> memory, Group& group);
  consensus::Keep& first_waiting() { return waiting_[waiting_head_ & (waiting_.size() - 1)]; }
  void move_first_waiting_to(Group& group);
  void start_superblock(Nanos now);
  void write_superblock(std::uint32_t copy, Nanos now);
  void superblock_done(Nanos now);
  void continue_scan();
  void note_damage(const std::vector<DamagedBlocks>& damage, std::uint64_t missing);
  void group_done(std::uint32_t index, Nanos now);
  void fail(const std::string& what);
  void warn_of_space(Nanos now);
  std::uint64_t durable_number() const;
  std::uint64_t space() const;
  /// Where the next writes must end.
  std::uint64_t end_block() const { return begin_durable_ + ring_.shape().blocks; }
  void make_room();
  std::byte* group_memory(std::uint64_t index) const {
    return memory_ + kBlockBytes + index * group_bytes_;
  }

  std::unique_ptr<Disk> disk_;
  LogRing ring_;
  const LogIdentity identity_;
  const AcceptorLogOptions options_;
  consensus::RecoveredAcceptor recovered_;
  LogIndex index_;
  LogReach reach_;
  std::string findings_;
  std::string failure_;

  // The memory of all transfers: the superblock, the groups, the reader's buffers, and the rest's.
  std::uint32_t group_bytes_;
  std::uint64_t memory_bytes_;
  std::byte* const memory_;
  Instance narrowed_from_{};  // once this is accepted, all is from under options_.undecided_max

  // Accepts: waiting to be written, and being written; both in order.
  std::vector<consensus::Keep> waiting_;  // a ring
  std::uint64_t waiting_head_ = 0;
  std::uint64_t waiting_tail_ = 0;
  std::uint64_t waiting_cost_ = 0;
  std::array<Group, kDepthMax> groups_;
  std::array<LogExtentParts, kDepthMax> group_parts_;
  std::uint64_t groups_head_ = 0;  // oldest under way
  std::uint64_t groups_tail_ = 0;
  std::uint64_t next_block_ = 0;
  std::uint64_t durable_block_ = 0;
  Instance chosen_below_{};    // of what is durable: nobody is asked for what is only being written
  Instance accepted_below_{};  // one past the highest instance written
  std::uint64_t last_number_ = 0;
  Nanos rests_at_ = 0;    // The log is at rest from then on, unless it gets more to write.
  Nanos flush_time_ = 0;  // of the last completed write
  DiskBudget::FlushWatch flush_watch_{options_.budget};

  // What is kept: from this block on, and as the superblocks on disk say, before which nothing may
  // be written over.
  Instance trimmed_below_{};
  std::uint64_t begin_ = 0;
  std::uint64_t begin_durable_ = 0;
  // The log would begin at this instance and this block if it kept nothing for a backup or standby.
  Instance released_below_ = trimmed_below_;
  std::uint64_t released_begin_ = begin_;
  Instance backup_from_{};
  Instance standbys_from_{};
  std::uint64_t skip_revision_ = 0;  // of the superblock that accepts wait for; 0: none

  // The superblock: what the next one says, and the write of one.
  Superblock superblock_{};
  Nanos superblock_copy_begun_ = 0;
  consensus::OrderMark mark_ = recovered_.mark;
  std::vector<std::byte> configuration_;
  std::uint64_t stored_file_identity_ = 0;
  StorageIdentity storage_;
  bool is_copy_ = false;
  std::uint64_t promise_number_ = 0;          // of the last promise
  std::uint64_t promise_durable_ = 0;         // promises numbered up to here are durable
  std::uint64_t promise_waits_ = 0;           // the first that is not
  std::uint64_t promise_next_ = 0;            // the first that the write under way does not have
  std::uint64_t superblock_number_ = 0;       // promise_number_ as it was when the write began
  std::uint64_t superblock_covers_ = 0;       // and durable_block_
  std::uint64_t superblock_begin_ = 0;        // and begin_
  std::uint64_t covered_ = 0;                 // by the superblock on disk
  std::uint32_t superblock_copies_left_ = 0;  // of the one being written

  Nanos nearly_since_ = kNever;
  bool warned_ = false;       // that it will soon be full
  bool warned_full_ = false;  // that it is
  dataplane::Counters<LogCounter> counters_;
  dataplane::BufferPool values_;
  LogReader reader_;
  dataplane::Histogram write_ns_;       // from the start of a group's write to its end
  dataplane::Histogram group_records_;  // accepts in one
};

}  // namespace annulus::recovery
