#include "consensus/chunks.h"

#include <algorithm>
#include <cstring>

namespace annulus::consensus {
namespace {

constexpr std::uint32_t kChunksPerTurn = 16;
/// What was not sent while nothing was asked for may be made up for, up to this.
constexpr Nanos kAllowanceMax = 2 * kMillisecond;
constexpr std::uint32_t kOnTheirWayMax = 512 * 1'024;

/// Empty beyond the last.
template <typename Byte>
std::span<Byte> chunk_of(std::span<Byte> copy, std::uint32_t index, std::uint64_t chunk_bytes) {
  const std::uint64_t at = std::min<std::uint64_t>(index * chunk_bytes, copy.size());
  return copy.subspan(at, std::min(chunk_bytes, copy.size() - at));
}

}  // namespace

void ChunkSender::release_delivered() {
  std::erase_if(sent_, [](const Sent& each) {
    return each.piece.buffer()->references.load(std::memory_order_relaxed) == 1;
  });
}

bool ChunkSender::on_its_way(const Wanted& wanted) const {
  for (std::uint64_t i = head_; i < tail_; ++i) {
    if (queue_[i % queue_.size()].same_piece(wanted)) return true;
  }
  return std::ranges::any_of(sent_,
                             [&](const Sent& each) { return each.wanted.same_piece(wanted); });
}

bool ChunkSender::on_pull(const Received& in, std::span<const std::byte> copy) {
  release_delivered();
  const auto& m = message<StatePull>(in.frame);
  for (const u32le index : entries<u32le>(m, m.count)) {
    const std::span<const std::byte> bytes = chunk_of(copy, index, chunk_bytes_);
    const Wanted wanted{in.from, m.image, index, bytes};
    if (bytes.empty() || on_its_way(wanted)) continue;
    if (tail_ - head_ == queue_.size()) return false;
    queue_[tail_++ % queue_.size()] = wanted;
  }
  return true;
}

void ChunkSender::forget(std::uint64_t image) {
  for (Wanted& each : queue_) {
    if (each.image == image) each = {};
  }
  while (head_ != tail_ && queue_[head_ % queue_.size()].image == 0) ++head_;
}

std::uint32_t ChunkSender::send(Nanos now, Effects& effects) {
  const auto passed = static_cast<std::uint64_t>(std::min(now - allowed_at_, kAllowanceMax));
  const std::uint64_t most =
      std::max<std::uint64_t>(bytes_per_ms_ * kAllowanceMax / kMillisecond, chunk_bytes_);
  allowance_ = std::min(allowance_ + bytes_per_ms_ * passed / kMillisecond, most);
  allowed_at_ = now;
  if (head_ != tail_) release_delivered();
  std::uint32_t sent = 0;
  for (; sent < kChunksPerTurn && head_ != tail_; ++head_) {
    const Wanted& wanted = queue_[head_ % queue_.size()];
    if (wanted.image == 0) continue;
    const auto bytes = static_cast<std::uint32_t>(wanted.bytes.size());
    if (bytes > allowance_ || effects.room() < 2) break;
    Slice piece = pool_.allocate();
    if (!piece) break;
    piece.truncate(bytes);
    std::memcpy(piece.mutable_data(), wanted.bytes.data(), bytes);
    const StateChunk chunk{wanted.image, wanted.index, bytes};
    sent_.push_back({wanted, piece});
    effects.send_now(wanted.to, MessageType::kStateChunk, chunk).payload = std::move(piece);
    allowance_ -= bytes;
    ++sent;
  }
  return sent;
}

void ChunkPuller::begin(std::uint64_t image, std::span<std::byte> into, std::uint32_t chunk_bytes) {
  image_ = image;
  into_ = into;
  chunk_bytes_ = chunk_bytes;
  count_ = static_cast<std::uint32_t>((into.size() + chunk_bytes - 1) / chunk_bytes);
  base_ = end_ = 0;
}

ChunkPuller::Taken ChunkPuller::on_chunk(const Received& in, Nanos now) {
  const auto& m = message<StateChunk>(in.frame);
  Piece& got = piece(m.index);
  if (m.index < base_ || m.index >= end_ || got.have) return Taken::kUnasked;
  const std::span<std::byte> place = chunk_of(into_, m.index, chunk_bytes_);
  if (m.bytes != place.size()) return Taken::kBad;
  std::memcpy(place.data(), in.frame.payload.data(), place.size());
  got.have = true;
  answered_at_ = now;
  while (base_ < end_ && piece(base_).have) ++base_;
  return Taken::kYes;
}

std::uint32_t ChunkPuller::pull(const Endpoint& peer, Nanos now, Effects& effects, bool heard) {
  std::array<u32le, kAskedMax> list;
  std::uint32_t wanted = 0;
  deadline_ = now + retry_again_after(0);
  for (std::uint32_t i = base_; heard && i < end_; ++i) {
    Piece& missing = piece(i);
    if (missing.have) continue;
    // Pieces come in order, so none is asked for again while they keep coming.
    const Nanos due =
        std::max(missing.asked_at, answered_at_) + retry_again_after(missing.pulls - 1);
    if (due > now) {
      deadline_ = std::min(deadline_, due);
      continue;
    }
    missing.asked_at = now;
    ++missing.pulls;
    list[wanted++] = i;
  }
  const std::uint32_t again = wanted;
  const std::uint32_t window = std::min(kOnTheirWayMax / chunk_bytes_, kAskedMax) / pullers_;
  // Not for every piece that comes, but for a few at once.
  if (window - (end_ - base_) >= window / 4) {
    for (const std::uint32_t last = std::min(count_, base_ + window); end_ < last; ++end_) {
      piece(end_) = {now, 1, false};
      list[wanted++] = end_;
    }
  }
  if (wanted == 0) return 0;
  Outgoing& out =
      effects.send_now(peer, MessageType::kStatePull, sizeof(StatePull) + wanted * sizeof(u32le));
  auto& m = *reinterpret_cast<StatePull*>(out.message());
  m = {image_, wanted, 0u};
  std::copy_n(list.begin(), wanted, reinterpret_cast<u32le*>(&m + 1));
  return again;
}

}  // namespace annulus::consensus
