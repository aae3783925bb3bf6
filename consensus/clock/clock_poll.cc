#include "consensus/clock/clock_poll.h"

#include <algorithm>

#include "consensus/wire/clock_messages.h"

namespace annulus::consensus {

void ClockPoll::on_configuration(const Configuration& members) {
  CHECK(members.acceptors.size() <= kAcceptorsMax);
  std::array<Witness, kAcceptorsMax> next{};
  for (std::size_t i = 0; i < members.acceptors.size(); ++i) {
    for (const Witness& known : witnesses()) {
      if (known.member.id == members.acceptors[i].id) next[i] = known;
    }
    next[i].member = members.acceptors[i];
  }
  witnesses_ = next;
  count_ = members.acceptors.size();
  ++version_;
}

bool ClockPoll::on_frame(const Received& in) {
  if (in.type != MessageType::kClockAnswer) return false;
  const auto& answer = message<ClockAnswer>(in.frame);
  if (answer.asked_at_us == ClockAnswer::kWantsTick) {
    is_tick_requested_ = true;
    return true;
  }
  const auto asked_at_us = static_cast<std::int64_t>(answer.asked_at_us.get());
  const auto calendar_us = static_cast<std::int64_t>(answer.calendar_us.get());
  const std::int64_t now_us = host_.steady_us();
  for (Witness& witness : std::span(witnesses_).first(count_)) {
    // A duplicate, or an answer that a later one has overtaken, may show a clock that was set
    // since.
    const bool is_new = witness.asked_at_us < asked_at_us && asked_at_us <= now_us;
    if (witness.member.id != in.sender() || !is_new) continue;
    // The acceptor has read its clock between the question and now. Both ends are rounded outward.
    witness.reading = {(calendar_us - now_us) / 1'000 - 1, (calendar_us - asked_at_us) / 1'000 + 1};
    witness.asked_at_us = asked_at_us;
    witness.expires_in_round = round_ + kRoundsValid;
    ++version_;
  }
  return true;
}

Nanos ClockPoll::poll(Nanos now, Effects& effects) {
  const auto due = [this] { return is_hurried_ ? std::min(round_at_, repeat_at_) : round_at_; };
  if (now < due()) return due();
  if (now >= round_at_) {
    round_at_ = now + kInterval;
    ++round_;
    ++version_;
  }
  repeat_at_ = now + kHurriedInterval;
  const auto now_us = static_cast<std::uint64_t>(host_.steady_us());
  for (const Witness& witness : witnesses()) {
    ClockAsk ask{.asked_at_us = now_us};
    if (cluster_base_ && is_valid(witness)) {
      ask.skew_ms =
          static_cast<std::uint64_t>(-witness.reading.distance_to(*cluster_base_ + lead_ms_));
      ask.has_skew = 1;
    }
    effects.send_now(witness.member.endpoint, MessageType::kClockAsk, ask);
  }
  return due();
}

MajorityTime ClockPoll::time_since(std::int64_t asked_at_us) const {
  std::array<ClockRange, kAcceptorsMax> readings{};
  std::size_t valid = 0;
  for (const Witness& witness : witnesses()) {
    if (!is_valid(witness) || witness.asked_at_us < asked_at_us) continue;
    readings[valid++] = witness.reading;
  }
  return majority_time(std::span(readings).first(valid), count_ / 2 + 1);
}

}  // namespace annulus::consensus
