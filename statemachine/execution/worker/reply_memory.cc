#include "statemachine/execution/worker/reply_memory.h"

#include <algorithm>

#include "dataplane/pages.h"
#include "statemachine/batch.h"

namespace annulus::statemachine {
namespace {

/// A piece that held more gives its memory back.
constexpr std::uint32_t kBytesKept = 8u << 20;

void give_back(const dataplane::Slice& piece) { dataplane::give_back_whole_pages(piece.bytes()); }

}  // namespace

std::uint32_t ReplyMemory::bytes_of(std::uint32_t replies, std::uint32_t reply_bytes_max,
                                    std::uint32_t long_bytes_max) {
  const std::uint64_t bytes =
      std::uint64_t{replies} * (sizeof(ReplyEntry) + padded(reply_bytes_max)) +
      padded(long_bytes_max) - padded(reply_bytes_max);
  CHECK(bytes <= ~std::uint32_t{0});
  return static_cast<std::uint32_t>(bytes);
}

dataplane::Slice ReplyMemory::take() {
  dataplane::Slice piece = pool_.allocate();
  if (!piece || large_.empty()) return piece;
  const auto large = std::ranges::find(large_, piece.data());
  if (large != large_.end()) {
    give_back(piece);
    large_.erase(large);
  }
  return piece;
}

void ReplyMemory::shrink(const dataplane::Slice& piece) {
  if (piece.size() > 2 * kBytesKept) give_back(piece.part(kBytesKept, piece.size() - kBytesKept));
}

bool ReplyMemory::may_stay() {
  if (!next_) next_ = take();
  return static_cast<bool>(next_);
}

void ReplyMemory::renew(dataplane::Slice& piece, std::uint64_t bytes) {
  // Pairs with Slice::reset(): whoever sent from it has read all.
  if (piece.buffer()->references.load(std::memory_order_acquire) != 1) {
    if (bytes > kBytesKept) large_.push_back(piece.data());
    CHECK(next_);
    piece = std::move(next_);
  } else if (bytes > kBytesKept) {
    give_back(piece);
  }
}

}  // namespace annulus::statemachine
