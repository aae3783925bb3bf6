#include "recovery/store/checkpoint_reader.h"

#include <algorithm>
#include <utility>

#include "statemachine/batch.h"

namespace annulus::recovery {

namespace {
std::uint64_t whole_blocks(const CheckpointSegment& segment) {
  return blocks_of(statemachine::padded(segment.bytes)) * kBlockBytes;
}

std::uint64_t longest(const std::vector<CheckpointSegment>& segments) {
  std::uint64_t bytes = kBlockBytes;
  for (const CheckpointSegment& each : segments) bytes = std::max(bytes, whole_blocks(each));
  return bytes;
}
}  // namespace

CheckpointReader::CheckpointReader(std::unique_ptr<Disk> disk,
                                   std::vector<CheckpointSegment> segments,
                                   consensus::Instance answered)
    : disk_(std::move(disk)),
      segments_(std::move(segments)),
      answered_(answered),
      buffer_bytes_(longest(segments_)),
      memory_(kDepth * buffer_bytes_) {
  for (const CheckpointSegment& each : segments_) {
    list_.push_back(
        {each.service, each.key_class, each.bytes, consensus::Instance{each.position.get()}});
  }
}

CheckpointReader::~CheckpointReader() {
  disk_.reset();  // which may still have transfers to the memory
}

Result<std::unique_ptr<CheckpointReader>> CheckpointReader::make(
    std::unique_ptr<Disk> disk, std::vector<CheckpointSegment> segments,
    consensus::Instance answered) {
  std::unique_ptr<CheckpointReader> reader(
      new CheckpointReader(std::move(disk), std::move(segments), answered));
  const std::span<std::byte> memory{reader->memory_.data(), kDepth * reader->buffer_bytes_};
  if (const Status attached = reader->disk_->attach(memory); !attached) return attached.error();
  return reader;
}

bool CheckpointReader::begin(std::uint32_t index) {
  if (next_ - first_ == kDepth) return false;
  const CheckpointSegment& segment = segments_[index];
  const auto bytes = static_cast<std::uint32_t>(whole_blocks(segment));
  reads_[next_ % kDepth] = {.index = index, .wanted = bytes};
  disk_->start({.write = false,
                .token = static_cast<std::uint32_t>(next_ % kDepth),
                .offset = segment.block * kBlockBytes,
                .data = buffer(next_),
                .bytes = bytes});
  disk_->submit();
  ++next_;
  return true;
}

CheckpointReader::Reading CheckpointReader::front(std::span<const std::byte>& bytes) {
  CHECK(first_ != next_);
  std::array<TransferDone, Disk::kTransfersMax> dones;
  const std::uint32_t count = disk_->done(dones);
  for (const TransferDone& done : std::span(dones).first(count)) {
    reads_[done.token].result = done.result;
    reads_[done.token].done = true;
  }
  const Read& read = reads_[first_ % kDepth];
  if (!read.done) {
    disk_->submit();  // the kernel may have lacked the memory to take it
    return Reading::kUnderWay;
  }
  const CheckpointSegment& segment = segments_[read.index];
  const std::span<std::byte> content{buffer(first_), statemachine::padded(segment.bytes)};
  const Status whole = read.result == read.wanted ? unseal(segment, content) : Error{kUnreadable};
  if (!whole) {
    damage_ = whole.error().message;
    return Reading::kDamaged;
  }
  bytes = content.first(segment.bytes);
  return Reading::kHere;
}

void CheckpointReader::pop() { ++first_; }

}  // namespace annulus::recovery
