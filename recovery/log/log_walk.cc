#include "recovery/log/log_walk.h"

#include <algorithm>
#include <cstring>

namespace annulus::recovery {

BlockState LogWalk::judge(std::uint64_t position, std::span<const std::byte> block) const {
  const BlockState state = check_block(block, BlockKind::kLog, identity_, position);
  if (state != BlockState::kValid) return state;
  const auto& head = *reinterpret_cast<const LogBlock*>(block.data());
  const bool of_now = head.header.epoch == superblock_.header.epoch;
  if (position >= superblock_.epoch_start ? !of_now : head.header.epoch < epoch_) {
    return BlockState::kStale;
  }
  if (head.used < sizeof(LogBlock) || head.used > kBlockBytes || head.group > position ||
      head.begins > head.used) {
    return BlockState::kCorrupt;  // no block of ours, whatever its checksum
  }
  if (head.header.version != kExtentFormat) return state;
  const bool is_plausible = head.group == position && head.extent_blocks != 0 &&
                            head.extent_blocks <= RecordPlace::kBlocksMax;
  return is_plausible ? state : BlockState::kCorrupt;
}

void LogWalk::take(std::uint64_t position, std::span<const std::byte> block) {
  if (extent_.is_open()) {
    const bool belongs = extent_.add(block);
    if (!extent_.is_open()) end_extent();
    if (belongs) return;
  }
  const BlockState state = judge(position, block);
  if (state != BlockState::kValid) {
    ++found_.blocks[static_cast<std::size_t>(state)];
    return note_damage(position, state);
  }
  const auto& head = *reinterpret_cast<const LogBlock*>(block.data());
  const Instance accepted_below{head.accepted_below.get()};
  end_damage(position, accepted_below);
  epoch_ = head.header.epoch;
  chosen_before_ = std::max(chosen_before_, Instance{head.chosen_first.get()});
  found_.accepted_below = std::max(found_.accepted_below, accepted_below);
  if (head.header.version == kExtentFormat) {
    if (std::exchange(open_left_, 0) != 0) ++found_.cut_records;
    extent_.begin(block);
    if (!extent_.is_open()) end_extent();
    return;
  }
  ++found_.blocks[static_cast<std::size_t>(state)];
  reach_.note(position, 1, accepted_below);
  records(position, block, head);
}

void LogWalk::note_damage(std::uint64_t position, BlockState state) {
  open_left_ = 0;
  if (!damaged_) found_.damage.push_back({position, position, state, chosen_before_, {}});
  damaged_ = true;
}

void LogWalk::end_extent() {
  const std::uint64_t position = extent_.header().group;
  const BlockState state = extent_.is_intact() ? BlockState::kValid : BlockState::kCorrupt;
  found_.blocks[static_cast<std::size_t>(state)] += extent_.blocks();
  if (state != BlockState::kValid) return note_damage(position, state);
  reach_.note(position, extent_.blocks(), Instance{extent_.header().accepted_below.get()});
  open_place_ = {position, sizeof(LogBlock), extent_.blocks()};
  for (const LogExtentRecord& each : extent_.records()) {
    open_ = each.record;
    if (open_.kind == kMarkRecord) note_mark(open_);
    if (is_indexable(open_)) note_record();
    open_place_.offset += sizeof each;
  }
}

bool LogWalk::is_indexable(const LogRecord& record) const {
  const Instance instance{record.instance.get()};
  return record.kind == kAcceptRecord && record.value.bytes <= (1U << 30U) &&
         record.instance != 0 && (instance < first_ || index_.fits(instance));
}

void LogWalk::note_mark(const LogRecord& record) {
  const consensus::OrderHash hash{record.ballot.get()};
  found_.mark = better_mark(found_.mark, {Instance{record.instance.get()}, hash});
}

void LogWalk::end(std::uint64_t position) {
  if (extent_.is_open()) {
    end_extent();
    extent_ = {};
  }
  end_damage(position, found_.accepted_below);
  if (open_left_ != 0) ++found_.cut_records;
  open_left_ = 0;
}

/// Takes back the places that damage has made doubtful: what it may have held, unless that comes
/// again behind it.
void LogWalk::end_damage(std::uint64_t position, Instance accepted_below) {
  if (!damaged_) return;
  damaged_ = false;
  DamagedBlocks& lost = found_.damage.back();
  lost.below = position;
  lost.accepted_below = accepted_below;
  for (std::uint64_t p = lost.from; p < position; ++p) reach_.note(p, 1, accepted_below);
  for (Instance i = std::max(first_, lost.chosen_before); i < accepted_below && index_.fits(i);
       ++i) {
    if (index_.last_block(i) <= lost.from) index_.lose(i, lost.from);
  }
}

/// The records that begin in the block, and what the block has of one that began before.
void LogWalk::records(std::uint64_t position, std::span<const std::byte> block,
                      const LogBlock& head) {
  if (open_left_ != 0) {
    if (head.group == open_group_) {
      take_part(head, sizeof(LogBlock));
    } else {
      open_left_ = 0;  // cut when an earlier start found the rest missing
      ++found_.cut_records;
    }
  }
  std::uint32_t offset = head.begins;
  while (offset != 0 && offset + sizeof(LogRecord) <= head.used) {
    std::memcpy(&open_, block.data() + offset, sizeof open_);
    if (open_.kind == kMarkRecord) {
      note_mark(open_);
      offset += sizeof(LogRecord);
      continue;
    }
    if (!is_indexable(open_)) break;
    open_group_ = head.group;
    open_place_ = {position, offset, 0};
    open_left_ = open_.value.bytes;
    offset = take_part(head, offset + static_cast<std::uint32_t>(sizeof(LogRecord)));
    if (open_left_ != 0) break;
  }
}

/// The open record's bytes from `offset` of this block on; returns where they end.
std::uint32_t LogWalk::take_part(const LogBlock& head, std::uint32_t offset) {
  const std::uint32_t part = std::min<std::uint32_t>(open_left_, head.used - offset);
  open_left_ -= part;
  ++open_place_.blocks;
  if (open_left_ == 0) {
    note_record();
  } else if (head.used != kBlockBytes) {
    open_left_ = 0;  // does not go on
  }
  return offset + part;
}

void LogWalk::note_record() {
  const Instance instance{open_.instance.get()};
  if (instance >= first_ && index_.last_block(instance) <= open_place_.block) {
    index_.set(instance, open_place_);
  }
  // Of a whole record: what it takes for chosen was written before it, and is there as well.
  chosen_ = std::max(chosen_, Instance{open_.chosen_below.get()});
  if (!found_.last.empty()) {
    LogRecord& last = found_.last[open_.instance % found_.last.size()];
    if (open_.instance >= last.instance) last = open_;
  }
  found_.value_bytes += open_.value.bytes;
  ++found_.records;
}

}  // namespace annulus::recovery
