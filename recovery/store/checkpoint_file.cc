#include "recovery/store/checkpoint_file.h"

#include <algorithm>
#include <cstring>
#include <numeric>
#include <utility>

#include "dataplane/hash.h"
#include "recovery/store/state_loader.h"

namespace annulus::recovery {
namespace {

using statemachine::ImageSegment;

/// Of a checkpoint that is in time. A write of the log may have to wait for all that is under way.
constexpr std::uint64_t kUnderWayBytes = 2u << 20;
constexpr std::uint32_t kSegmentsPerTurn = 8;

std::uint64_t content_hash(const CheckpointSegment& segment) { return segment.hash; }

}  // namespace

std::uint64_t CheckpointFile::disk_bytes(const CheckpointOptions& options) {
  // Two checkpoints, and between any two segments of them a gap that is just too small for another.
  const std::uint64_t gaps = std::uint64_t{options.segments_max} * options.segment_bytes_max;
  return blocks_of(2 * (options.state_bytes_max + gaps) +
                   4 * std::uint64_t{options.segment_bytes_max}) *
             kBlockBytes +
         kSegmentsAt * kBlockBytes;
}

CheckpointFile::CheckpointFile(std::unique_ptr<Disk> disk, const CheckpointIdentity& identity,
                               const CheckpointOptions& options)
    : disk_(std::move(disk)),
      identity_(identity),
      options_(options),
      buffer_bytes_(blocks_of(options.segment_bytes_max) * kBlockBytes),
      memory_(kDepth * buffer_bytes_) {}

CheckpointFile::~CheckpointFile() {
  disk_.reset();  // which still has transfers from the memory
}

// --- Start

Result<std::unique_ptr<CheckpointFile>> CheckpointFile::open(std::unique_ptr<Disk> disk,
                                                             const CheckpointIdentity& identity,
                                                             const CheckpointOptions& options,
                                                             statemachine::StateParts state) {
  StateLoader loader(state, options.partitions);
  auto file = open(std::move(disk), identity, options, loader);
  if (file) file.value()->importer_ = loader.take_importer();
  return file;
}

Result<std::unique_ptr<CheckpointFile>> CheckpointFile::open(std::unique_ptr<Disk> disk,
                                                             const CheckpointIdentity& identity,
                                                             const CheckpointOptions& options,
                                                             CheckpointSink& state) {
  std::unique_ptr<CheckpointFile> file(new CheckpointFile(std::move(disk), identity, options));
  if (Status restored = file->restore(state); !restored) return restored.error();
  const Status attached = file->disk_->attach({file->memory_.data(), kDepth * file->buffer_bytes_});
  if (!attached) return attached.error();
  return file;
}

Status CheckpointFile::expect_own(const CheckpointHead& head) const {
  if (head.cluster == identity_.cluster && head.node == raw(identity_.node)) return {};
  const std::string whose =
      head.cluster != identity_.cluster
          ? " of another cluster, or from when the state was divided into other partitions"
          : ", and this is replica " + std::to_string(raw(identity_.node));
  return Error{disk_->name() + ": holds the state of replica " + std::to_string(head.node) + whose +
               "; give each replica a 'directory' of its own, and do not change 'joins' after the "
               "first start. If another replica has the state, move the file away, and this "
               "replica will fetch the state"};
}

Status CheckpointFile::restore(CheckpointSink& state) {
  std::vector<CheckpointHead> heads;
  bool used = false;
  for (std::uint32_t copy = 0; copy < 2; ++copy) {
    CheckpointHead head;
    const auto found = read_head(*disk_, copy, head);
    if (!found) return found.error();
    if (*found == HeadState::kDamaged) {
      options_.tell("warning: " + disk_->name() +
                    ": the head of a checkpoint is torn or damaged, and is ignored");
    }
    used |= *found != HeadState::kUnused;
    if (*found != HeadState::kValid) continue;
    if (Status own = expect_own(head); !own) return own;
    heads.push_back(head);
  }
  std::ranges::sort(heads, std::greater(),
                    [](const CheckpointHead& h) { return h.revision.get(); });
  for (const CheckpointHead& head : heads) {
    revision_ = std::max<std::uint64_t>(revision_, head.revision);
    const auto whole = load(head, state);
    if (!whole) return whole.error();
    needs_repair_ |= !*whole;
    if (!*whole) continue;
    adopt(head);
    return {};
  }
  if (!heads.empty()) state.give_up();
  if (used) {
    options_.tell("warning: " + disk_->name() +
                  ": it holds no intact checkpoint. The replica starts without one: it replays the "
                  "acceptors' logs, or fetches its state from another replica");
  }
  return {};
}

/// What is whole and does not fit is not given up: the replica would start without its state.
Status CheckpointFile::fits(const CheckpointHead& head, const Status& status) const {
  if (status) return {};
  return Error{disk_->name() + ": the checkpoint of instance " + std::to_string(head.instance) +
               " does not fit this replica's services: " + status.error().message +
               ". Start it with the [[services]] and sizes that it had before"};
}

void CheckpointFile::tell_damage(const CheckpointHead& head, const std::string& what,
                                 const std::string& how) const {
  options_.tell("warning: " + disk_->name() + ": " + what + " of the checkpoint of instance " +
                std::to_string(head.instance) +
                " is damaged; the replica looks for an older checkpoint (" + how + ")");
}

/// False if any of it is damaged.
Result<bool> CheckpointFile::load(const CheckpointHead& head, CheckpointSink& state) {
  if (head.bytes > options_.state_bytes_max) {
    return Error{disk_->name() + ": holds a state of " + std::to_string(head.bytes >> 20) +
                 " MiB, and this replica has room for " +
                 std::to_string(options_.state_bytes_max >> 20) +
                 " MiB: raise 'memory_mb' of its services to the former value"};
  }
  if (!read_list(*disk_, head, list_)) {
    tell_damage(head, "the list", "it cannot be read, or does not match its checksum");
    return false;
  }
  state.begin(head);
  const std::span<std::byte> into(memory_.data(), buffer_bytes_);
  for (const CheckpointSegment& segment : list_) {
    const Status intact = segment.bytes == 0 ? Status() : read_segment(*disk_, segment, into);
    if (!intact) {
      tell_damage(head, "a segment", intact.error().message);
      return false;
    }
    const Status added = fits(head, state.add(segment, into.first(segment.bytes)));
    if (!added) return added.error();
  }
  if (const Status taken = fits(head, state.end()); !taken) return taken.error();
  return true;
}

/// Makes the checkpoint whose segments are in list_ the newest one.
void CheckpointFile::adopt(const CheckpointHead& head) {
  held_ = Instance{head.instance.get()};
  held_version_ = head.version;
  const Instance last = last_instance(head);
  held_mark_ = {Instance{head.mark_below.get()}, consensus::OrderHash{head.mark_hash.get()}};
  if (held_mark_.below <= last) held_mark_ = {last + 1, consensus::kNoOrderHash};
  reusable_.swap(list_);
  std::ranges::sort(reusable_, {}, content_hash);
  revision_ = head.revision;
  extents_.clear();
  extents_.push_back({head.list, blocks_of(reusable_.size() * sizeof(CheckpointSegment))});
  for (const CheckpointSegment& each : reusable_) {
    if (each.bytes != 0) extents_.push_back({each.block, blocks_of(each.bytes)});
  }
  std::ranges::sort(extents_, {}, &Extent::block);
  std::uint64_t used = 0;
  for (const Extent& each : extents_) used += each.blocks;
  counters_[CheckpointFileCounter::kRoomUsed].set(used * kBlockBytes);
}

// --- Writing

void CheckpointFile::begin(std::span<const std::byte> copy, Instance position, Nanos within) {
  // An earlier state must not take the place of the one that the logs rely on.
  CHECK(stage_ == Stage::kIdle && !copy.empty() && position >= held());
  copy_ = copy;
  at_ = 0;
  list_.clear();
  head_ = {};
  head_.instance = head_.answered = raw(position);
  free_from_ = kSegmentsAt;
  extent_ = 0;
  begun_at_ = 0;
  written_ = 0;
  due_percent_ = 0;
  const auto ms = static_cast<std::uint64_t>(std::max(within, kMillisecond) / kMillisecond);
  bytes_per_ms_ = std::max<std::uint64_t>(options_.bytes_per_ms, copy.size() / ms);
  failed_ = false;
  stage_ = Stage::kSegments;
}

void CheckpointFile::place_list() {
  const std::uint64_t blocks = blocks_of(list_.size() * sizeof(CheckpointSegment));
  std::uint64_t block = 0;
  if (!allocate(blocks, block)) return fail("it has no room left");
  head_.list = block;
  head_.list_hash = hash_of(list_);
  at_ = 0;
  stage_ = Stage::kList;
}

/// Blocks that the newest checkpoint does not use, past those given out before.
bool CheckpointFile::allocate(std::uint64_t blocks, std::uint64_t& block) {
  while (extent_ < extents_.size() && extents_[extent_].block < free_from_ + blocks) {
    free_from_ = std::max(free_from_, extents_[extent_].block + extents_[extent_].blocks);
    ++extent_;
  }
  if (free_from_ + blocks > disk_->bytes() / kBlockBytes) return false;
  block = std::exchange(free_from_, free_from_ + blocks);
  return true;
}

std::byte* CheckpointFile::free_buffer() {
  const auto free = std::ranges::find(writing_, 0u);
  return free == writing_.end() ? nullptr
                                : memory_.data() + (free - writing_.begin()) * buffer_bytes_;
}

void CheckpointFile::write(std::byte* buffer, std::uint64_t block, std::uint64_t blocks) {
  const auto index = static_cast<std::uint32_t>((buffer - memory_.data()) / buffer_bytes_);
  writing_[index] = static_cast<std::uint32_t>(blocks * kBlockBytes);
  written_ += writing_[index];
  counters_[CheckpointFileCounter::kBytesWritten].add(writing_[index]);
  disk_->start({.write = true,
                .token = index,
                .offset = block * kBlockBytes,
                .data = buffer,
                .bytes = writing_[index]});
}

void CheckpointFile::start_gathered() {
  if (gathered_.blocks != 0) write(free_buffer(), gathered_.block, gathered_.blocks);
  gathered_ = {};
}

std::uint64_t CheckpointFile::bytes_behind() const {
  const std::uint64_t due = copy_.size() * due_percent_ / 100;
  return due - std::min<std::uint64_t>(due, head_.bytes);
}

/// A disk is shared by how much each has under way: so that grows as the checkpoint falls behind.
bool CheckpointFile::may_write(Nanos now) const {
  // The next segment may not fit to what is gathered.
  if (failed_ || std::ranges::count(writing_, 0u) < 2) return false;
  const std::uint64_t gathered = gathered_.blocks * kBlockBytes;
  const std::uint64_t under_way = std::accumulate(writing_.begin(), writing_.end(), gathered);
  if (under_way >= std::max(kUnderWayBytes, 2 * buffer_bytes_) + bytes_behind() / 4) return false;
  const auto passed = static_cast<std::uint64_t>((now - begun_at_) / kMicrosecond);
  return bytes_behind() != 0 ||
         written_ + gathered <= buffer_bytes_ + passed * bytes_per_ms_ / 1'000;
}

/// Whether the newest checkpoint has the same segment. Then it stays where it is.
bool CheckpointFile::unchanged(CheckpointSegment& segment) const {
  const auto older = std::ranges::lower_bound(reusable_, content_hash(segment), {}, content_hash);
  if (older == reusable_.end() || older->hash != segment.hash || older->bytes != segment.bytes) {
    return false;
  }
  if ((segment.hash + revision_) % options_.renewed_every == 0) return false;
  segment.block = older->block;
  return true;
}

void CheckpointFile::write_segment() {
  const auto& head = *reinterpret_cast<const ImageSegment*>(copy_.data() + at_);
  const std::uint64_t whole = statemachine::padded(head.bytes);
  const auto bytes = copy_.subspan(at_ + sizeof head, whole);
  CheckpointSegment entry{0ull,       dataplane::hash_bytes(bytes), head_.instance,
                          head.bytes, SegmentKind::kFirst,          head.service,
                          0};
  if (unchanged(entry)) {
    counters_[CheckpointFileCounter::kSegmentsUnchanged].add();
  } else {
    const std::uint64_t blocks = blocks_of(whole);
    std::uint64_t block = 0;
    if (whole > buffer_bytes_ || !allocate(blocks, block)) return fail("it has no room left");
    const bool follows = block == gathered_.block + gathered_.blocks;
    if (!follows || (gathered_.blocks + blocks) * kBlockBytes > buffer_bytes_) {
      start_gathered();
      gathered_.block = block;
    }
    std::byte* buffer = free_buffer() + gathered_.blocks * kBlockBytes;
    std::memcpy(buffer, bytes.data(), whole);
    seal(entry, {buffer, whole});
    std::memset(buffer + whole, 0, blocks * kBlockBytes - whole);
    entry.block = block;
    gathered_.blocks += blocks;
    counters_[CheckpointFileCounter::kSegmentsWritten].add();
  }
  list_.push_back(entry);
  head_.bytes = head_.bytes + head.bytes;
  at_ += sizeof head + whole;
  if (at_ == copy_.size()) place_list();
}

void CheckpointFile::write_list() {
  const auto list = std::as_bytes(std::span(list_));
  std::byte* buffer = nullptr;
  while (at_ < list.size() && (buffer = free_buffer()) != nullptr) {
    const std::uint64_t part = std::min(buffer_bytes_, list.size() - at_);
    const std::uint64_t blocks = blocks_of(part);
    std::memcpy(buffer, list.data() + at_, part);
    std::memset(buffer + part, 0, blocks * kBlockBytes - part);
    write(buffer, head_.list + at_ / kBlockBytes, blocks);
    at_ += part;
  }
  const bool written = std::ranges::all_of(writing_, [](auto bytes) { return bytes == 0; });
  if (at_ == list.size() && written) write_head();
}

/// Only now that all of it is on disk.
void CheckpointFile::write_head() {
  std::byte* buffer = free_buffer();
  if (buffer == nullptr) return;
  const std::uint64_t copy = (revision_ + 1) % 2;
  head_.magic = kCheckpointMagic;
  head_.version = kCheckpointVersion;
  head_.copy = static_cast<std::uint8_t>(copy);
  head_.cluster = identity_.cluster;
  head_.node = raw(identity_.node);
  head_.segments = static_cast<std::uint32_t>(list_.size());
  head_.revision = revision_ + 1;
  head_.mark_below = raw(mark_.below);
  head_.mark_hash = raw(mark_.hash);
  std::memset(buffer, 0, kBlockBytes);
  std::memcpy(buffer, &head_, sizeof head_);
  head_.checksum = checksum_of({buffer, kBlockBytes});
  std::memcpy(buffer, &head_, sizeof head_);
  write(buffer, kHeadAt[copy], 1);
  stage_ = Stage::kHead;
}

void CheckpointFile::fail(const std::string& what) {
  failed_ = true;
  if (std::exchange(told_, true)) return;
  options_.tell("error: " + disk_->name() + ": a checkpoint was not written: " + what +
                ". The previous checkpoint is kept and the replica keeps trying, but meanwhile the "
                "acceptors' logs fill up. Free space on the disk, or replace it");
}

void CheckpointFile::take_done() {
  std::array<TransferDone, Disk::kTransfersMax> dones;
  const std::uint32_t count = disk_->done(dones);
  for (const TransferDone& done : std::span(dones).first(count)) {
    const std::uint32_t wanted = std::exchange(writing_[done.token], 0);
    if (done.result == wanted) continue;
    fail(done.result < 0 ? std::strerror(static_cast<int>(-done.result))
                         : "only a part of a segment was written");
  }
}

CheckpointProgress CheckpointFile::poll(Nanos now) {
  if (stage_ == Stage::kIdle) return CheckpointProgress::kIdle;
  if (begun_at_ == 0) begun_at_ = now;
  take_done();
  const bool at_rest = std::ranges::all_of(writing_, [](auto bytes) { return bytes == 0; });
  if (failed_) {
    disk_->submit();
    if (!at_rest) return CheckpointProgress::kWriting;
    stage_ = Stage::kIdle;
    return CheckpointProgress::kFailed;
  }
  if (stage_ == Stage::kHead && at_rest) {
    stage_ = Stage::kIdle;
    told_ = needs_repair_ = false;
    adopt(head_);
    counters_[CheckpointFileCounter::kWriteNanos].set(static_cast<std::uint64_t>(now - begun_at_));
    return CheckpointProgress::kDone;
  }
  // The network stage has more to do; but where its turns come rarely, more is due in each.
  const std::uint32_t most = kSegmentsPerTurn * (bytes_behind() == 0 ? 1 : 4);
  for (std::uint32_t i = 0; i < most && stage_ == Stage::kSegments && may_write(now); ++i) {
    write_segment();
  }
  start_gathered();
  if (stage_ == Stage::kList) write_list();
  disk_->submit();
  return CheckpointProgress::kWriting;
}

void CheckpointFile::add_counters(dataplane::Registry& registry, const std::string& node) {
  disk_->add_counters(registry, node);
  registry.add(node, "checkpoint_file", counters_);
}

}  // namespace annulus::recovery

namespace annulus::dataplane {

template <>
const std::array<const char*, static_cast<std::size_t>(recovery::CheckpointFileCounter::kCount)>
    CounterNames<recovery::CheckpointFileCounter>::names = {
        "segments_written", "segments_unchanged", "bytes_written", "write_ns", "room_used"};

}  // namespace annulus::dataplane
