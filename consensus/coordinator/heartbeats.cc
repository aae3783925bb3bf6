#include "consensus/coordinator/heartbeats.h"

#include <algorithm>

namespace annulus::consensus {
namespace {

/// How long a decision may wait for a proposal to ride on, if one is expected that soon.
constexpr Nanos kTellWithin = 20 * kMicrosecond;

}  // namespace

void Heartbeats::begin_term(Nanos now) {
  CHECK(term_.active());
  told_below_ = term_.decided_below;
  tell_by_ = kNever;
  gap_ = kBusySilence / 2;
  next_at_ = now;
  timer_.schedule(now);
}

void Heartbeats::on_sent(Nanos now) {
  gap_ = busy_silence_ / 2;
  next_at_ = now + gap_;
  timer_.schedule(next_at_);
}

void Heartbeats::on_proposed(Nanos now) {
  proposal_gap_ += (std::min(now - last_proposed_, kMillisecond) - proposal_gap_) / 8;
  last_proposed_ = now;
  if (told_below_ < term_.decided_below) counters_[CoordinatorCounter::kDecisionsPiggybacked].add();
  told_below_ = term_.decided_below;
  tell_by_ = kNever;
}

void Heartbeats::flush(Nanos now, Effects& effects) {
  DCHECK(term_.from <= told_below_ && told_below_ <= term_.decided_below);
  if (told_below_ == term_.decided_below) return;
  const bool expects_proposal = term_.next > term_.decided_below && proposal_gap_ < kTellWithin;
  if (expects_proposal && tell_by_ == kNever) tell_by_ = now + kTellWithin;
  if (expects_proposal && now < tell_by_) return timer_.schedule(tell_by_);
  counters_[CoordinatorCounter::kDecisionsFlushed].add();
  gap_ = std::max(busy_silence_ / 2, gap_min());
  send(/*direct=*/false, now, effects);
}

void Heartbeats::tick(const dataplane::LinkState& link, Nanos now, Effects& effects) {
  if (now >= next_at_) {
    counters_[CoordinatorCounter::kHeartbeats].add();
    // Acceptors expect a heartbeat within busy_silence_ of a proposal, however late that arrives.
    if (!link.holds(now)) gap_ = std::clamp(2 * gap_, gap_min(), gap_max_);
    send(/*direct=*/true, now, effects);
  }
  timer_.schedule(next_at_);
  if (told_below_ != term_.decided_below) timer_.schedule(tell_by_);
}

void Heartbeats::send(bool direct, Nanos now, Effects& effects) {
  DCHECK(term_.active());
  // It names twice the gap, because one heartbeat may be lost.
  const Decision m{to_wire(term_.decided()), static_cast<std::uint32_t>(2 * gap_ / kMicrosecond)};
  effects.send_to_all_now(MessageType::kDecision, m).direct = direct;
  told_below_ = term_.decided_below;
  tell_by_ = kNever;
  next_at_ = now + gap_;
  timer_.schedule(next_at_);
}

/// A takeover takes several times as long as a write, so heartbeats that are closer than one write
/// would hardly shorten an outage. Each of them costs a packet to every member and one back.
Nanos Heartbeats::gap_min() const { return std::min(term_.quorum_time, gap_max_); }

}  // namespace annulus::consensus
