#include "recovery/log/log_pass.h"

#include <algorithm>

namespace annulus::recovery {
namespace {

/// So many blocks have at least one header, and no write has more.
constexpr std::uint32_t kBlocksPerHead = 64;
static_assert(kExtentBlocksMax <= kBlocksPerHead && 3 * kBlocksPerHead <= LogPass::kReadBlocks);

}  // namespace

LogPass::LogPass(const Log& log, Instance first, std::uint64_t from, bool is_at_beginning,
                 std::uint64_t until, std::span<std::byte> memory)
    : walk_(log.identity, log.superblock, first, log.index, log.reach, found_),
      memory_(memory),
      reads_max_(memory.size() / kReadBytes),
      next_(from),
      walked_(from),
      until_(until),
      end_(log.end) {
  CHECK(reads_max_ != 0 && reads_max_ <= kReadsMax);
  CHECK(is_at_beginning || from + kReadBlocks <= until);
  if (is_at_beginning) border_ = {from, Instance{}};
}

void LogPass::start(LogRing& ring, std::uint32_t token, std::uint32_t depth) {
  CHECK(depth <= reads_max_);
  for (; tail_ - head_ < depth && next_ < end_ && !over_; ++tail_) {
    const auto index = static_cast<std::uint32_t>(tail_ % reads_max_);
    const auto blocks =
        static_cast<std::uint32_t>(std::min<std::uint64_t>(kReadBlocks, end_ - next_));
    reads_[index] = {blocks, false};
    ring.start({.write = false,
                .token = token + index,
                .data = memory_of(index).data(),
                .bytes = blocks * kBlockBytes},
               next_);
    next_ += blocks;
  }
}

std::int64_t LogPass::done(std::uint32_t index) {
  reads_[index].done = true;
  return std::int64_t{reads_[index].blocks} * kBlockBytes;
}

/// `blocks` begin at walked_. Returns null unless a header is among those that follow `from`.
const LogBlock* LogPass::first_head(std::span<const std::byte> blocks, std::uint32_t from) const {
  for (std::uint32_t i = from; i < from + kBlocksPerHead; ++i) {
    const std::span<const std::byte> block = blocks.subspan(std::size_t{i} * kBlockBytes);
    if (walk_.judge(walked_ + i, block.first(kBlockBytes)) != BlockState::kValid) continue;
    return reinterpret_cast<const LogBlock*>(block.data());
  }
  return nullptr;
}

/// A lost write may have left an older header in place, but not two that are a write apart. So the
/// border is the later of two that agree. Returns how many blocks precede the earlier one.
std::uint32_t LogPass::find_border(std::span<const std::byte> blocks) {
  const LogBlock* const earlier = first_head(blocks, 0);
  const LogBlock* const later = first_head(blocks, 2 * kBlocksPerHead);
  if (earlier == nullptr || later == nullptr || earlier->header.epoch > later->header.epoch ||
      earlier->accepted_below > later->accepted_below) {
    abandon();
    return 0;
  }
  border_ = {later->header.position, Instance{later->accepted_below.get()}};
  const auto skipped = static_cast<std::uint32_t>(earlier->header.position - walked_);
  walked_ += skipped;
  return skipped;
}

void LogPass::abandon() {
  over_ = true;
  border_.reset();
}

bool LogPass::advance() {
  for (; head_ != tail_ && reads_[head_ % reads_max_].done; ++head_) {
    const std::span<const std::byte> blocks = memory_of(head_);
    std::uint32_t i = border_ || over_ ? 0 : find_border(blocks);
    for (; i < reads_[head_ % reads_max_].blocks && !over_; ++i) {
      walk_.take(walked_++, blocks.subspan(std::size_t{i} * kBlockBytes, kBlockBytes));
      over_ = walked_ == end_ || (walked_ > until_ && !walk_.open());
    }
  }
  if (!over_ || head_ != tail_) return true;
  if (border_) walk_.end(walked_);
  return false;
}

}  // namespace annulus::recovery
