#include "consensus/state_source.h"

#include <algorithm>
#include <cstring>
#include <utility>

#include "consensus/latency.h"

namespace annulus::consensus {
namespace {

/// A copy that somebody fetches is asked about at least this often.
constexpr Nanos kInUse = 200 * kMillisecond;
/// The worker stands still for copies in at most one part in so many of the time.
constexpr std::int64_t kCopyShare = 20;
constexpr Nanos kCopyAgain = 5 * kSecond;
/// As slow as no copy is: more says something of the host, or of a clock that jumped.
constexpr Nanos kNanosPerByte = 4;

}  // namespace

StateSource::StateSource(const StateSourceOptions& options, StateExchange& exchange)
    : options_(options),
      exchange_(exchange),
      sender_(options.chunk_bytes, options.bytes_per_ms),
      image_(options.first_image) {
  CHECK(options.chunk_bytes <= kStateChunkBytesMax && options.first_image != 0);
}

void StateSource::answer(const Endpoint& to, StateOffer offer, Effects& effects) {
  counters_[offer == StateOffer::kNone ? StateSourceCounter::kHadNone
                                       : StateSourceCounter::kToldToWait]
      .add();
  StateManifest m{};
  m.offer = static_cast<std::uint8_t>(offer);
  effects.send_now(to, MessageType::kStateManifest, m);
}

void StateSource::offer(const Endpoint& to, Effects& effects) {
  counters_[StateSourceCounter::kOffered].add();
  const StateImage& image = exchange_.image();
  effects.send_now(to, MessageType::kStateManifest,
                   StateManifest{image_,
                                 raw(image.instance),
                                 image.bytes,
                                 image.hash,
                                 image.segments,
                                 options_.chunk_bytes,
                                 static_cast<std::uint8_t>(StateOffer::kHere),
                                 {}});
}

void StateSource::on_ask(const Received& in, bool current, Instance position, Nanos now,
                         Effects& effects) {
  counters_[StateSourceCounter::kAsked].add();
  const Instance from{message<StateAsk>(in.frame).from.get()};
  if (!current) return answer(in.from, StateOffer::kNone, effects);
  if (stage_ == Stage::kServing) {
    const bool late_enough = exchange_.image().instance >= from;
    if (late_enough || now - used_at_ < kInUse) return offer(in.from, effects);
    give_up();
  }
  if (stage_ == Stage::kNone && exchange_.phase() == StateExchange::Phase::kIdle &&
      position >= from && now >= next_copy_at_) {
    stage_ = Stage::kWanted;
  }
  answer(in.from, StateOffer::kWait, effects);
}

void StateSource::on_pull(const Received& in, Nanos now, Effects& effects) {
  const auto& m = message<StatePull>(in.frame);
  if (stage_ != Stage::kServing || m.image != image_) {
    counters_[StateSourceCounter::kDropUnknownImage].add();
    return answer(in.from, StateOffer::kWait, effects);
  }
  used_at_ = now;
  if (!sender_.on_pull(in, {exchange_.memory().data(), exchange_.image().bytes})) {
    counters_[StateSourceCounter::kDropQueueFull].add();
  }
  deadline_ = now;
}

void StateSource::copy_begun(Instance position, Nanos now) {
  CHECK(stage_ == Stage::kWanted);
  counters_[StateSourceCounter::kCopies].add();
  exchange_.image() = {.instance = position};
  exchange_.pass(StateExchange::Phase::kCopying);
  stage_ = Stage::kCopying;
  begun_at_ = now;
  ++image_;
}

void StateSource::give_up() {
  if (stage_ == Stage::kWanted) stage_ = Stage::kNone;
  if (stage_ != Stage::kServing) return;
  counters_[StateSourceCounter::kCopiesGivenUp].add();
  sender_.forget(image_);
  stage_ = Stage::kGivingBack;
}

/// A service could not say what its state is: it may, later. Trying that costs as much as a copy.
void StateSource::copy_failed(Nanos now) {
  stage_ = Stage::kNone;
  next_copy_at_ = now + std::max(kCopyShare * exchange_.stood_still(), kCopyAgain);
  exchange_.pass(StateExchange::Phase::kIdle);
}

void StateSource::give_back(Nanos now) {
  if (stage_ != Stage::kGivingBack) return;
  deadline_ = now;
  if (!exchange_.give_back()) return;
  exchange_.pass(StateExchange::Phase::kIdle);
  stage_ = Stage::kNone;
  deadline_ = kNever;
}

void StateSource::tick(Nanos now, Effects& effects) {
  // Whoever fetches the copy may have stood still as well.
  if (stood_still(deadline_, now)) used_at_ = begun_at_ = now;
  deadline_ = kNever;
  if (stage_ == Stage::kCopying) {
    deadline_ = now;
    if (exchange_.phase() == StateExchange::Phase::kRefused) return copy_failed(now);
    if (exchange_.phase() != StateExchange::Phase::kCopied) return;
    stage_ = Stage::kServing;
    used_at_ = now;
    const Nanos still = exchange_.stood_still();
    const Nanos most = kNanosPerByte * static_cast<Nanos>(exchange_.image().bytes);
    const Nanos copied = std::min(still, most);
    next_copy_at_ = now + std::max(kCopyShare * copied, now - begun_at_);
    pause_ns_.record(static_cast<std::uint64_t>(still));
  }
  if (stage_ == Stage::kServing) {
    counters_[StateSourceCounter::kChunksSent].add(sender_.send(now, effects));
    deadline_ = std::min(sender_.deadline(), used_at_ + options_.keep_unused);
    if (now - used_at_ >= options_.keep_unused) give_up();
  }
  give_back(now);
}

}  // namespace annulus::consensus

namespace annulus::dataplane {

template <>
const std::array<const char*, static_cast<std::size_t>(consensus::StateSourceCounter::kCount)>
    CounterNames<consensus::StateSourceCounter>::names = {
        "asked",           "offered",     "told_to_wait",       "had_none",       "copies",
        "copies_given_up", "chunks_sent", "drop_unknown_image", "drop_queue_full"};

}  // namespace annulus::dataplane
