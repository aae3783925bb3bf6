#include "recovery/store/extent_writer.h"

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <system_error>
#include <utility>

#include "recovery/store/store_options.h"
#include "statemachine/storage/block_recycler.h"

namespace annulus::recovery {
namespace {

/// Three replicas of one process may have so many writes under way.
constexpr std::uint32_t kRecycledPacksMax = 64;

std::string describe_write_failure(const Io& io) {
  const std::string place = "a write at byte " + std::to_string(io.offset);
  if (io.error == 0) return place + " was cut short; the disk is probably full, so free some space";
  const bool is_full = io.error == ENOSPC || io.error == EDQUOT || io.error == EFBIG;
  return place + " has failed: " + std::generic_category().message(io.error) +
         (is_full ? "; free some space" : "; see the kernel's log for the disk's state");
}

}  // namespace

std::span<std::byte> Pack::room() {
  if (io_ == nullptr) {
    static auto& blocks =
        statemachine::BlockRecycler::create(StoreOptions{}.pack_bytes, kRecycledPacksMax);
    io_ = std::make_shared<Io>(blocks.take(capacity_), capacity_);
  }
  return io_->data().subspan(std::min<std::size_t>(used_ + sizeof(Extent::hash), capacity_));
}

void Pack::adopt(const Extent& extent, std::shared_ptr<std::byte> memory, std::size_t bytes) {
  CHECK(empty());
  capacity_ = static_cast<std::uint32_t>(sizeof extent.hash + bytes);
  io_ = std::make_shared<Io>(std::move(memory), capacity_);
  add(extent, bytes);
}

void Pack::add(Extent extent, std::size_t bytes) {
  const std::span<std::byte> content = room().first(bytes);
  extent.offset = used_;
  extent.bytes = static_cast<std::uint32_t>(bytes);
  extent.hash = hash_of(extent, content);
  std::memcpy(&io_->data()[used_], &extent.hash, sizeof extent.hash);
  used_ = (extent.end() + 7) / 8 * 8;
  std::memset(content.data() + bytes, 0, used_ - extent.end());
  extents_.push_back(extent);
}

std::span<const std::byte> Pack::add(const Extent& extent, std::span<const std::byte> bytes,
                                     std::size_t item_bytes) {
  const std::size_t count = std::min(bytes.size(), room().size() / item_bytes * item_bytes);
  if (count == 0) return bytes;
  std::memcpy(room().data(), bytes.data(), count);
  add(extent, count);
  return bytes.subspan(count);
}

/// The write is a user of its blocks too, so that no other one begins there before it has ended.
void ExtentWriter::write(Pack& pack, std::vector<Extent>& written) {
  if (pack.empty()) return;
  const std::shared_ptr<Io> io = std::move(pack.io_);
  const std::vector<Extent> extents = std::exchange(pack.extents_, {});
  io->bytes = std::exchange(pack.used_, 0);
  std::memset(io->memory.get() + io->bytes, 0, io->block_bytes() - io->bytes);
  const auto users = static_cast<std::uint32_t>(extents.size() + 1);
  const std::optional<std::uint64_t> offset = space_.allocate(io->block_bytes(), users);
  if (!offset) {
    failure_ = "it has no room left";
    return;
  }
  io->offset = *offset;
  for (Extent extent : extents) {
    extent.offset = extent.offset + *offset;
    written.push_back(extent);
  }
  write(io);
}

void ExtentWriter::write(std::shared_ptr<Io> io) {
  io->is_write = io->is_background = true;
  bytes_written_ += io->block_bytes();
  ++begun_;
  writes_.push_back(io);
  disk_.start(std::move(io));
}

std::optional<std::string> ExtentWriter::poll() {
  for (; !writes_.empty() && writes_.front()->state != Io::State::kPending; writes_.pop_front()) {
    const Io& io = *writes_.front();
    if (io.state != Io::State::kDone && !failure_) failure_ = describe_write_failure(io);
    if (io.offset >= kSegmentsAt * kBlockBytes) space_.release(io.offset);
  }
  return std::exchange(failure_, std::nullopt);
}

}  // namespace annulus::recovery
