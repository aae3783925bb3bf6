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
/// Only the tokens of probes have this bit.
constexpr std::uint64_t kProbeBit = 1;

Extent index_of(const consensus::StateManifest& manifest) {
  Extent index{};
  std::memcpy(&index, manifest.index.data(), sizeof index);
  return index;
}

/// The usual window, which a receive queue holds, suffices for the default rate.
std::uint64_t chunks_in_flight_max(const TransferOptions& options) {
  const std::uint64_t usual = consensus::kAskedMax;
  return std::max(usual, usual * options.bytes_per_ms / TransferOptions{}.bytes_per_ms);
}

}  // namespace

void Peer::fail_reads() {
  for (const Pull& pull : std::exchange(unsent_, {})) pull.io->state = Io::State::kLost;
  for (const Pull& pull : std::exchange(sent_, {})) pull.io->state = Io::State::kLost;
  source_.catalog = nullptr;
  probe_token_ = 0;
  has_lost_chunks_ = false;
  patience_ = options_.probe_after;
  lowest_round_trip_ = kNever;
  on_path_ = {};
}

void Peer::forget(Nanos ask_at) {
  ask_at_ = ask_at;
  if (!offer_) return;
  owes_farewell_ = options_.is_standby;
  fail_reads();
  source_.damaged.clear();
  source_.unusable.clear();
  is_silent_ = false;
  has_chunks_since_silence_ = true;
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

void Peer::on_silence(Nanos now) {
  counters_[ReceiverCounter::kPeersChanged].add();
  counters_[ReceiverCounter::kChangedMidway].add();
  is_unhelpful_ = true;
  if (!catalog_ || !std::exchange(has_chunks_since_silence_, false)) return forget(now);
  fail_reads();
  is_silent_ = true;
  probe_at_ = now;
}

std::uint64_t Peer::new_token() { return (options_.epoch << 32U) + 2 * ++tokens_used_; }

void Peer::start(std::shared_ptr<Io> io) {
  if (!offer_ || is_silent_) {
    io->state = Io::State::kLost;
    return;
  }
  const std::uint64_t chunk = offer_->chunk_bytes;
  const std::uint64_t most = std::min(consensus::kStatePullChunksMax * chunk,
                                      consensus::kStatePullBytesMax / chunk * chunk);
  for (std::uint64_t begin = 0; begin < io->bytes; begin += most) {
    const consensus::Pieces cut{static_cast<std::uint32_t>(std::min(most, io->bytes - begin)),
                                offer_->chunk_bytes};
    unsent_.push_back({io, begin, cut.bytes, {cut.count(), cut.piece_bytes}, new_token()});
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
  const Extent index = index_of(manifest);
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

/// This is no sign of life, because a peer that answers nothing but probes has to be replaced.
void Peer::on_probe_answer(std::uint64_t token, Nanos now) {
  if (token != probe_token_) return;
  probe_token_ = 0;
  has_lost_chunks_ = !is_silent_;
  if (std::exchange(is_silent_, false)) {
    source_.catalog = &*catalog_;
    is_unhelpful_ = false;
    patience_ = options_.probe_after;
    heard_at_ = now;
  }
  probe_at_ = now + patience_;
}

void Peer::on_chunk(const consensus::Received& in, Nanos now) {
  const auto& chunk = consensus::message<consensus::StateChunk>(in.frame);
  if ((chunk.token & kProbeBit) != 0) return on_probe_answer(chunk.token, now);
  if (offer_) {
    heard_at_ = now;
    probe_at_ = now + patience_;
  }
  const auto pull = std::ranges::find(sent_, chunk.token.get(), &Pull::token);
  if (pull == sent_.end()) return counters_[ReceiverCounter::kDropUnknownImage].add();
  if (!pull->chunks.awaits(chunk.index)) return counters_[ReceiverCounter::kDropUnaskedChunk].add();
  probe_token_ = 0;
  has_lost_chunks_ = false;
  has_chunks_since_silence_ = true;
  patience_ = std::max(patience_ - patience_ / 16, options_.probe_after);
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
  if (options_.is_standby) measure_path(*pull, chunk.bytes, now);
  if (!pull->chunks.complete()) return;
  sent_.erase(pull);
  const auto is_part = [&io](const Pull& other) { return other.io == io; };
  if (io->state == Io::State::kPending && std::ranges::none_of(sent_, is_part) &&
      (unsent_.empty() || !is_part(unsent_.front()))) {
    io->state = Io::State::kDone;
  }
}

void Peer::measure_path(const Pull& pull, std::uint32_t chunk_bytes, Nanos now) {
  round_trip_.add(now - pull.sent_at, now);
  lowest_round_trip_ = std::min(lowest_round_trip_, round_trip_.confirmed());
  on_path_.on_delivered(chunk_bytes, lowest_round_trip_, now);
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
  // The source would keep all that it has replaced since the first of several fetches.
  if (effects.room() > 2 && std::exchange(owes_farewell_, false)) {
    effects.send_now(at, MessageType::kStateAsk, consensus::StateAsk{});
  }
  if (!wish_) return kNever;
  if (now < ask_at_ || effects.room() < 2) return ask_at_;
  if (++unanswered_ > kUnansweredMax && !std::exchange(is_unhelpful_, true)) {
    counters_[ReceiverCounter::kPeersChanged].add();
  }
  counters_[ReceiverCounter::kAsked].add();
  const std::uint64_t flag = wish_->wants_images ? consensus::StateAsk::kWantsImages : 0;
  effects.send_now(at, MessageType::kStateAsk, consensus::StateAsk{raw(wish_->from) | flag});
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

/// A standby asks for twice what a long path has been holding, so that its rate can double with
/// each round trip. It starts over after a loss, because a source of release 0.8 drops the pulls
/// that it cannot begin at once.
void Peer::send_pulls(const consensus::Endpoint& at, Nanos now, consensus::Effects& effects) {
  std::uint64_t chunks = 0;
  std::uint64_t bytes = 0;
  const auto count = [&](const Pull& pull) {
    chunks += static_cast<std::uint64_t>(std::popcount(pull.chunks.missing()));
    bytes += pull.bytes;
  };
  std::ranges::for_each(sent_, count);
  if (effects.room() > 2 * kPullsMax && std::exchange(has_lost_chunks_, false)) {
    counters_[ReceiverCounter::kChunksPulledAgain].add(chunks);
    for (; !sent_.empty(); sent_.pop_back()) unsent_.push_front(std::move(sent_.back()));
    chunks = bytes = 0;
    on_path_ = {};
  }
  const auto has_room = [&] {
    const std::uint64_t most = chunks + consensus::kStatePullChunksMax;
    return (sent_.size() < kPullsMax && most <= chunks_in_flight_max(options_)) ||
           (bytes < 2 * on_path_.bytes() && most <= kFarChunksMax);
  };
  for (; !unsent_.empty() && effects.room() > 2 && has_room(); unsent_.pop_front()) {
    Pull& pull = sent_.emplace_back(std::move(unsent_.front()));
    pull.sent_at = std::min(pull.sent_at, now);
    send(pull, at, effects);
    count(pull);
  }
}

void Peer::probe(const consensus::Endpoint& at, Nanos now, consensus::Effects& effects) {
  if (probe_token_ == 0) probe_token_ = new_token() | kProbeBit;
  const std::uint64_t offset =
      is_silent_ ? index_of(*offer_).offset.get() : sent_.front().io->offset;
  effects.send_now(at, MessageType::kStatePull,
                   consensus::StatePull{offer_->lease, probe_token_, offset, 1, 1});
  patience_ = std::max(std::min(2 * patience_, options_.peer_silent / 4), options_.probe_after);
  probe_at_ = now + patience_;
}

Nanos Peer::tick(const consensus::Endpoint& at, Nanos now, consensus::Effects& effects,
                 bool heard) {
  if (offer_) read_catalog(now);
  if (!offer_) return ask(at, now, effects);
  if (is_silent_) {
    if (now >= probe_at_ && effects.room() > 2) probe(at, now, effects);
    return deadline_ = probe_at_;
  }
  // If this replica has stood still, so may its peer have.
  if (sent_.empty() || consensus::stood_still(deadline_, now)) {
    heard_at_ = now;
    probe_at_ = now + patience_;
  }
  if (heard && now - heard_at_ >= options_.peer_silent) {
    on_silence(now);
    return now;
  }
  if (heard && !sent_.empty() && now >= probe_at_ && effects.room() > 2) probe(at, now, effects);
  send_pulls(at, now, effects);
  return deadline_ = sent_.empty() ? kNever : probe_at_;
}

}  // namespace annulus::recovery
