#include "recovery/range_source.h"

#include <algorithm>

namespace annulus::recovery {

void RangeSource::on_ask(const consensus::Received& in, Nanos now) {
  // An ask that is so near before the last one is late, and not of another start of the asker.
  constexpr std::uint64_t kLateMax = 1u << 16;
  const auto& m = consensus::message<consensus::RangeAsk>(in.frame);
  Place& place = places_[{in.frame.header->sender, m.place}];
  place.used_at = now;
  place.owed = place.image - m.image < kLateMax;
  if (place.owed) return;
  sender_.forget(place.image);
  place.stage = Stage::kAsked;
  place.image = m.image;
  place.name = ++names_;
  place.to = in.from;
  place.copy = {.name = place.name,
                .service = m.service,
                .first_class = m.first_class,
                .last_class = m.last_class,
                .position = consensus::Instance{m.from.get()},
                .bytes = std::move(place.copy.bytes)};
}

void RangeSource::on_pull(const consensus::Received& in, Nanos now) {
  const std::uint64_t image = consensus::message<consensus::StatePull>(in.frame).image;
  for (auto& [whose, place] : places_) {
    if (whose.first != in.frame.header->sender || place.image != image) continue;
    place.used_at = now;
    if (place.copy.made) sender_.on_pull(in, place.copy.bytes);
  }
}

void RangeSource::take_copies() {
  consensus::RangeExchange::Ring& copied = exchange_.ranges().copied;
  for (; copied.front() != nullptr; copied.pop()) {
    for (auto& [whose, place] : places_) {
      if (place.name != copied.front()->name) continue;
      place.copy = std::move(*copied.front());
      place.stage = Stage::kOver;
      place.owed = true;
      counters_[RangeSourceCounter::kCopies].add(place.copy.made ? 1 : 0);
    }
  }
}

void RangeSource::answer(Place& place, consensus::Effects& effects) {
  using consensus::StateOffer;
  const consensus::RangeCopy& copy = place.copy;
  StateOffer offer = StateOffer::kWait;
  if (place.stage == Stage::kOver) offer = copy.made ? StateOffer::kHere : StateOffer::kNone;
  counters_[RangeSourceCounter::kHadNone].add(offer == StateOffer::kNone ? 1 : 0);
  const consensus::RangeOffer m{.image = place.image,
                                .position = raw(copy.position),
                                .bytes = copy.made ? copy.bytes.size() : 0,
                                .hash = copy.hash,
                                .room = copy.room,
                                .chunk_bytes = options_.chunk_bytes,
                                .offer = static_cast<std::uint8_t>(offer),
                                .reserved = {}};
  effects.send_now(place.to, consensus::MessageType::kRangeOffer, m);
  place.owed = false;
}

bool RangeSource::tick(std::optional<consensus::Instance> position, Nanos now,
                       consensus::Effects& effects) {
  take_copies();
  const bool stood = consensus::stood_still(std::exchange(deadline_, kNever), now);
  if (places_.empty()) return false;
  const bool whole = position && exchange_.standing() == consensus::StateExchange::Standing::kWhole;
  bool asked = false;
  for (auto& [whose, place] : places_) {
    if (stood) place.used_at = now;  // so may its asker have
    if (place.stage == Stage::kAsked && !whole) {
      place.stage = Stage::kOver;
      place.owed = true;
    }
    if (place.stage == Stage::kAsked && position >= place.copy.position &&
        exchange_.ranges().asked.push(std::move(place.copy))) {
      place.stage = Stage::kCopying;
      asked = true;
    }
    if (place.owed && effects.room() > 1) answer(place, effects);
    const bool busy = place.stage != Stage::kOver;
    deadline_ =
        std::min(deadline_, busy ? now + 200 * kMicrosecond : place.used_at + options_.keep_unused);
  }
  std::erase_if(places_, [&](const auto& each) {
    if (now - each.second.used_at < options_.keep_unused) return false;
    sender_.forget(each.second.image);
    return true;
  });
  counters_[RangeSourceCounter::kChunksSent].add(sender_.send(now, effects));
  deadline_ = std::min(deadline_, sender_.deadline());
  return asked;
}

}  // namespace annulus::recovery

namespace annulus::dataplane {

template <>
const std::array<const char*, static_cast<std::size_t>(recovery::RangeSourceCounter::kCount)>
    CounterNames<recovery::RangeSourceCounter>::names = {"copies", "had_none", "chunks_sent"};

}  // namespace annulus::dataplane
