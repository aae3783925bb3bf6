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

}  // namespace

ReplyFetch::ReplyFetch(const ReplyOffer& offer, const Endpoint& replica, std::uint64_t epoch,
                       Nanos now)
    : offer_(offer), replica_(replica), epoch_(epoch), due_(now + kRemindReplicaEvery) {
  if (offer.ticket == 0 || offer.bytes == 0 || offer.bytes > kOfferBytesMax ||
      offer.chunk_bytes == 0 || offer.reserved != decltype(offer.reserved){}) {
    state_ = State::kFailed;
    return;
  }
  chunks_ = {layout().count(), offer.chunk_bytes};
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
  if (state_ != State::kPulling || chunk.index >= asked_below_ || !chunks_.awaits(chunk.index) ||
      payload.size() != layout().size(chunk.index)) {
    return;
  }
  chunks_.add(chunk.index, payload, reply_.data());
  timeouts_ = 0;
  due_ = now + patience();
  if (chunks_.complete()) state_ = State::kComplete;
}

void ReplyFetch::on_silence(const Endpoint& replica) {
  if (replica == replica_ && !has_ended()) state_ = State::kSilent;
}

Nanos ReplyFetch::poll(Nanos now, const dataplane::LinkState& link, Effects& effects) {
  if (has_ended()) return kNever;
  const std::uint32_t first = chunks_.first_missing();
  const std::uint32_t asked = asked_below_ - first;
  if (state_ == State::kWaiting) {
    if (now < due_) return due_;
    pull(0, false, effects);
    return due_ = now + kRemindReplicaEvery;
  }
  if (asked_below_ < chunks_.count() && asked <= window_ / 2) {
    asked_below_ = std::min(first + window_, chunks_.count());
    reply_.resize(
        std::min<std::uint64_t>(std::uint64_t{asked_below_} * offer_.chunk_bytes, offer_.bytes));
    pull(lowest_bits(asked_below_ - first) & ~lowest_bits(asked), false, effects);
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
  pull(is_slow ? 1 : lowest_bits(asked) & chunks_.missing(first), false, effects);
  return due_ = now + patience();
}

void ReplyFetch::release(Effects& effects) const {
  if (offer_.ticket != 0) pull(0, true, effects);
}

void ReplyFetch::pull(std::uint64_t chunks, bool releases, Effects& effects) const {
  const ReplyPull pull{epoch_, offer_.ticket, chunks, chunks_.first_missing(), releases, {}};
  effects.send_now(replica_, MessageType::kReplyPull, pull);
}

}  // namespace annulus::consensus
