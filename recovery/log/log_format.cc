#include "recovery/log/log_format.h"

#include <algorithm>
#include <cstring>

#include "dataplane/hash.h"
#include "recovery/log/log_extent.h"

namespace annulus::recovery {
namespace {

bool begins_extent(const LogBlock& block) {
  return block.header.version == kExtentFormat &&
         block.header.kind == static_cast<std::uint8_t>(BlockKind::kLog);
}

std::uint64_t block_checksum(std::span<const std::byte> block) {
  const auto& head = *reinterpret_cast<const LogBlock*>(block.data());
  if (begins_extent(head)) {
    block = block.first(std::clamp<std::size_t>(head.used, sizeof head, kBlockBytes));
  }
  return dataplane::hash_bytes(block.subspan(sizeof(BlockHeader::checksum)));
}

bool read_extent_record(std::span<const std::byte> extent, std::uint32_t offset, LogRecord& record,
                        std::span<std::byte> into) {
  const std::size_t index = (offset - sizeof(LogBlock)) / sizeof(LogExtentRecord);
  const std::span<const LogExtentRecord> records = extent_records(extent);
  if (index >= records.size()) return false;
  record = records[index].record;
  return record.kind == kAcceptRecord && (into.empty() || into.size() >= record.value.bytes) &&
         read_extent_value(extent, records[index], into);
}

}  // namespace

const char* to_string(BlockState state) {
  constexpr const char* kNames[] = {"valid", "blank", "corrupt", "foreign", "misdirected", "stale"};
  static_assert(std::size(kNames) == static_cast<std::size_t>(BlockState::kCount));
  return kNames[static_cast<std::size_t>(state)];
}

BlockState check_block(std::span<const std::byte> block, BlockKind kind,
                       const LogIdentity& identity, std::uint64_t position) {
  CHECK(block.size() == kBlockBytes);
  const auto& header = *reinterpret_cast<const BlockHeader*>(block.data());
  if (header.magic != kLogMagic) {
    static constexpr std::array<std::byte, kBlockBytes> kBlank{};
    const bool zeros = std::memcmp(block.data(), kBlank.data(), kBlockBytes) == 0;
    return zeros ? BlockState::kBlank : BlockState::kCorrupt;
  }
  if (header.checksum != block_checksum(block)) return BlockState::kCorrupt;
  if (header.version == 0 || header.version > kLogVersion ||
      header.kind != static_cast<std::uint8_t>(kind) || header.cluster != identity.cluster ||
      header.node != raw(identity.node)) {
    return BlockState::kForeign;
  }
  if (header.position != position) return BlockState::kMisdirected;
  return BlockState::kValid;
}

void seal_block(std::span<std::byte> block, BlockKind kind, const LogIdentity& identity,
                std::uint64_t position, std::uint64_t epoch, std::uint8_t format) {
  auto& header = *reinterpret_cast<BlockHeader*>(block.data());
  header = {};
  header.magic = kLogMagic;
  header.version = format;
  header.kind = static_cast<std::uint8_t>(kind);
  header.cluster = identity.cluster;
  header.node = raw(identity.node);
  header.position = position;
  header.epoch = epoch;
  header.checksum = block_checksum(block);
}

std::vector<std::byte> empty_superblock(Instance first, std::span<const std::byte> configuration) {
  std::vector<std::byte> block(kBlockBytes);
  auto& superblock = *reinterpret_cast<Superblock*>(block.data());
  superblock.chosen_below = superblock.accepted_below = raw(first);
  superblock.configuration_bytes = static_cast<std::uint32_t>(configuration.size());
  reinterpret_cast<LogBegin*>(&superblock + 1)->instance = raw(first);
  std::ranges::copy(configuration, block.begin() + sizeof superblock + sizeof(LogBegin));
  return block;
}

void store_mark(const consensus::OrderMark& mark, std::span<std::byte> superblock) {
  const StoredMark stored{raw(mark.below), raw(mark.hash)};
  std::memcpy(&superblock[kMarkAt], &stored, sizeof stored);
}

consensus::OrderMark stored_mark(std::span<const std::byte> superblock) {
  const auto& stored = *reinterpret_cast<const StoredMark*>(&superblock[kMarkAt]);
  if (stored.hash == 0) return {};
  return {Instance{stored.below.get()}, consensus::OrderHash{stored.hash.get()}};
}

consensus::OrderMark better_mark(const consensus::OrderMark& a, const consensus::OrderMark& b) {
  if (a.below != b.below) return a.below > b.below ? a : b;
  return a.hash != consensus::kNoOrderHash && a.hash < b.hash ? a : b;
}

LogRecord accept_record(const consensus::Keep& keep) {
  return {kAcceptRecord, raw(keep.instance), raw(keep.ballot), raw(keep.chosen_below),
          to_wire(keep.value)};
}

LogRecord mark_record(const consensus::OrderMark& mark) {
  return {kMarkRecord, raw(mark.below), raw(mark.hash), 0ULL, {}};
}

GroupWriter::GroupWriter(std::span<std::byte> memory, const GroupStart& start)
    : memory_(memory), position_(start.position), accepted_below_(start.accepted_below) {
  if (start.mark.hash == consensus::kNoOrderHash || memory.size() < kBlockBytes) return;
  open_block();
  block(0).begins = static_cast<std::uint16_t>(offset_);
  const LogRecord record = mark_record(start.mark);
  std::memcpy(&memory[offset_], &record, sizeof record);
  offset_ += sizeof record;
}

void GroupWriter::open_block() {
  LogBlock& opened = block(blocks_++);
  opened = {};
  offset_ = sizeof(LogBlock);
}

bool GroupWriter::add(const consensus::Keep& keep, RecordPlace& place) {
  const std::uint32_t bytes = keep.value.bytes;
  const bool fresh = kBlockBytes - offset_ < sizeof(LogRecord);
  const std::uint32_t first = fresh ? blocks_ : blocks_ - 1;
  const std::uint32_t offset = fresh ? sizeof(LogBlock) : offset_;
  const std::uint32_t here = kBlockBytes - offset - static_cast<std::uint32_t>(sizeof(LogRecord));
  const std::uint32_t more = bytes <= here ? 0 : (bytes - here - 1) / kBlockPayload + 1;
  if (std::size_t{first + 1 + more} * kBlockBytes > memory_.size()) return false;
  if (1 + more > RecordPlace::kBlocksMax) return false;

  if (fresh) open_block();
  LogBlock& begun = block(first);
  if (begun.begins == 0) begun.begins = static_cast<std::uint16_t>(offset);
  const LogRecord record = accept_record(keep);
  std::memcpy(reinterpret_cast<std::byte*>(&begun) + offset, &record, sizeof record);
  offset_ = offset + static_cast<std::uint32_t>(sizeof record);
  block(first).used = static_cast<std::uint16_t>(offset_);
  const std::byte* from = bytes == 0 ? nullptr : keep.bytes.data();
  for (std::uint32_t left = bytes; left != 0;) {
    if (offset_ == kBlockBytes) open_block();
    const std::uint32_t part = std::min(left, kBlockBytes - offset_);
    std::memcpy(reinterpret_cast<std::byte*>(&block(blocks_ - 1)) + offset_, from, part);
    from += part;
    left -= part;
    offset_ += part;
    block(blocks_ - 1).used = static_cast<std::uint16_t>(offset_);
  }
  if (records_++ == 0) chosen_first_ = keep.chosen_below;
  accepted_below_ = std::max(accepted_below_, keep.instance + 1);
  place = {position_ + first, offset, 1 + more};
  return true;
}

std::uint32_t GroupWriter::finish(const LogIdentity& identity, std::uint64_t epoch,
                                  std::uint64_t durable_below) {
  for (std::uint32_t i = 0; i < blocks_; ++i) {
    LogBlock& each = block(i);
    each.group = position_;
    each.durable_below = durable_below;
    each.chosen_first = raw(chosen_first_);
    each.accepted_below = raw(accepted_below_);
    auto* bytes = reinterpret_cast<std::byte*>(&each);
    std::memset(bytes + each.used, 0, kBlockBytes - each.used);
    seal_block({bytes, kBlockBytes}, BlockKind::kLog, identity, position_ + i, epoch);
  }
  return blocks_;
}

bool read_record(std::span<const std::byte> blocks, std::uint32_t offset, LogRecord& record,
                 std::span<std::byte> into) {
  if (blocks.size() < kBlockBytes || offset < sizeof(LogBlock)) return false;
  if (offset + sizeof(LogRecord) > kBlockBytes) return false;
  const auto& head = *reinterpret_cast<const LogBlock*>(blocks.data());
  if (offset + sizeof(LogRecord) > head.used || head.used > kBlockBytes) return false;
  if (begins_extent(head)) return read_extent_record(blocks, offset, record, into);
  std::memcpy(&record, blocks.data() + offset, sizeof record);
  if (record.kind != kAcceptRecord) return false;
  std::uint32_t left = record.value.bytes;
  std::byte* to = into.data();
  if (!into.empty() && into.size() < left) return false;
  offset += static_cast<std::uint32_t>(sizeof record);
  for (std::size_t at = 0; left != 0; at += kBlockBytes, offset = sizeof(LogBlock)) {
    if (at + kBlockBytes > blocks.size()) return false;
    const auto& block = *reinterpret_cast<const LogBlock*>(blocks.data() + at);
    if (block.group != head.group || block.used > kBlockBytes || block.used < offset) return false;
    const std::uint32_t part = std::min<std::uint32_t>(left, block.used - offset);
    if (part < left && block.used != kBlockBytes) return false;
    if (to != nullptr) {
      std::memcpy(to, blocks.data() + at + offset, part);
      to += part;
    }
    left -= part;
  }
  return true;
}

}  // namespace annulus::recovery
