#include "tools/cli/recover/stopped_log.h"

#include <algorithm>

#include "dataplane/hash.h"
#include "recovery/uring_disk.h"

namespace annulus::tools {

Result<StoppedLog> StoppedLog::open(const std::string& path) {
  auto disk = recovery::UringDisk::open(path, 0);
  if (!disk) return disk.error();
  const auto identity = recovery::read_identity(**disk);
  if (!identity) return identity.error();
  auto scan = recovery::scan_log(**disk, *identity);
  if (!scan) return scan.error();
  StoppedLog log;
  log.disk_ = std::move(disk).value();
  log.identity_ = *identity;
  log.scan_ = std::move(scan).value();
  return log;
}

Result<recovery::LogRecord> StoppedLog::read(consensus::Instance instance,
                                             std::span<std::byte> into) {
  using recovery::kBlockBytes;
  constexpr std::uint64_t kWindowBlocks = 256;
  const auto unreadable = [&] {
    return Error{disk_->name() + ": the value of instance " + std::to_string(raw(instance)) +
                 " cannot be read; check the disk for errors, and that 'value_bytes' in "
                 "[limits] has not been lowered"};
  };
  const recovery::RecordPlace place = scan_->index.at(instance);
  if (place.blocks == 0) return unreadable();
  if (place.block < window_from_ || place.block + place.blocks > window_below_) {
    const std::uint64_t blocks =
        std::max<std::uint64_t>(place.blocks, std::min(kWindowBlocks, scan_->tail - place.block));
    window_ = recovery::aligned(blocks * kBlockBytes);
    window_from_ = window_below_ = place.block;
    recovery::LogRing ring(*disk_);
    ring.set_shape(scan_->shape);
    const Status filled = ring.read(place.block, {window_.get(), blocks * kBlockBytes});
    if (!filled) return filled.error();
    window_below_ += blocks;
  }
  const std::span<const std::byte> blocks{
      window_.get() + (place.block - window_from_) * kBlockBytes,
      std::size_t{place.blocks} * kBlockBytes};
  recovery::LogRecord record;
  if (!read_record(blocks, place.offset, record, into) || record.instance != raw(instance)) {
    return unreadable();
  }
  const consensus::Value value = from_wire(record.value);
  if (!value.noop() && dataplane::hash_bytes(into.first(value.bytes)) != value.content_hash) {
    return unreadable();
  }
  return record;
}

}  // namespace annulus::tools
