#include "recovery/log/log_extent.h"

#include <algorithm>
#include <cstring>

#include "dataplane/hash.h"

namespace annulus::recovery {
namespace {

/// A frame's header and message fit into this. More in front of a value would waste the disk.
constexpr std::uint32_t kBytesBeforeValueMax = 256;
/// How much of a block resembles_header() reads.
constexpr std::uint32_t kResemblanceBytes = offsetof(BlockHeader, kind) + 1;

bool resembles_header(const std::byte* block) {
  const auto& header = *reinterpret_cast<const BlockHeader*>(block);
  return header.magic == kLogMagic && header.kind == static_cast<std::uint8_t>(BlockKind::kLog);
}

std::uint32_t whole_blocks(std::uint32_t bytes) { return (bytes + kBlockBytes - 1) / kBlockBytes; }

/// The whole pages of its buffer that hold the beginning of a value, and nothing behind its end.
std::span<const std::byte> pages_of(const dataplane::Slice& value, std::uint32_t bytes) {
  if (bytes == 0) return {};
  const auto before =
      static_cast<std::uint32_t>(reinterpret_cast<std::uintptr_t>(value.data()) % kBlockBytes);
  if (before > std::min(value.offset(), kBytesBeforeValueMax)) return {};
  return {value.data() - before, std::size_t{(before + bytes) / kBlockBytes} * kBlockBytes};
}

}  // namespace

std::span<const LogExtentRecord> extent_records(std::span<const std::byte> block) {
  const auto& header = *reinterpret_cast<const LogBlock*>(block.data());
  return {reinterpret_cast<const LogExtentRecord*>(&header + 1),
          (header.used - sizeof header) / sizeof(LogExtentRecord)};
}

bool read_extent_value(std::span<const std::byte> extent, const LogExtentRecord& record,
                       std::span<std::byte> into) {
  const std::uint64_t bytes = record.record.value.bytes;
  const std::uint64_t gathered = record.gathered_bytes;
  if (gathered > bytes || record.gathered_at + gathered > extent.size() ||
      record.copied_at + (bytes - gathered) > extent.size()) {
    return false;
  }
  if (bytes == 0 || into.empty()) return true;
  std::memcpy(into.data(), extent.data() + record.gathered_at, gathered);
  std::memcpy(into.data() + gathered, extent.data() + record.copied_at, bytes - gathered);
  return dataplane::hash_bytes(into.first(bytes)) == record.record.value.content_hash;
}

void LogExtentParts::gather(std::span<const std::byte> pages, const dataplane::Slice& buffer) {
  buffers_[gathered_++] = buffer;
  // The disk only reads through the pointer.
  parts_[count_++] = {const_cast<std::byte*>(pages.data()), pages.size()};
}

void LogExtentParts::release() {
  for (; gathered_ != 0; --gathered_) buffers_[gathered_ - 1].reset();
  count_ = 0;
}

LogExtentWriter::LogExtentWriter(const Options& options, const GroupStart& start,
                                 LogExtentParts& parts)
    : memory_(options.memory),
      bytes_max_(options.blocks * kBlockBytes),
      gathers_(options.gathers),
      start_(start),
      parts_(parts) {
  if (memory_.size() < kBlockBytes) return;
  if (start.mark.hash != consensus::kNoOrderHash) records()[records_++] = {mark_record(start.mark)};
  records_max_ = static_cast<std::uint32_t>(
      std::min<std::uint64_t>(records_ + options.accepts, kExtentRecordsMax));
  copied_end_ = sizeof(LogBlock) + records_max_ * sizeof(LogExtentRecord);
}

bool LogExtentWriter::add(const consensus::Keep& keep) {
  if (records_ == records_max_) return false;
  const std::uint32_t bytes = keep.value.bytes;
  const auto pages = pages_of(keep.bytes, gathers_ ? bytes : 0);
  const auto before =
      static_cast<std::uint32_t>(pages.empty() ? 0 : keep.bytes.data() - pages.data());
  const auto gathered = static_cast<std::uint32_t>(pages.size()) - before;
  const std::uint32_t copied_at = copied_end_;
  const std::size_t own_bytes =
      std::size_t{whole_blocks(copied_at + bytes - gathered)} * kBlockBytes;
  if (own_bytes > memory_.size() || own_bytes + gathered_bytes_ + pages.size() > bytes_max_)
    return false;
  for (std::size_t at = 0; at < pages.size(); at += kBlockBytes) {
    if (resembles_header(&pages[at])) return false;
  }
  if (!copy(keep.bytes.bytes().subspan(gathered, bytes - gathered))) return false;

  // finish() adds the length of the writer's own part to `gathered_at`.
  records()[records_++] = {accept_record(keep), gathered_bytes_ + before, gathered, copied_at};
  if (accepts_ == 0) copied_part_ = &parts_.add_copied_part();
  if (!pages.empty()) {
    parts_.gather(pages, keep.bytes);
    gathered_bytes_ += static_cast<std::uint32_t>(pages.size());
  }
  if (accepts_++ == 0) chosen_first_ = keep.chosen_below;
  start_.accepted_below = std::max(start_.accepted_below, keep.instance + 1);
  return true;
}

/// Appends to the copied bytes, unless a block would then resemble a header.
bool LogExtentWriter::copy(std::span<const std::byte> bytes) {
  std::copy(bytes.begin(), bytes.end(), memory_.data() + copied_end_);
  const auto end = copied_end_ + static_cast<std::uint32_t>(bytes.size());
  // The first bytes of a block may belong to two values.
  std::uint32_t at = whole_blocks(copied_end_ - kResemblanceBytes) * kBlockBytes;
  for (; at + kResemblanceBytes <= end; at += kBlockBytes) {
    if (resembles_header(&memory_[at])) return false;
  }
  copied_end_ = end;
  return true;
}

std::uint32_t LogExtentWriter::copied_bytes() const {
  return whole_blocks(copied_end_) * kBlockBytes;
}

std::uint32_t LogExtentWriter::finish(const LogIdentity& identity, std::uint64_t epoch,
                                      std::uint64_t durable_below) {
  const std::uint32_t own_bytes = copied_bytes();
  std::memset(memory_.data() + copied_end_, 0, own_bytes - copied_end_);
  std::fill(records() + records_, records() + records_max_, LogExtentRecord{});
  for (LogExtentRecord& each : std::span(records(), records_)) {
    each.gathered_at = each.gathered_at + own_bytes;
  }
  const std::uint32_t blocks = (own_bytes + gathered_bytes_) / kBlockBytes;
  *reinterpret_cast<LogBlock*>(memory_.data()) = {
      .group = start_.position,
      .durable_below = durable_below,
      .chosen_first = raw(chosen_first_),
      .accepted_below = raw(start_.accepted_below),
      .begins = std::uint16_t{sizeof(LogBlock)},
      .used = static_cast<std::uint16_t>(sizeof(LogBlock) + records_ * sizeof(LogExtentRecord)),
      .extent_blocks = blocks};
  seal_block(memory_.first(kBlockBytes), BlockKind::kLog, identity, start_.position, epoch,
             kExtentFormat);
  *copied_part_ = {memory_.data(), own_bytes};
  return blocks;
}

void LogExtentAssembler::begin(std::span<const std::byte> block) {
  bytes_.assign(block.begin(), block.end());
  blocks_left_ = header().extent_blocks - 1;
}

bool LogExtentAssembler::add(std::span<const std::byte> block) {
  if (resembles_header(block.data())) {
    blocks_left_ = 0;
    return false;
  }
  bytes_.insert(bytes_.end(), block.begin(), block.end());
  --blocks_left_;
  return true;
}

bool LogExtentAssembler::is_intact() {
  if (blocks() != header().extent_blocks) return false;
  // A value's two pieces each lie within the extent.
  value_.resize(std::max(value_.size(), 2 * bytes_.size()));
  return std::ranges::all_of(records(), [&](const LogExtentRecord& each) {
    return read_extent_value(bytes_, each, value_);
  });
}

}  // namespace annulus::recovery
