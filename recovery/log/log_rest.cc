#include "recovery/log/log_rest.h"

#include <algorithm>

namespace annulus::recovery {

void LogRest::start(LogRing& ring, std::uint32_t token, std::uint32_t depth) {
  CHECK(depth <= kReadsMax);
  for (; tail_ - head_ < depth && next_ < end_ && !over_; ++tail_) {
    const auto index = static_cast<std::uint32_t>(tail_ % kReadsMax);
    const auto blocks =
        static_cast<std::uint32_t>(std::min<std::uint64_t>(kReadBlocks, end_ - next_));
    reads_[index] = {next_, blocks, false};
    ring.start({.write = false,
                .token = token + index,
                .data = memory_ + std::size_t{index} * kReadBlocks * kBlockBytes,
                .bytes = blocks * kBlockBytes},
               next_);
    next_ += blocks;
  }
}

std::int64_t LogRest::done(std::uint32_t index) {
  reads_[index].done = true;
  return std::int64_t{reads_[index].blocks} * kBlockBytes;
}

bool LogRest::go_on() {
  for (; head_ != tail_ && reads_[head_ % kReadsMax].done; ++head_) {
    const Read& read = reads_[head_ % kReadsMax];
    const std::byte* blocks = memory_ + head_ % kReadsMax * kReadBlocks * kBlockBytes;
    for (std::uint32_t i = 0; i < read.blocks && !over_; ++i) {
      walk_.take(walked_++, {blocks + std::size_t{i} * kBlockBytes, kBlockBytes});
      over_ = walked_ == end_ || (walked_ > until_ && !walk_.open());
    }
  }
  if (!over_ || head_ != tail_) return true;
  walk_.end(walked_);
  return false;
}

}  // namespace annulus::recovery
