#include "recovery/transfer/peer.h"

#include <algorithm>
#include <bit>
#include <cstring>
#include <utility>

#include "consensus/latency.h"

namespace annulus::recovery {
namespace {

using consensus::Instance;
using consensus::MessageType;
using consensus::StateOffer;

constexpr Nanos kAskAgain = 20 * kMillisecond;
constexpr Nanos kAskSoon = 2 * kMillisecond;  // a peer that said to wait
constexpr Nanos kAskLater = 50 * kMillisecond;
constexpr std::uint32_t kUnansweredMax = 5;
constexpr std::size_t kPullsMax = 16;

}  // namespace

void Peer::forget(Nanos ask_at) {
  ask_at_ = ask_at;
  if (!offer_) return;
  for (const Pull& pull : std::exchange(unsent_, {})) pull.io->state = Io::State::kLost;
  for (const Pull& pull : std::exchange(sent_, {})) pull.io->state = Io::State::kLost;
  source_.catalog = nullptr;
  source_.damaged.clear();
  source_.unusable.clear();
  offer_.reset();
  parts_.clear();
  reader_.reset();
  catalog_.reset();
}

void Peer::refuse(Nanos now) {
  counters_[ReceiverCounter::kRefused].add();
  is_unhelpful_ = true;
  forget(now + kAskLater);
}

void Peer::start(std::shared_ptr<Io> io) {
  if (!offer_) {
    io->state = Io::State::kLost;
    return;
  }
  const std::uint64_t chunk = offer_->chunk_bytes;
  const std::uint64_t most = std::min(consensus::kStatePullChunksMax * chunk,
                                      consensus::kStatePullBytesMax / chunk * chunk);
  for (std::uint64_t begin = 0; begin < io->bytes; begin += most) {
    const consensus::Pieces cut{static_cast<std::uint32_t>(std::min(most, io->bytes - begin)),
                                offer_->chunk_bytes};
    unsent_.push_back({io,
                       begin,
                       cut.bytes,
                       {cut.count(), cut.piece_bytes},
                       (options_.epoch << 32U) + next_token_++});
  }
}

void Peer::on_manifest(const consensus::StateManifest& manifest, Nanos now) {
  const auto offer = static_cast<StateOffer>(manifest.offer);
  if (offer == StateOffer::kExpired) {
    if (!offer_ || offer_->lease != manifest.lease) return;
    counters_[ReceiverCounter::kChangedMidway].add();
    return forget(now);
  }
  if (offer_ || !wish_) return;
  unanswered_ = 0;
  Extent index{};
  std::memcpy(&index, manifest.index.data(), sizeof index);
  is_unhelpful_ =
      offer == StateOffer::kNone ||
      (offer == StateOffer::kHere && (Instance{manifest.instance.get()} < wish_->least ||
                                      manifest.order_bytes < wish_->order_bytes_least));
  ask_at_ = now + (is_unhelpful_ ? kAskLater : kAskSoon);
  if (is_unhelpful_) return counters_[ReceiverCounter::kPeersChanged].add();
  promised_at_ = heard_at_ = now;
  if (offer != StateOffer::kHere) return;
  if (!CatalogReader::parse_index(manifest.index) || index.kind != ExtentKind::kIndex)
    return refuse(now);
  offer_ = manifest;
  start(parts_.emplace_back(index, std::make_shared<Io>(index)).second);
}

/// A chunk that comes twice was not lost, but slow. Repeats occupy the link like any other chunk.
void Peer::note_chunk(bool is_repeat, Nanos now) {
  longest_gap_ = std::max(longest_gap_ - longest_gap_ / 16, now - heard_at_);
  patience_ = is_repeat ? std::min(3 * longest_gap_, options_.peer_silent / 2)
                        : std::min(patience_, 3 * longest_gap_);
  heard_at_ = now;
  pull_again_at_ = now + pull_again();
}

Nanos Peer::pull_again() const { return std::max(options_.pull_again, patience_); }

void Peer::on_chunk(const consensus::Received& in, Nanos now) {
  const auto& chunk = consensus::message<consensus::StateChunk>(in.frame);
  const auto pull = std::ranges::find(sent_, chunk.token.get(), &Pull::token);
  const bool is_awaited = pull != sent_.end() && pull->chunks.awaits(chunk.index);
  if (offer_) note_chunk(!is_awaited, now);
  if (pull == sent_.end()) return counters_[ReceiverCounter::kDropUnknownImage].add();
  if (!is_awaited) return counters_[ReceiverCounter::kDropUnaskedChunk].add();
  const std::shared_ptr<Io> io = pull->io;
  if (chunk.bytes == 0) {
    io->state = Io::State::kFailed;
    pull->chunks.finish();
  } else if (chunk.bytes == consensus::Pieces{pull->bytes, offer_->chunk_bytes}.size(chunk.index)) {
    pull->chunks.add(chunk.index, in.frame.payload.bytes(), &io->data()[pull->begin]);
  } else {
    return counters_[ReceiverCounter::kDropBadChunk].add();
  }
  counters_[ReceiverCounter::kChunks].add();
  promised_at_ = now;
  if (!pull->chunks.complete()) return;
  sent_.erase(pull);
  const auto is_part = [&io](const Pull& other) { return other.io == io; };
  if (io->state == Io::State::kPending && std::ranges::none_of(sent_, is_part) &&
      (unsent_.empty() || !is_part(unsent_.front()))) {
    io->state = Io::State::kDone;
  }
}

void Peer::read_catalog(Nanos now) {
  while (!parts_.empty() && parts_.front().second->state != Io::State::kPending) {
    const auto [part, io] = std::move(parts_.front());
    parts_.pop_front();
    const auto bytes = io->content(part);
    if (!bytes) return refuse(now);
    if (reader_) {
      if (!reader_->add(part, *bytes)) return refuse(now);
    } else {
      const auto listed = CatalogReader::parse_index(*bytes);
      if (!listed) return refuse(now);
      reader_.emplace(units_);
      for (const Extent& each : *listed)
        start(parts_.emplace_back(each, std::make_shared<Io>(each)).second);
    }
    if (!parts_.empty()) continue;
    source_.catalog =
        &catalog_.emplace(reader_->take(Instance{offer_->instance.get()}, offer_->order_bytes));
  }
}

Nanos Peer::ask(const consensus::Endpoint& at, Nanos now, consensus::Effects& effects) {
  if (!wish_) return kNever;
  if (now < ask_at_ || effects.room() < 2) return ask_at_;
  if (++unanswered_ > kUnansweredMax && !std::exchange(is_unhelpful_, true)) {
    counters_[ReceiverCounter::kPeersChanged].add();
  }
  counters_[ReceiverCounter::kAsked].add();
  effects.send_now(at, MessageType::kStateAsk, consensus::StateAsk{raw(wish_->from)});
  source_.name = "the replica at " + dataplane::to_string(at);
  return ask_at_ = now + kAskAgain;
}

void Peer::send(const Pull& pull, const consensus::Endpoint& at,
                consensus::Effects& effects) const {
  effects.send_now(
      at, MessageType::kStatePull,
      consensus::StatePull{offer_->lease, pull.token, pull.io->offset + pull.begin, pull.bytes,
                           static_cast<std::uint32_t>(pull.chunks.missing())});
}

/// Nothing is asked for again while anything arrives: on a slow link repeats would crowd out the
/// rest.
Nanos Peer::tick(const consensus::Endpoint& at, Nanos now, consensus::Effects& effects,
                 bool heard) {
  if (offer_) read_catalog(now);
  if (!offer_) return ask(at, now, effects);
  // If this replica has stood still, so may its peer have.
  if (sent_.empty() || consensus::stood_still(deadline_, now)) {
    heard_at_ = now;
    pull_again_at_ = now + pull_again();
  }
  if (heard && now - heard_at_ >= options_.peer_silent) {
    counters_[ReceiverCounter::kPeersChanged].add();
    counters_[ReceiverCounter::kChangedMidway].add();
    is_unhelpful_ = true;
    forget(now);
    return now;
  }
  const bool is_overdue = heard && now >= pull_again_at_ && effects.room() > 2 * kPullsMax;
  if (is_overdue) pull_again_at_ = now + std::max(pull_again(), now - heard_at_);
  std::uint32_t chunks = 0;
  for (const Pull& pull : sent_) {
    chunks += static_cast<std::uint32_t>(std::popcount(pull.chunks.missing()));
    if (is_overdue) send(pull, at, effects);
  }
  if (is_overdue) counters_[ReceiverCounter::kChunksPulledAgain].add(chunks);
  while (!unsent_.empty() && sent_.size() < kPullsMax && effects.room() > 2 &&
         chunks + consensus::kStatePullChunksMax <= consensus::kAskedMax) {
    send(sent_.emplace_back(std::move(unsent_.front())), at, effects);
    chunks += static_cast<std::uint32_t>(std::popcount(sent_.back().chunks.missing()));
    unsent_.pop_front();
  }
  return deadline_ = sent_.empty() ? kNever : pull_again_at_;
}

}  // namespace annulus::recovery
