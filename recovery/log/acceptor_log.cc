#include "recovery/log/acceptor_log.h"

#include <sys/mman.h>

#include <algorithm>
#include <bit>
#include <cstdio>
#include <cstring>

#include "consensus/stages/node_reporting.h"
#include "dataplane/counter_names.h"
#include "dataplane/mapping.h"
#include "dataplane/quoting.h"
#include "recovery/gauge_names.h"

namespace annulus::recovery {
namespace {

using consensus::Keep;
using consensus::LogProgress;

/// The memory for what a write has to copy. Long values are written from their own buffers.
constexpr std::uint32_t kGroupBytes = 256 * 1024;
/// A larger write shares its flush among more values, but delays the first of them.
constexpr std::uint64_t kWriteBlocksMax = (1U << 20U) / kBlockBytes;
constexpr std::uint32_t kReadBytes = 1024 * 1024;
/// The superblock follows the durable end at this distance, and at rest up to it.
constexpr std::uint64_t kCoverEvery = kUncoveredMax / 2;
/// A client that waits for each write returns within this time, also from another zone.
constexpr Nanos kCoverAtRest = 10 * kMillisecond;
constexpr Nanos kRestAfterFlushMax = kSecond;
/// On a disk that flushes faster than this, waking threads for a separate sync costs more than
/// sharing that sync saves.
constexpr Nanos kQuickFlush = 10 * kMillisecond;
/// Each write has its own flush then, so only full ones begin while this many are under way.
constexpr std::uint32_t kWriteThroughDepth = 2;
constexpr std::uint32_t kSuperblockToken = 100;

/// A log that is nearly full for so long is told of.
constexpr Nanos kWarnAfter = 3 * kSecond;
/// What may be given up is, for the sake of a start that reads the log, when it is so much of it.
constexpr std::uint64_t kTrimShare = 16;  // one part in so many

std::uint32_t group_bytes(const AcceptorLogOptions& options) {
  return std::max(kGroupBytes, record_blocks_max(options.value_bytes_max) * kBlockBytes);
}
std::uint32_t read_bytes(const AcceptorLogOptions& options) {
  return std::max(kReadBytes, record_blocks_max(options.value_bytes_max) * kBlockBytes);
}
std::uint64_t reads_bytes(const AcceptorLogOptions& options) {
  return std::uint64_t{LogReader::kReadsMax} * read_bytes(options);
}

std::string mebibytes(std::uint64_t bytes) { return std::to_string(bytes >> 20) + " MiB"; }

}  // namespace

void tell_on_stderr(const std::string& text) { std::fprintf(stderr, "%s\n", text.c_str()); }

// --- Start

Status AcceptorLog::format(Disk& disk, const LogIdentity& identity, std::uint64_t incarnation,
                           Instance first, std::span<const std::byte> configuration) {
  std::vector<std::byte> block = empty_superblock(first, configuration);
  auto& superblock = *reinterpret_cast<Superblock*>(block.data());
  superblock.members = identity.members;
  superblock.incarnation = incarnation;
  superblock.blocks = disk.bytes() / kBlockBytes - kLogBlocksAt;
  for (std::uint64_t copy = 0; copy < 2; ++copy) {
    seal_block(block, BlockKind::kSuperblock, identity, copy, 0);
    if (Status written = disk.write(kSuperblockAt[copy] * kBlockBytes, block); !written) {
      return written;
    }
  }
  return {};
}

Result<std::unique_ptr<AcceptorLog>> AcceptorLog::open(std::unique_ptr<Disk> disk,
                                                       const LogIdentity& identity,
                                                       const AcceptorLogOptions& options) {
  auto scan = scan_log(*disk, identity, ScanExtent::kEnd);
  if (!scan) return scan.error();
  const std::uint64_t copy_first = (*scan)->superblocks[1] == BlockState::kValid ? 0 : 1;
  std::unique_ptr<AcceptorLog> log(
      new AcceptorLog(std::move(disk), identity, options, std::move(scan).value()));
  if (Status begun = log->begin_epoch(copy_first); !begun) return begun.error();
  return log;
}

AcceptorLog::AcceptorLog(std::unique_ptr<Disk> disk, const LogIdentity& identity,
                         const AcceptorLogOptions& options, std::unique_ptr<LogScan> scan)
    : disk_(std::move(disk)),
      ring_(*disk_),
      identity_(identity),
      options_(options),
      recovered_(std::move(scan->recovered)),
      index_(std::move(scan->index)),
      reach_(std::move(scan->reach)),
      group_bytes_(group_bytes(options)),
      memory_bytes_(kBlockBytes + std::uint64_t{options.depth} * group_bytes_ +
                    reads_bytes(options) +
                    (scan->read_from != scan->begin.block ? LogRest::kMemoryBytes : 0)),
      memory_(dataplane::map_memory(memory_bytes_)),
      waiting_(options.keeps_max),
      next_block_(scan->tail),
      durable_block_(scan->tail),
      chosen_below_(recovered_.chosen_below),
      accepted_below_(scan->accepted_below),
      trimmed_below_(recovered_.trimmed_below),
      begin_(scan->begin.block),
      begin_durable_(begin_),
      superblock_(scan->superblock),
      configuration_(recovered_.configuration),
      covered_(scan->tail),
      values_(LogReader::kValuesMax + options.values_lent, options.value_bytes_max),
      reader_(identity_, ring_, index_, counters_, values_, group_memory(options.depth),
              read_bytes(options),
              scan->read_from == begin_
                  ? nullptr
                  : std::make_unique<LogRest>(identity_, *scan, index_, reach_,
                                              group_memory(options.depth) + reads_bytes(options))) {
  CHECK(std::has_single_bit(options.keeps_max) && options.depth <= kDepthMax);
  ring_.set_shape(scan->shape);
  stored_file_identity_ = scan->file_identity;
  is_copy_ = (stored_file_identity_ != 0 && stored_file_identity_ != file_identity_to_store()) ||
             options.storage.differs_from(scan->storage);
  storage_ = is_copy_ ? options.storage : options.storage.completed_by(scan->storage);
  recovered_.is_copy = is_copy_;
  const std::uint32_t undecided_once = kept_undecided_max(superblock_);
  superblock_.undecided_max = static_cast<std::uint16_t>(std::max(
      undecided_once != 0 ? undecided_once : consensus::kUndecidedMax, options.undecided_max));
  narrowed_from_ = accepted_below_ + consensus::kUndecidedMax;
  for (const BlockState state : scan->superblocks) {
    if (state != BlockState::kValid) {
      findings_ += std::string("a copy of the superblock was ") + to_string(state) + "; ";
    }
  }
  note_damage(scan->damage, recovered_.missing.size());
}

AcceptorLog::~AcceptorLog() {
  disk_.reset();  // which still has transfers from and to the memory
  munmap(memory_, memory_bytes_);
}

/// Durable before anything is said under the new epoch. Covers all that was read back: what was
/// torn, or left over past the tail, will be taken for stale from now on. While `copy_first`
/// of the superblock is written, the other one has to be whole.
Status AcceptorLog::begin_epoch(std::uint64_t copy_first) {
  if (Status shaped = take_shape(); !shaped) return shaped;
  superblock_.header.epoch = superblock_.header.epoch + 1;
  superblock_.epoch_start = next_block_;
  superblock_covers_ = durable_block_;
  seal_superblock();
  for (const std::uint64_t copy : {copy_first, 1 - copy_first}) {
    const std::uint64_t at = kSuperblockAt[copy];
    seal_superblock_copy(copy);
    if (Status written = disk_->write(at * kBlockBytes, {memory_, kBlockBytes}); !written) {
      return written;
    }
  }
  return disk_->attach({memory_, memory_bytes_});
}

/// The file may have grown since the log was last written: so does the ring, and what it holds
/// stays where it is. That takes that it holds nothing past its end; what does is moved into the
/// new part.
Status AcceptorLog::take_shape() {
  const std::uint64_t blocks = disk_->bytes() / kBlockBytes - kLogBlocksAt;
  const RingShape old = ring_.shape();
  if (blocks <= old.blocks) return {};
  const std::uint64_t before_end = old.in_a_row(begin_, next_block_ - begin_);
  const std::uint64_t past_end = next_block_ - begin_ - before_end;
  if (past_end > blocks - old.blocks) {
    options_.tell(
        "warning: " + disk_->name() + ": the log keeps its old size of " +
        mebibytes(old.blocks * kBlockBytes) +
        ": its records wrap around the end of the file, so growing it requires at least " +
        mebibytes((old.blocks + past_end) * kBlockBytes + (1u << 20)) +
        ". To use more space, raise its 'log_mb' (--log-mb of `annulus dev`) to that size");
    return {};
  }
  std::vector<std::byte> moved(256 * std::size_t{kBlockBytes});
  for (std::uint64_t at = 0; at < past_end;) {
    const std::uint64_t count = std::min<std::uint64_t>(moved.size() / kBlockBytes, past_end - at);
    const std::span<std::byte> part{moved.data(), count * kBlockBytes};
    if (Status read = disk_->read((kLogBlocksAt + at) * kBlockBytes, part); !read) return read;
    const std::uint64_t to = (kLogBlocksAt + old.blocks + at) * kBlockBytes;
    if (Status written = disk_->write(to, part); !written) return written;
    at += count;
  }
  ring_.set_shape({blocks, begin_ - old.place(begin_)});
  superblock_.blocks = blocks;
  return {};
}

/// A copy is marked as one, so that it is still a copy after a restart, whatever has revealed it.
std::uint64_t AcceptorLog::file_identity_to_store() const {
  if (is_copy_) return kIdentityOfCopy;
  if (options_.file_identity == nullptr) return stored_file_identity_;
  return options_.file_identity->load(std::memory_order_relaxed);
}

/// Into memory: what the next superblock says.
void AcceptorLog::seal_superblock() {
  superblock_.revision = superblock_.revision + 1;
  superblock_.header.version = kExtentFormat;
  superblock_.covered = superblock_covers_;
  superblock_.chosen_below = raw(chosen_below_);
  superblock_.accepted_below = raw(accepted_below_);
  if (accepted_below_ >= narrowed_from_) {
    superblock_.undecided_max = static_cast<std::uint16_t>(options_.undecided_max);
  }
  std::memset(memory_, 0, kBlockBytes);
  superblock_.limits_epoch = static_cast<std::uint16_t>(epoch());
  superblock_.configuration_bytes = static_cast<std::uint32_t>(configuration_.size());
  std::memcpy(memory_, &superblock_, sizeof superblock_);
  superblock_begin_ = begin_;
  const LogBegin begin{begin_, raw(trimmed_below_), ring_.shape().origin};
  std::memcpy(memory_ + sizeof superblock_, &begin, sizeof begin);
  std::copy(configuration_.begin(), configuration_.end(),
            memory_ + sizeof superblock_ + sizeof begin);
  stored_file_identity_ = file_identity_to_store();
  *reinterpret_cast<u64le*>(memory_ + kFileIdentityAt) = stored_file_identity_;
  *reinterpret_cast<StoredStorage*>(memory_ + kStorageIdentityAt) = {storage_.volume,
                                                                     storage_.device};
  store_mark(mark_, {memory_, kBlockBytes});
  seal_superblock_copy(0);
}

void AcceptorLog::seal_superblock_copy(std::uint64_t copy) {
  seal_block({memory_, kBlockBytes}, BlockKind::kSuperblock, identity_, copy, epoch(),
             superblock_.header.version);
}

/// Continues the scan of what the start left out, and reports the damage found there.
void AcceptorLog::continue_scan() {
  const std::unique_ptr<LogRest> rest = reader_.advance_rest(trimmed_below_);
  if (rest == nullptr || rest->damage().empty()) return;
  const std::size_t known = findings_.size();
  note_damage(rest->damage(), reader_.lost_count());
  options_.tell("warning: " + disk_->name() + ": " + findings_.substr(known) +
                "examine it with: annulus inspect log " + shell_path(disk_->name()));
}

void AcceptorLog::note_damage(const std::vector<DamagedBlocks>& damage, std::uint64_t missing) {
  std::uint64_t damaged = 0;
  for (const DamagedBlocks& lost : damage) {
    damaged += lost.below - lost.from;
    findings_ += "log blocks " + std::to_string(lost.from) + " to " +
                 std::to_string(lost.below - 1) + " are damaged (" + to_string(lost.state) + "); ";
  }
  if (damaged != 0) {
    findings_ += std::to_string(missing) +
                 " decided instances were lost and will be fetched from the other acceptors; ";
  }
  counters_[LogCounter::kDamagedBlocks].add(damaged);
  counters_[LogCounter::kMissingInstances].add(missing);
}

// --- Writing

void AcceptorLog::append(std::span<Keep> keeps) {
  for (Keep& keep : keeps) {
    CHECK(keep.number == last_number_ + 1);
    last_number_ = keep.number;
    if (keep.instance == Instance{}) {
      if (keep.bytes) {
        const auto bytes = keep.bytes.bytes();
        configuration_.assign(bytes.begin(), bytes.end());
        keep.bytes.reset();
      } else {
        superblock_.promised = raw(keep.ballot);
      }
      chosen_below_ = std::max(chosen_below_, keep.chosen_below);
      if (promise_number_ == promise_durable_) promise_waits_ = keep.number;
      if (promise_number_ == superblock_number_) promise_next_ = keep.number;
      promise_number_ = keep.number;
      counters_[LogCounter::kPromises].add();
      continue;
    }
    CHECK(waiting_tail_ - waiting_head_ < waiting_.size());
    waiting_cost_ += consensus::log_cost(keep.value.bytes);
    waiting_[waiting_tail_++ & (waiting_.size() - 1)] = std::move(keep);
  }
}

void AcceptorLog::submit(Nanos now) {
  if (!failure_.empty()) return;
  while (skip_revision_ == 0 && waiting_head_ != waiting_tail_ && start_group(now)) {
  }
  start_superblock(now);
  reader_.start(durable_block_, next_block_ - begin_, promise_number_ > promise_durable_, now);
  disk_->submit();
}

bool AcceptorLog::is_flush_quick() const { return flush_time_ < kQuickFlush; }

bool AcceptorLog::start_group(Nanos now) {
  const std::uint64_t under_way = groups_tail_ - groups_head_;
  const bool is_full = waiting_cost_ >= kWriteBlocksMax * kBlockBytes;
  if (is_flush_quick() && under_way >= kWriteThroughDepth && !is_full) return false;
  if (under_way == options_.depth) {
    counters_[LogCounter::kDepthReached].add();
    return false;
  }
  const std::uint64_t room = std::min(covered_ + kUncoveredMax, end_block()) - next_block_;
  const std::uint64_t bytes = std::min<std::uint64_t>(group_bytes_, room * kBlockBytes);
  const auto index = static_cast<std::uint32_t>(groups_tail_ % options_.depth);
  const std::span<std::byte> memory{group_memory(index), bytes};
  Group& group = groups_[index];
  group = {.block = next_block_, .first_number = first_waiting().number, .begun = now};
  if (options_.writes_extents) {
    build_extents(memory, std::min(room, kWriteBlocksMax), group, group_parts_[index]);
  }
  if (group.blocks == 0 && !build_blocks(memory, group)) return false;  // until more is covered
  group_records_.record(group.records);
  counters_[LogCounter::kGroups].add();
  counters_[LogCounter::kBlocks].add(group.blocks);
  ring_.start({.write = true,
               .token = index,
               .data = memory.data(),
               .bytes = group.blocks * kBlockBytes,
               .parts = group_parts_[index].parts(),
               .writes_through = is_flush_quick()},
              group.block);
  ++groups_tail_;
  return true;
}

/// Adds extents of at most so many blocks in all, while the first waiting accept goes into one.
void AcceptorLog::build_extents(std::span<std::byte> memory, std::uint64_t blocks, Group& group,
                                LogExtentParts& parts) {
  // Only a write from contiguous memory can wrap around the end of the file.
  const std::uint64_t in_a_row = ring_.shape().in_a_row(next_block_, blocks);
  const bool gathers = in_a_row >= std::min<std::uint64_t>(blocks, kExtentBlocksMax);
  if (gathers) blocks = in_a_row;
  while (waiting_head_ != waiting_tail_ && group.blocks < blocks && parts.has_room()) {
    const std::uint32_t copied =
        add_extent({.memory = memory,
                    .blocks = std::min<std::uint64_t>(blocks - group.blocks, kExtentBlocksMax),
                    .accepts = waiting_tail_ - waiting_head_,
                    .gathers = gathers},
                   group, parts);
    if (copied == 0) return;
    memory = memory.subspan(copied);
  }
}

/// Returns how much of the memory it has taken, which is 0 if it has added nothing.
std::uint32_t AcceptorLog::add_extent(const LogExtentWriter::Options& room, Group& group,
                                      LogExtentParts& parts) {
  LogExtentWriter writer(room, {next_block_, accepted_below_, mark_}, parts);
  while (waiting_head_ != waiting_tail_ && writer.add(first_waiting())) {
    move_first_waiting_to(group);
  }
  if (writer.empty()) return 0;
  accepted_below_ = writer.accepted_below();
  const std::uint32_t blocks = writer.finish(identity_, epoch(), durable_block_);
  RecordPlace place{next_block_, sizeof(LogBlock), blocks};
  for (const LogExtentRecord& each : extent_records(room.memory)) {
    const Instance instance{each.record.instance.get()};
    if (each.record.kind == kAcceptRecord && instance >= trimmed_below_) {
      index_.set(instance, place);
    }
    place.offset += sizeof each;
    counters_[LogCounter::kGatheredBytes].add(each.gathered_bytes);
  }
  extend(group, blocks);
  return writer.copied_bytes();
}

void AcceptorLog::extend(Group& group, std::uint32_t blocks) {
  reach_.note(next_block_, blocks, accepted_below_);
  next_block_ += blocks;
  group.blocks += blocks;
}

/// Returns false if there is no room for the first waiting accept.
bool AcceptorLog::build_blocks(std::span<std::byte> memory, Group& group) {
  GroupWriter writer(memory, {next_block_, accepted_below_, mark_});
  RecordPlace place;
  while (waiting_head_ != waiting_tail_ && writer.add(first_waiting(), place)) {
    if (first_waiting().instance >= trimmed_below_) index_.set(first_waiting().instance, place);
    move_first_waiting_to(group);
  }
  if (writer.empty()) return false;
  accepted_below_ = writer.accepted_below();
  extend(group, writer.finish(identity_, epoch(), durable_block_));
  return true;
}

void AcceptorLog::move_first_waiting_to(Group& group) {
  Keep& keep = first_waiting();
  ++group.records;
  group.chosen_below = keep.chosen_below;
  counters_[LogCounter::kAccepts].add();
  counters_[LogCounter::kValueBytes].add(keep.value.bytes);
  waiting_cost_ -= consensus::log_cost(keep.value.bytes);
  keep.bytes.reset();
  ++waiting_head_;
}

void AcceptorLog::start_superblock(Nanos now) {
  if (superblock_copies_left_ != 0) return;
  const bool promised = promise_number_ > promise_durable_;
  const bool at_rest =
      durable_block_ == next_block_ && durable_block_ != covered_ && now >= rests_at_;
  const bool covers = at_rest || durable_block_ - covered_ >= kCoverEvery;
  // Trimmed space is worth a superblock once it is a part of the log, or the log is nearly full.
  const std::uint64_t trimmed = begin_ - begin_durable_;
  const std::uint64_t part = ring_.shape().blocks / kTrimShare;
  const bool frees_space =
      trimmed != 0 && (trimmed >= part || end_block() - next_block_ < 2 * part);
  const bool has_new_file = stored_file_identity_ != file_identity_to_store();
  if (!promised && !covers && !frees_space && !has_new_file && skip_revision_ == 0) return;
  superblock_number_ = promise_number_;
  superblock_covers_ = durable_block_;
  seal_superblock();
  superblock_copies_left_ = 2;
  counters_[LogCounter::kSuperblocks].add();
  write_superblock(0, now);
}

void AcceptorLog::write_superblock(std::uint32_t copy, Nanos now) {
  superblock_copy_begun_ = now;
  disk_->start({.write = true,
                .token = kSuperblockToken,
                .offset = kSuperblockAt[copy] * kBlockBytes,
                .data = memory_,
                .bytes = kBlockBytes,
                .writes_through = is_flush_quick()});
}

/// The second copy only once the first is durable: one of the two is whole at any time.
void AcceptorLog::superblock_done(Nanos now) {
  flush_time_ = now - superblock_copy_begun_;
  if (--superblock_copies_left_ == 1) {
    seal_superblock_copy(1);
    return write_superblock(1, now);
  }
  covered_ = superblock_covers_;
  if (superblock_.revision >= skip_revision_) skip_revision_ = 0;
  if (superblock_begin_ != begin_durable_) counters_[LogCounter::kTrims].add();
  begin_durable_ = superblock_begin_;
  promise_durable_ = superblock_number_;
  promise_waits_ = promise_next_;
}

void AcceptorLog::group_done(std::uint32_t index, Nanos now) {
  Group& group = groups_[index];
  group.done = true;
  group_parts_[index].release();
  flush_time_ = now - group.begun;
  flush_watch_.on_flush(flush_time_, now);
  // Clients answer a reply with their next write, which should not find the superblock in its way.
  rests_at_ = std::max(group.begun + kCoverAtRest, now + std::min(flush_time_, kRestAfterFlushMax));
  write_ns_.record(static_cast<std::uint64_t>(flush_time_));
  while (groups_head_ != groups_tail_ && groups_[groups_head_ % options_.depth].done) {
    const Group& first = groups_[groups_head_++ % options_.depth];
    durable_block_ = first.block + first.blocks;
    chosen_below_ = std::max(chosen_below_, first.chosen_below);
  }
}

void AcceptorLog::fail(const std::string& what) {
  failure_ =
      disk_->name() + ": " + what +
      ". The acceptor has stopped because it cannot tell what reached the disk. Fix or replace the "
      "disk. If it is restarted with this file, it recovers everything that was durable";
  options_.tell("error: " + failure_);
}

LogProgress AcceptorLog::poll(Nanos now) {
  std::array<TransferDone, Disk::kTransfersMax> dones;
  std::uint32_t count = 0;
  while (failure_.empty() && (count = disk_->done(dones)) != 0) {
    for (const TransferDone& done : std::span(dones).first(count)) {
      const bool superblock = done.token == kSuperblockToken;
      const auto whole = superblock ? std::optional(done) : ring_.done(done);
      if (!whole) continue;
      const bool group = done.token < kSuperblockToken;
      std::int64_t wanted = kBlockBytes;
      if (group) wanted = std::int64_t{groups_[done.token].blocks} * kBlockBytes;
      if (!group && !superblock) wanted = reader_.on_done(done.token);
      if (whole->result != wanted) {
        fail(std::string(group        ? "a write of votes"
                         : superblock ? "a write of the superblock"
                                      : "a read") +
             " failed: " +
             (whole->result < 0 ? std::strerror(static_cast<int>(-whole->result))
                                : std::to_string(whole->result) + " of " + std::to_string(wanted) +
                                      " bytes were transferred"));
        break;
      }
      if (group) group_done(done.token, now);
      if (superblock) superblock_done(now);
    }
  }
  if (failure_.empty()) continue_scan();
  if (!failure_.empty()) return {.failed = true};
  make_room();
  submit(now);
  // An unfinished write counts too, so that the first slow flush is noticed while it lasts.
  const Nanos unfinished_for =
      groups_head_ == groups_tail_ ? 0 : now - groups_[groups_head_ % options_.depth].begun;
  // Writes that hang keep their space, and the advice for a full log would not help.
  if (unfinished_for < kWarnAfter / 2) warn_of_space(now);
  return {.durable = durable_number(),
          .space = space(),
          .busy = groups_head_ != groups_tail_ || superblock_copies_left_ != 0 || reader_.busy() ||
                  covered_ != next_block_,
          .failed = false,
          .full = static_cast<std::uint32_t>(100 * (next_block_ - released_begin_) /
                                             ring_.shape().blocks),
          .flush_time = std::max(flush_time_, unfinished_for)};
}

std::uint64_t AcceptorLog::durable_number() const {
  std::uint64_t below = last_number_ + 1;
  if (groups_head_ != groups_tail_) {
    below = groups_[groups_head_ % options_.depth].first_number;
  } else if (waiting_head_ != waiting_tail_) {
    below = waiting_[waiting_head_ & (waiting_.size() - 1)].number;
  }
  if (promise_number_ > promise_durable_) {
    below = std::min(below, promise_waits_);
  }
  return below - 1;
}

std::uint64_t AcceptorLog::space() const {
  const std::uint64_t left = (end_block() - next_block_) * kBlockBytes;
  return left > waiting_cost_ ? left - waiting_cost_ : 0;
}

// --- Trimming

void AcceptorLog::trim(Instance below) {
  if (below <= released_below_) return;
  released_below_ = below;
  make_room();
}

/// With every turn: blocks may be read or written only after their instances were given up, and a
/// full log gets no further instance that would have it trimmed again.
void AcceptorLog::make_room() {
  const std::uint64_t noted = reader_.rest() ? reader_.rest()->noted_below() : durable_block_;
  released_begin_ = reach_.needed(released_begin_, noted, released_below_);
  const auto tries_to_keep = [&](Instance from) {
    if (from < trimmed_below_ || from >= released_below_) return false;
    begin_ = reach_.needed(begin_, noted, from);
    return 2 * (next_block_ - begin_) < ring_.shape().blocks &&
           space() >= 2 * consensus::log_reserve(options_.value_bytes_max);
  };
  const auto [older, newer] = std::minmax(backup_from_, standbys_from_);
  const Instance below = tries_to_keep(older)   ? older
                         : tries_to_keep(newer) ? newer
                                                : released_below_;
  if (below == released_below_) begin_ = released_begin_;
  if (below > trimmed_below_) {
    trimmed_below_ = below;
    // What is kept for a backup may still be of an earlier ballot, so these go no further.
    chosen_below_ = std::max(chosen_below_, below);
    accepted_below_ = std::max(accepted_below_, below);
    reader_.trim(below);
    counters_[LogCounter::kTrimmedBelow].set(raw(below));
  }
  index_.trim(trimmed_below_, begin_);
}

void AcceptorLog::skip(Instance below) {
  backup_from_ = standbys_from_ = {};
  trim(below);
  skip_revision_ = superblock_.revision + 1;
}

/// Under load a log may be full for a moment, until the replicas' next checkpoints are on disk:
/// that concerns nobody.
void AcceptorLog::warn_of_space(Nanos now) {
  const std::uint64_t blocks = ring_.shape().blocks;
  const std::uint64_t left = end_block() - next_block_;
  const bool full = space() < 2 * consensus::log_reserve(options_.value_bytes_max);
  if (!full && left > blocks / 8) {
    nearly_since_ = kNever;
    if (left > blocks / 4) warned_ = warned_full_ = false;
    return;
  }
  nearly_since_ = std::min(nearly_since_, now);
  if (now - nearly_since_ < kWarnAfter || warned_full_ || (warned_ && !full)) return;
  warned_ = true;
  warned_full_ = full;
  const std::string takes_none = "this acceptor accepts no more commands";
  options_.tell(
      (full ? "error: " : "warning: ") + disk_->name() + " (" + mebibytes(blocks * kBlockBytes) +
      ") is " +
      (full ? "full: " + takes_none : "seven-eighths full. Once it is full, " + takes_none) +
      " until the replicas have written checkpoints. Start the replicas that are down, remove "
      "those that are gone for good (`annulus cluster remove`), and give each replica a "
      "'directory'. Or restart this acceptor with a larger 'log_mb' (--log-mb of `annulus dev`)");
}

// --- Figures

void AcceptorLog::add_counters(dataplane::Registry& registry, const std::string& node) {
  disk_->add_counters(registry, node);
  registry.add(node, "log", counters_);
  registry.add(node, kLogWriteHistogram, write_ns_);
  registry.add(node, "log_group_records", group_records_);
}

std::string AcceptorLog::memory_plan(const AcceptorLogOptions& options, std::uint64_t disk_bytes) {
  const auto line = consensus::memory_plan_line;
  const std::uint64_t blocks = disk_bytes / kBlockBytes;
  return line("log: write buffers, one a group under way", options.depth, group_bytes(options)) +
         line("log: read-ahead", LogReader::kReadsMax, read_bytes(options)) +
         line("log: values read, until sent", LogReader::kValuesMax + options.values_lent,
              options.value_bytes_max) +
         line("log: places of instances, touched as they are logged (blocks x records)",
              LogIndex::bytes_max(blocks) / sizeof(std::uint64_t), sizeof(std::uint64_t));
}

}  // namespace annulus::recovery

COUNTER_NAMES(recovery::LogCounter, "accepts", "value_bytes", "promises", "groups", "blocks",
              "superblocks", "depth_reached", "values_read", "disk_reads", "reads_refused",
              "reads_damaged", "damaged_blocks", "missing_instances", "trims", "trimmed_below",
              "blocks_read_later", "gathered_bytes");
