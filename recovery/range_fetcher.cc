#include "recovery/range_fetcher.h"

#include <algorithm>
#include <utility>

namespace annulus::recovery {
namespace {

using consensus::ChunkPuller;
using consensus::StateOffer;

constexpr Nanos kAskAgain = 10 * kMillisecond;
constexpr Nanos kAskedSilent = 100 * kMillisecond;
/// For a peer that says to wait: the worker keeps the range's commands meanwhile.
constexpr Nanos kAskedMost = 2 * kSecond;
constexpr Nanos kPatienceMax = 32;
constexpr Nanos kAvoided = kSecond;
/// Before one is asked that is avoided, as all are.
constexpr Nanos kPause = 20 * kMillisecond;

}  // namespace

RangeFetcher::RangeFetcher(const consensus::ReplicaRecovery::Setting& setting)
    : configuration_(setting.configuration),
      self_(setting.self),
      exchange_(setting.exchange),
      image_(setting.source.first_image << 16) {}

bool RangeFetcher::is_peer(std::uint32_t learner) const {
  const auto& learners = configuration_.learners;
  return learner != self_ && std::max(learner, self_) < learners.size() &&
         learners[learner].id != consensus::kNoNode &&
         learners[learner].partitions == learners[self_].partitions;
}

void RangeFetcher::begin(Place& place, Nanos now) {
  const auto burden = [&](std::uint32_t peer) {
    return std::pair(std::max(avoided_until_[peer], now),
                     std::ranges::count_if(places_, [peer](const Place& each) {
                       return each.stage != Stage::kFree && each.peer == peer;
                     }));
  };
  place.peer = self_;
  for (std::uint32_t i = 0; i < configuration_.learners.size(); ++i) {
    if (is_peer(i) && (place.peer == self_ || burden(i) < burden(place.peer))) place.peer = i;
  }
  place.stage = Stage::kAsking;
  place.image = ++image_ | consensus::kRangeImage;
  const bool avoided = avoided_until_[place.peer] > now;
  if (avoided) patience_ = std::min(patience_ + 1, kPatienceMax);
  place.ask_at = avoided ? now + kPause : now;
  place.begun_at = place.heard_at = place.ask_at;
  counters_[RangeFetcherCounter::kAsked].add();
}

void RangeFetcher::fail(Place& place, Nanos now) {
  place.stage = Stage::kOver;
  avoided_until_[place.peer] = now + kAvoided;
  counters_[RangeFetcherCounter::kFailed].add();
}

void RangeFetcher::ask(Place& place, Nanos now, consensus::Effects& effects, bool heard) {
  if (now >= place.ask_at) {
    const bool late = now - place.heard_at >= patience_ * kAskedSilent ||
                      now - place.begun_at >= patience_ * kAskedMost;
    if (!is_peer(place.peer) || (heard && late)) return fail(place, now);
    const consensus::RangeCopy& copy = place.copy;
    const auto index = static_cast<std::uint8_t>(&place - places_.data());
    const consensus::RangeAsk ask{
        place.image, raw(copy.position), copy.first_class, copy.last_class, copy.service, index,
        {}};
    effects.send_now(configuration_.learners[place.peer].endpoint,
                     consensus::MessageType::kRangeAsk, ask);
    place.ask_at = now + kAskAgain;
  }
  deadline_ = std::min(deadline_, place.ask_at);
}

void RangeFetcher::pull(Place& place, Nanos now, consensus::Effects& effects, bool heard) {
  if (place.puller.done()) {
    place.stage = Stage::kOver;
    place.copy.made = true;
    avoided_until_[place.peer] = 0;
    counters_[RangeFetcherCounter::kFetched].add();
    return counters_[RangeFetcherCounter::kBytes].add(place.copy.bytes.size());
  }
  const bool silent =
      heard && now - place.heard_at >= std::max(ChunkPuller::kPeerSilent, patience_ * kAskedSilent);
  if (silent || !is_peer(place.peer)) return fail(place, now);
  const consensus::Endpoint& peer = configuration_.learners[place.peer].endpoint;
  const std::uint32_t again = place.puller.pull(peer, now, effects, heard);
  counters_[RangeFetcherCounter::kChunksPulledAgain].add(again);
  deadline_ = std::min(deadline_, place.puller.deadline());
}

RangeFetcher::Place* RangeFetcher::find(std::uint64_t image, Stage stage) {
  const auto found = std::ranges::find(places_, image, &Place::image);
  return found == places_.end() || found->stage != stage ? nullptr : &*found;
}

void RangeFetcher::on_offer(const consensus::Received& in, Nanos now) {
  const auto& m = consensus::message<consensus::RangeOffer>(in.frame);
  Place* const place = find(m.image, Stage::kAsking);
  if (place == nullptr) return;
  place->heard_at = now;
  if (StateOffer{m.offer} == StateOffer::kWait) return;
  if (StateOffer{m.offer} == StateOffer::kNone || m.bytes > exchange_.memory().size()) {
    return fail(*place, now);
  }
  consensus::RangeCopy& copy = place->copy;
  copy.position = consensus::Instance{m.position.get()};
  copy.hash = m.hash;
  copy.room = m.room;
  copy.bytes.resize(m.bytes);
  place->puller.begin(m.image, copy.bytes, m.chunk_bytes);
  place->stage = Stage::kPulling;
}

void RangeFetcher::on_chunk(const consensus::Received& in, Nanos now) {
  const auto& m = consensus::message<consensus::StateChunk>(in.frame);
  Place* const place = find(m.image, Stage::kPulling);
  if (place != nullptr) place->puller.on_chunk(in, now);
  // All ranges from one peer share its link, so a range may wait while the pieces of others arrive.
  const auto peer = configuration_.learner_index(consensus::NodeId{in.frame.header->sender.get()});
  for (Place& each : places_) {
    if (each.stage == Stage::kPulling && each.peer == peer) each.heard_at = now;
  }
}

bool RangeFetcher::tick(std::optional<consensus::Instance> position, Nanos now,
                        consensus::Effects& effects, bool heard) {
  const bool fetches = exchange_.standing() == consensus::StateExchange::Standing::kFetching;
  if (!fetches && deadline_ == kNever) return false;
  const bool stood = consensus::stood_still(deadline_, now);  // so may its peers have
  deadline_ = fetches ? now + kMillisecond : kNever;
  if (!fetches) patience_ = 1;
  bool given = false;
  for (Place& place : places_) {
    if (!fetches) {
      place.stage = Stage::kFree;
      place.copy = {};
      continue;
    }
    if (stood) place.begun_at = place.heard_at = now;
    if (place.stage == Stage::kFree && exchange_.ranges().wanted.pop(place.copy)) begin(place, now);
    if (place.stage == Stage::kAsking) ask(place, now, effects, heard);
    if (place.stage == Stage::kPulling) pull(place, now, effects, heard);
    if (place.stage != Stage::kOver || (place.copy.made && position < place.copy.position))
      continue;
    if (!exchange_.ranges().fetched.push(std::move(place.copy))) continue;
    place.stage = Stage::kFree;
    given = true;
  }
  return given;
}

}  // namespace annulus::recovery

namespace annulus::dataplane {

template <>
const std::array<const char*, static_cast<std::size_t>(recovery::RangeFetcherCounter::kCount)>
    CounterNames<recovery::RangeFetcherCounter>::names = {"asked", "fetched", "bytes", "failed",
                                                          "chunks_pulled_again"};

}  // namespace annulus::dataplane
