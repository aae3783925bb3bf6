#include "consensus/proposer/reply_fetch.h"

#include <algorithm>

#include "consensus/learner/offered_replies.h"

namespace annulus::consensus {
namespace {

/// Enough for 25 Gbit/s at a round trip of 80 µs, since more is asked for when half has arrived.
constexpr std::uint32_t kFetchWindowBytes = 512U << 10U;
constexpr std::uint32_t kFetchWindowChunksMax = 64;
static_assert(kFetchWindowChunksMax <= Effects::kPerStepMax);

/// Links repair lost packets, so these are slow retries. Together they take two seconds, because
/// the replica's network stage may share its core with a worker that executes a long command.
constexpr Nanos kChunkPatienceFirst = 20 * kMillisecond;
constexpr Nanos kChunkPatienceMax = 250 * kMillisecond;
constexpr std::uint32_t kChunkTimeoutsMax = 10;
/// A replica that has sent anything within this time is alive, and its link may only be slow.
constexpr Nanos kSilentAfter = kSecond;
constexpr Nanos kRemindReplicaEvery = OfferedReplies::kKeptFor / 8;

std::uint64_t lowest_bits(std::uint32_t count) {
  return count == 64 ? ~std::uint64_t{0} : (std::uint64_t{1} << count) - 1;
}

}  // namespace

ReplyFetch::ReplyFetch(const ReplyOffer& offer, const Endpoint& replica, std::uint64_t epoch,
                       Nanos now)
    : offer_(offer), replica_(replica), epoch_(epoch), due_(now + kRemindReplicaEvery) {
  if (offer.ticket == 0 || offer.bytes == 0 || offer.bytes > kOfferBytesMax ||
      offer.chunk_bytes == 0 || offer.reserved != decltype(offer.reserved){}) {
    state_ = State::kFailed;
    return;
  }
  count_ = (offer.bytes - 1) / offer.chunk_bytes + 1;
  window_ = std::clamp(kFetchWindowBytes / offer.chunk_bytes, 1U, kFetchWindowChunksMax);
}

void ReplyFetch::start() {
  if (state_ != State::kWaiting) return;
  state_ = State::kPulling;
  due_ = kNever;
  // The memory is touched window by window, so that no turn takes long.
  reply_.reserve(offer_.bytes);
}

Nanos ReplyFetch::patience() const {
  return std::min(kChunkPatienceFirst << timeouts_, kChunkPatienceMax);
}

void ReplyFetch::on_chunk(const Endpoint& from, const ReplyChunk& chunk,
                          std::span<const std::byte> payload, Nanos now) {
  if (from != replica_ || has_ended()) return;
  heard_at_ = now;
  if (chunk.ticket != offer_.ticket) return;
  if (payload.empty()) state_ = State::kFailed;
  if (state_ != State::kPulling || chunk.index < missing_ || chunk.index >= asked_below_) return;
  const std::uint32_t offset = chunk.index * offer_.chunk_bytes;
  const std::uint64_t bit = std::uint64_t{1} << (chunk.index - missing_);
  if ((arrived_ & bit) != 0 ||
      payload.size() != std::min(offer_.chunk_bytes.get(), offer_.bytes - offset)) {
    return;
  }
  std::ranges::copy(payload, reply_.begin() + offset);
  for (arrived_ |= bit; (arrived_ & 1U) != 0; arrived_ >>= 1U) ++missing_;
  timeouts_ = 0;
  due_ = now + patience();
  if (missing_ == count_) state_ = State::kComplete;
}

void ReplyFetch::on_silence(const Endpoint& replica) {
  if (replica == replica_ && !has_ended()) state_ = State::kSilent;
}

Nanos ReplyFetch::poll(Nanos now, const dataplane::LinkState& link, Effects& effects) {
  if (has_ended()) return kNever;
  const std::uint32_t asked = asked_below_ - missing_;
  if (state_ == State::kWaiting) {
    if (now < due_) return due_;
    pull(0, false, effects);
    return due_ = now + kRemindReplicaEvery;
  }
  if (asked_below_ < count_ && asked <= window_ / 2) {
    asked_below_ = std::min(missing_ + window_, count_);
    reply_.resize(
        std::min<std::uint64_t>(std::uint64_t{asked_below_} * offer_.chunk_bytes, offer_.bytes));
    pull(lowest_bits(asked_below_ - missing_) & ~lowest_bits(asked), false, effects);
    return due_ = now + patience();
  }
  if (now < due_) return due_;
  // A link that is still delivering is only slow, and a whole window more would make that worse.
  const bool is_slow = link.received_at + patience() > now;
  if (++timeouts_ > kChunkTimeoutsMax) {
    const bool is_silent = now - std::max(heard_at_, link.received_at) >= kSilentAfter;
    state_ = is_silent ? State::kSilent : State::kFailed;
    return kNever;
  }
  pull(is_slow ? 1 : lowest_bits(asked) & ~arrived_, false, effects);
  return due_ = now + patience();
}

void ReplyFetch::release(Effects& effects) const {
  if (offer_.ticket != 0) pull(0, true, effects);
}

void ReplyFetch::pull(std::uint64_t chunks, bool releases, Effects& effects) const {
  effects.send_now(
      replica_, MessageType::kReplyPull,
      ReplyPull{epoch_, offer_.ticket, chunks, missing_, static_cast<std::uint8_t>(releases), {}});
}

}  // namespace annulus::consensus
