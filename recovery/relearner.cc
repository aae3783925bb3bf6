#include "recovery/relearner.h"

#include <algorithm>
#include <bit>

namespace annulus::recovery {
namespace {

/// An acceptor that has just started may have to find the value in its log first.
constexpr Nanos kRelearnAgain = 20 * kMillisecond;
constexpr Nanos kRelearnAgainMax = 100 * kMillisecond;
/// The worker's wishes wake nobody.
constexpr Nanos kLookAgain = 50 * kMicrosecond;
static_assert(consensus::Relearning::kWantedMax <= consensus::kPullEntriesMax);

}  // namespace

bool Relearner::on_value(const consensus::Received& in, Nanos now) {
  const auto& m = consensus::message<consensus::ValueMessage>(in.frame);
  const consensus::Value value = from_wire(m.value);
  for (std::uint64_t i = first_; i < next_; ++i) {
    Place& each = place(i);
    if (raw(each.wanted.instance) != m.instance) continue;
    if (each.wanted.content_hash != value.content_hash || each.assembly.complete()) continue;
    if (!each.assembly.started()) each.assembly.start(value);
    const consensus::Fragment fragment = from_wire(m.fragment);
    fragments_usual_ = std::max<std::uint32_t>(fragment.count, 1);
    each.assembly.add(value, fragment, in.frame.payload, in.frame.header->payload_hash, pool_);
    deadline_ = now;
    return true;
  }
  return false;
}

bool Relearner::contradicted_by(const consensus::Received& in) const {
  const auto& m = consensus::message<consensus::ValueMessage>(in.frame);
  for (std::uint64_t i = first_; i < next_ && m.chosen == 1; ++i) {
    const consensus::WantedValue& wanted = places_[i % places_.size()].wanted;
    if (raw(wanted.instance) == m.instance) return wanted.content_hash != m.value.content_hash;
  }
  return false;
}

void Relearner::on_trimmed(const consensus::Trimmed& trimmed) {
  for (std::uint64_t i = first_; i < next_; ++i) {
    const Place& each = place(i);
    if (each.assembly.complete() || raw(each.wanted.instance) >= trimmed.trimmed_below) continue;
    relearning_.lost.store(true, std::memory_order_release);  // pairs with the worker's acquire
  }
}

void Relearner::tick(Nanos now, consensus::Effects& effects) {
  if (relearning_.over.load(std::memory_order_acquire)) {  // pairs with the worker's release
    for (; first_ < next_; ++first_) place(first_) = {};
    deadline_ = kNever;
    return;
  }
  while (next_ - first_ < places_.size()) {
    Place& each = place(next_);
    if (!relearning_.wanted.pop(each.wanted)) break;
    ++next_;
  }
  tell(now);
  deadline_ = now + kLookAgain;
  pull(now, effects);
}

void Relearner::tell(Nanos now) {
  for (std::uint64_t i = first_; i < next_; ++i) {
    const Place& each = place(i);
    if (each.wanted.early && (i != first_ || !each.assembly.complete())) continue;
    if (!each.assembly.complete()) return;
    CHECK(relearning_.values.push({consensus::DeliveryKind::kDecided, each.wanted.instance,
                                   each.assembly.value(), each.assembly.bytes(), now}));
    for (std::uint64_t to = i; to > first_; --to) place(to) = std::move(place(to - 1));
    place(first_++) = {};
  }
}

/// How many frames the answer takes, as far as is known.
std::uint32_t Relearner::fragments_of(const Place& place) const {
  const std::uint64_t missing = place.assembly.missing();
  return missing == ~std::uint64_t{0} ? fragments_usual_
                                      : static_cast<std::uint32_t>(std::popcount(missing));
}

/// The first ones first, and no more at once than receive buffers hold.
void Relearner::pull(Nanos now, consensus::Effects& effects) {
  std::array<consensus::PullEntry, consensus::Relearning::kWantedMax> list;
  std::array<Place*, consensus::Relearning::kWantedMax> pulled;
  std::uint32_t count = 0;
  std::uint32_t asked = 0;  // fragments
  if (effects.room() == 0) return;
  const std::uint32_t turn = acceptor_turn_;
  for (std::uint64_t i = first_; i < next_; ++i) {
    Place& each = place(i);
    if (each.assembly.complete()) continue;
    const std::uint32_t fragments = fragments_of(each);
    if (asked != 0 && asked + fragments > consensus::kAskedMax) break;
    asked += fragments;
    if (each.pull_at > now) continue;
    each.pull_at = now + std::min(kRelearnAgain << std::min(each.pulls, 4u), kRelearnAgainMax);
    // What an earlier acceptor left unanswered says nothing against the present one.
    if (each.pulls++ > 0 && each.acceptor_turn == turn) acceptor_turn_ = turn + 1;
    pulled[count] = &each;
    list[count++] = {raw(each.wanted.instance), each.assembly.missing()};
  }
  if (count == 0) return;
  for (Place* each : std::span(pulled).first(count)) each->acceptor_turn = acceptor_turn_;
  const std::size_t acceptor = (self_ + acceptor_turn_) % configuration_.acceptors.size();
  const std::span entries = std::span(list).first(count);
  consensus::Outgoing& out =
      effects.send_now(configuration_.acceptors[acceptor].endpoint, consensus::MessageType::kPull,
                       sizeof(consensus::Pull) + entries.size_bytes());
  auto& m = *reinterpret_cast<consensus::Pull*>(out.message());
  m = {static_cast<std::uint8_t>(consensus::PullKind::kValue), 0, static_cast<std::uint16_t>(count),
       0ull};
  std::copy(entries.begin(), entries.end(), reinterpret_cast<consensus::PullEntry*>(&m + 1));
}

}  // namespace annulus::recovery
