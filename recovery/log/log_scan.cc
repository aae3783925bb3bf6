#include "recovery/log/log_scan.h"

#include <algorithm>
#include <cstdio>
#include <cstring>
#include <optional>

namespace annulus::recovery {
namespace {

constexpr std::uint64_t kChunkBlocks = 256;
/// kUncoveredMax of earlier releases.
constexpr std::uint64_t kUncoveredOnce = 8'192;
/// Log blocks: at least as many as a write has.
constexpr std::uint64_t kProbeEvery = 64;
static_assert(kExtentBlocksMax <= kProbeEvery);

Error beyond_repair(const Disk& disk, const std::string& what) {
  return Error{disk.name() + ": " + what +
               ". The acceptor's promises are lost, so it cannot run with this log. The cluster "
               "keeps running while a majority of its acceptors is up. Move the file aside for "
               "examination, and start this acceptor with --join"};
}

std::string hex(std::uint64_t id) {
  char text[24];
  std::snprintf(text, sizeof text, "0x%llx", static_cast<unsigned long long>(id));
  return text;
}

/// Whose superblock this is, if it is a whole one, whoever wrote it.
std::optional<LogIdentity> owner(std::span<const std::byte> block, std::uint64_t copy) {
  const auto& found = *reinterpret_cast<const Superblock*>(block.data());
  const LogIdentity identity{found.header.cluster, consensus::NodeId{found.header.node.get()},
                             found.members};
  const BlockState state = check_block(block, BlockKind::kSuperblock, identity, copy);
  return state == BlockState::kValid ? std::optional(identity) : std::nullopt;
}

/// Of a whole superblock that this release cannot read.
std::optional<Error> other_format(const Disk& disk, std::span<const std::byte> block,
                                  BlockState state) {
  const auto& header = *reinterpret_cast<const BlockHeader*>(block.data());
  if (state != BlockState::kForeign || header.version <= kLogVersion) return std::nullopt;
  return Error{disk.name() + ": the log has format " + std::to_string(header.version) +
               ", but this release reads formats up to " + std::to_string(kLogVersion) +
               ". The log is not damaged; run the release that wrote it"};
}

/// A log that somebody else wrote is as good as it was: nothing of it is lost.
Error not_ours(const Disk& disk, const LogIdentity& wrote, const LogIdentity& reads) {
  const bool cluster = wrote.cluster != reads.cluster;
  std::string what = ": the log was written by acceptor " + std::to_string(raw(wrote.node)) +
                     " of cluster " + hex(wrote.cluster) + ", but this is acceptor " +
                     std::to_string(raw(reads.node)) + " of cluster " + hex(reads.cluster) +
                     ". No data is lost: ";
  what += cluster ? "if the log belongs to this cluster, set id = " + hex(wrote.cluster) +
                        " in [cluster], as on the other nodes; if not, "
                  : std::string("restore the acceptor's previous 'id', or ");
  return Error{disk.name() + what +
               "set this acceptor's 'directory' to the one that holds its own log"};
}

/// Calls `visit(position, block)` for the blocks from `first` on, until it returns false.
template <typename Visit>
Status for_each_block(LogRing& ring, std::uint64_t first, std::uint64_t below, const Visit& visit) {
  const Aligned chunk = aligned(kChunkBlocks * kBlockBytes);
  for (std::uint64_t at = first; at < below; at += kChunkBlocks) {
    const std::span<std::byte> blocks{chunk.get(),
                                      std::min(kChunkBlocks, below - at) * kBlockBytes};
    if (Status read = ring.read(at, blocks); !read) return read;
    for (std::uint64_t i = 0; i < blocks.size() / kBlockBytes; ++i) {
      if (!visit(at + i, blocks.subspan(i * kBlockBytes, kBlockBytes))) return {};
    }
  }
  return {};
}

class Scanner {
 public:
  Scanner(Disk& disk, const LogIdentity& identity, LogScan& scan)
      : disk_(disk), ring_(disk), identity_(identity), scan_(scan) {
    scan_.last.resize(2 * std::size_t{consensus::kUndecidedMax});
  }

  Status run(ScanExtent extent) {
    if (Status read = superblocks(); !read) return read;
    LogWalk walk(identity_, scan_.superblock, first_, scan_.index, scan_.reach, scan_);
    if (Status found = find_tail(walk); !found) return found;
    scan_.read_from = scan_.known_from_block = scan_.begin.block;
    scan_.known_from = first_;
    if (extent == ScanExtent::kEnd) {
      if (Status found = find_end(); !found) return found;
    }
    const auto take = [&](std::uint64_t p, std::span<const std::byte> block) {
      walk.take(p, block);
      return p < scan_.tail;
    };
    if (Status read = for_each_block(ring_, scan_.read_from, scan_.tail, take); !read) return read;
    walk.end(scan_.tail);
    // find_end() relied on a header near the tail, although no record of its group may be whole.
    chosen_ = std::max({chosen_, walk.chosen(), walk.chosen_before()});
    judge();
    return load_accepted();
  }

 private:
  Status superblocks() {
    std::vector<std::byte> block(kBlockBytes);
    bool found = false;
    std::optional<LogIdentity> wrote;
    for (std::uint64_t copy = 0; copy < 2; ++copy) {
      if (Status read = disk_.read(kSuperblockAt[copy] * kBlockBytes, block); !read) return read;
      BlockState& state = scan_.superblocks[copy];
      state = check_block(block, BlockKind::kSuperblock, identity_, copy);
      if (const auto other = other_format(disk_, block, state)) return *other;
      if (state == BlockState::kForeign && !wrote) wrote = owner(block, copy);
      if (state != BlockState::kValid) continue;
      const auto& read = *reinterpret_cast<const Superblock*>(block.data());
      if (found && read.revision <= scan_.superblock.revision) continue;
      scan_.superblock = read;
      scan_.begin = log_begin(block);
      scan_.mark = stored_mark(block);
      scan_.file_identity = *reinterpret_cast<const u64le*>(&block[kFileIdentityAt]);
      const auto& storage = *reinterpret_cast<const StoredStorage*>(&block[kStorageIdentityAt]);
      scan_.storage = {storage.volume, storage.device};
      found = true;
      const std::size_t kept =
          std::min<std::size_t>(read.configuration_bytes, consensus::kConfigurationBytesMax);
      const std::byte* from = block.data() + configuration_at(read);
      scan_.recovered.configuration.assign(from, from + kept);
      scan_.recovered.incarnation = read.incarnation;
    }
    if (!found && wrote) return not_ours(disk_, *wrote, identity_);
    if (!found) {
      return beyond_repair(disk_, std::string("neither superblock can be read (") +
                                      to_string(scan_.superblocks[0]) + ", " +
                                      to_string(scan_.superblocks[1]) + ")");
    }
    const Superblock& best = scan_.superblock;
    const auto& kept = scan_.recovered.configuration;
    if (!kept.empty() && !consensus::valid_configuration(kept)) {
      return beyond_repair(disk_, "the log holds no valid configuration");
    }
    if (best.members != identity_.members && kept.empty() && best.incarnation == 0) {
      return Error{disk_.name() +
                   ": the log was written with a different set of acceptors, so old and new "
                   "majorities might not overlap. Start the cluster with the [[acceptors]] that it "
                   "was created with, and change them with `annulus cluster`"};
    }
    if (best.blocks > blocks_of(disk_) || best.covered - scan_.begin.block > best.blocks ||
        best.epoch_start > best.covered) {
      return beyond_repair(
          disk_, "the file is shorter than its superblock says, so part of it is missing");
    }
    scan_.shape = {best.blocks, scan_.begin.origin};
    ring_.set_shape(scan_.shape);
    first_ = std::max(consensus::kFirstInstance, Instance{scan_.begin.instance.get()});
    scan_.recovered.trimmed_below = first_;
    scan_.index.trim(first_, scan_.begin.block);
    undecided_max_ = kept_undecided_max(best);
    if (undecided_max_ == 0 || undecided_max_ > consensus::kUndecidedMax) {
      undecided_max_ = consensus::kUndecidedMax;
    }
    chosen_ = std::max(first_, Instance{best.chosen_below.get()});
    scan_.accepted_below = std::max(scan_.accepted_below, Instance{best.accepted_below.get()});
    return {};
  }

  static std::uint64_t blocks_of(const Disk& disk) {
    const std::uint64_t all = disk.bytes() / kBlockBytes;
    return all > kLogBlocksAt ? all - kLogBlocksAt : 0;
  }

  /// The end of what was durable, and of what is whole past it.
  Status find_tail(const LogWalk& walk) {
    const Superblock& best = scan_.superblock;
    const std::uint64_t covered = best.covered;
    const std::uint64_t most = kept_undecided_max(best) != 0 ? kUncoveredMax : kUncoveredOnce;
    const std::uint64_t limit =
        std::min<std::uint64_t>(scan_.begin.block + best.blocks, covered + most);
    std::vector<bool> whole(limit - covered);
    std::uint64_t durable = covered;
    LogExtentAssembler extent;
    const auto note_extent = [&] {
      if (extent.is_open() || !extent.is_intact()) return;
      std::fill_n(whole.begin() + static_cast<std::ptrdiff_t>(extent.header().group - covered),
                  extent.blocks(), true);
    };
    const auto note = [&](std::uint64_t p, std::span<const std::byte> block) {
      if (extent.is_open() && extent.add(block)) {
        note_extent();
        return true;
      }
      if (walk.judge(p, block) != BlockState::kValid) return true;
      const auto& head = *reinterpret_cast<const LogBlock*>(block.data());
      durable = std::max<std::uint64_t>(durable, std::min<std::uint64_t>(head.durable_below, p));
      scan_.accepted_below = std::max(scan_.accepted_below, Instance{head.accepted_below.get()});
      if (head.header.version == kExtentFormat) {
        extent.begin(block);
        note_extent();
      } else {
        whole[p - covered] = true;
      }
      return true;
    };
    if (Status read = for_each_block(ring_, covered, limit, note); !read) return read;
    while (durable < limit && whole[durable - covered]) ++durable;
    scan_.tail = durable;
    return {};
  }

  /// The first valid header among kProbeEvery blocks. Only an extent's first block has one.
  Result<std::optional<LogBlock>> head_from(std::uint64_t position) {
    const LogWalk walk(identity_, scan_.superblock, first_, scan_.index, scan_.reach, scan_);
    std::optional<LogBlock> head;
    const auto look = [&](std::uint64_t p, std::span<const std::byte> block) {
      if (walk.judge(p, block) != BlockState::kValid) return true;
      head = *reinterpret_cast<const LogBlock*>(block.data());
      return false;
    };
    const std::uint64_t below = std::min(position + kProbeEvery, scan_.tail);
    if (Status read = for_each_block(ring_, position, below, look); !read) return read.error();
    return head;
  }

  /// Where the end begins of which an acceptor must know all: behind a block by which no instance
  /// was accepted that may be undecided now. A write that was lost may have left an older block
  /// there that says so wrongly, but not another one as far before it as a write is long.
  Status find_end() {
    const std::uint64_t begin = scan_.begin.block;
    if (scan_.tail < begin + 3 * kProbeEvery) return {};
    auto last = head_from(scan_.tail - kProbeEvery);
    if (!last) return last.error();
    Instance decided{scan_.superblock.chosen_below.get()};
    if (*last) decided = std::max(decided, Instance{(*last)->chosen_first.get()});
    if (raw(decided) <= undecided_max_) return {};
    const Instance needed{raw(decided) - undecided_max_};
    std::uint64_t low = 0;
    std::uint64_t high = (scan_.tail - begin) / kProbeEvery;
    std::optional<LogBlock> found;
    while (high - low > 1) {
      const std::uint64_t middle = (low + high) / 2;
      const auto head = head_from(begin + middle * kProbeEvery);
      if (!head) return head.error();
      const bool before = *head && Instance{(*head)->accepted_below.get()} <= needed;
      (before ? low : high) = middle;
      if (before) found = *head;
    }
    if (low < 2) return {};
    const auto earlier = head_from(found->header.position + 1 - 2 * kProbeEvery);
    if (!earlier) return earlier.error();
    if (!*earlier || (*earlier)->header.epoch > found->header.epoch ||
        (*earlier)->accepted_below > found->accepted_below) {
      return {};
    }
    scan_.read_from = (*earlier)->header.position;
    scan_.known_from_block = found->header.position;
    scan_.known_from = std::max(first_, Instance{found->accepted_below.get()});
    return {};
  }

  /// What damage has made doubtful is missing, or unknown.
  void judge() {
    consensus::RecoveredAcceptor& out = scan_.recovered;
    out.promised = consensus::Ballot{scan_.superblock.promised.get()};
    out.chosen_below = chosen_;
    out.mark = scan_.mark;
    for (const DamagedBlocks& lost : scan_.damage) {
      for (Instance i = std::max(chosen_, lost.chosen_before);
           i < lost.accepted_below && scan_.index.fits(i); ++i) {
        if (scan_.index.at(i).blocks != 0) continue;
        if (out.unknown.empty()) out.unknown = {i, i};
        out.unknown.from = std::min(out.unknown.from, i);
        out.unknown.below = std::max(out.unknown.below, i + 1);
      }
    }
    for (Instance i = scan_.known_from; i < chosen_ && scan_.index.fits(i); ++i) {
      if (scan_.index.at(i).blocks == 0) out.missing.push_back(i);
    }
  }

  /// And the last of the chosen ones: a coordinator that has not heard that they are may need the
  /// acceptor's vote for them. Their bytes stay here, until somebody asks for them: they may be
  /// much.
  Status load_accepted() {
    consensus::RecoveredAcceptor& out = scan_.recovered;
    Instance first = out.missing.empty() ? first_ : out.missing.back() + 1;
    // So far back the acceptor goes to before what was lost, and then speaks for all that follows.
    const std::uint64_t back = out.missing.empty() ? undecided_max_ : consensus::kUndecidedMax;
    if (raw(chosen_) > back) first = std::max(first, Instance{raw(chosen_) - back});
    const Instance below = std::min(scan_.accepted_below, chosen_ + consensus::kUndecidedMax);
    for (Instance i = first; i < below; ++i) {
      const RecordPlace place = scan_.index.at(i);
      if (place.blocks == 0) continue;
      const LogRecord& record = scan_.last[raw(i) % scan_.last.size()];
      if (record.instance != raw(i)) {
        return beyond_repair(disk_, "the log holds votes for instances that are too far apart");
      }
      consensus::RecoveredAcceptor::Accept accept{
          i, consensus::Ballot{record.ballot.get()}, from_wire(record.value), {}};
      // Where the acceptor goes on from before what was lost, it may have to propose what follows.
      if (i >= chosen_ || !out.missing.empty() || accept.value.membership()) {
        if (Status read = load_value(place, accept.bytes); !read) return read;
        if (accept.bytes.size() != accept.value.bytes) continue;
      }
      out.accepted.push_back(std::move(accept));
    }
    return {};
  }

  /// Of a record that was whole a moment ago; leaves `bytes` empty if it is not any more.
  Status load_value(const RecordPlace& place, std::vector<std::byte>& bytes) {
    const std::size_t size = std::size_t{place.blocks} * kBlockBytes;
    const Aligned memory = aligned(size);
    const std::span<std::byte> blocks{memory.get(), size};
    if (Status read = ring_.read(place.block, blocks); !read) return read;
    LogRecord record;
    if (!read_record(blocks, place.offset, record, {})) return {};
    bytes.resize(record.value.bytes);
    if (!read_record(blocks, place.offset, record, bytes)) bytes.clear();
    return {};
  }

  Disk& disk_;
  LogRing ring_;
  const LogIdentity& identity_;
  LogScan& scan_;
  Instance first_ = consensus::kFirstInstance;  // that the log keeps
  Instance chosen_{};                           // the highest chosen_below known
  std::uint64_t undecided_max_ = 0;
};

Error too_short(const Disk& disk) {
  return Error{disk.name() +
               ": the file is too short to be an acceptor's log; give the path of a file that an "
               "acceptor wrote"};
}

}  // namespace

Result<LogIdentity> read_identity(Disk& disk) {
  if (disk.bytes() <= kLogBlocksAt * kBlockBytes) return too_short(disk);
  std::vector<std::byte> block(kBlockBytes);
  std::string states;
  for (std::uint64_t copy = 0; copy < 2; ++copy) {
    if (Status read = disk.read(kSuperblockAt[copy] * kBlockBytes, block); !read) {
      return read.error();
    }
    if (const auto identity = owner(block, copy)) return *identity;
    const BlockState state = check_block(block, BlockKind::kSuperblock, {}, copy);
    if (const auto other = other_format(disk, block, state)) return *other;
    states += std::string(states.empty() ? "" : ", ") + to_string(state);
  }
  return Error{disk.name() +
               ": the file is not an acceptor's log: neither superblock can be read (" + states +
               "); give the path of a file that an acceptor wrote"};
}

Result<std::unique_ptr<LogScan>> scan_log(Disk& disk, const LogIdentity& identity,
                                          ScanExtent extent) {
  const std::uint64_t blocks = disk.bytes() / kBlockBytes;
  if (blocks <= kLogBlocksAt) return too_short(disk);
  auto scan = std::make_unique<LogScan>(blocks - kLogBlocksAt);
  if (Status done = Scanner(disk, identity, *scan).run(extent); !done) return done.error();
  return scan;
}

}  // namespace annulus::recovery
