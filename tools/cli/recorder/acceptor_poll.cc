#include "tools/cli/recorder/acceptor_poll.h"

#include <algorithm>

namespace annulus::tools {

using consensus::Instance;

void AcceptorPoll::tick(const BackupStanding& standing, Instance next, Nanos now,
                        consensus::Effects& effects) {
  std::erase_if(answers_,
                [now](const Answer& each) { return now - each.asked_at > kAnswerLifetime; });
  if (now < ask_at_) return;
  ask_at_ = now + kInterval;
  ++rounds_;
  ++unanswered_;
  for (const consensus::Member& acceptor : members_.acceptors) {
    // An acceptor ignores a need that begins before its log.
    const Answer* const answer = answer_of(acceptor.endpoint);
    const bool has_next = answer != nullptr && answer->kept_from <= next;
    const Instance needed = has_next ? std::max(standing.last, answer->kept_from) : standing.last;
    const consensus::BackupAsk ask{static_cast<std::uint64_t>(now), raw(needed), raw(next),
                                   std::min(standing.age_us, consensus::kBackupAgeEnd - 1),
                                   standing.gaps};
    effects.send_now(acceptor.endpoint, consensus::MessageType::kBackupAsk, ask).is_datagram = true;
  }
}

void AcceptorPoll::on_answer(const consensus::Received& in, Nanos now) {
  const auto& m = consensus::message<consensus::BackupAnswer>(in.frame);
  if (m.asked_at > static_cast<std::uint64_t>(now)) return;
  const auto times = consensus::entries<consensus::DecisionTime>(m, m.count);
  unanswered_ = 0;
  std::erase_if(answers_, [&in](const Answer& each) { return each.from == in.from; });
  answers_.push_back({.from = in.from,
                      .node = in.sender(),
                      .epoch = in.frame.header->sender_epoch,
                      .asked_at = static_cast<Nanos>(m.asked_at.get()),
                      .received_at = now,
                      .kept_from = Instance{m.kept_from.get()},
                      .chosen_below = Instance{m.chosen_below.get()},
                      .times = {times.begin(), times.end()}});
}

const AcceptorPoll::Answer* AcceptorPoll::answer_of(const dataplane::Endpoint& acceptor) const {
  const auto found = std::ranges::find(answers_, acceptor, &Answer::from);
  return found == answers_.end() ? nullptr : &*found;
}

Instance AcceptorPoll::chosen_below() const {
  Instance below{};
  for (const Answer& each : answers_) below = std::max(below, each.chosen_below);
  return below;
}

Instance AcceptorPoll::timed_below() const {
  // The first to answer may have restarted, and so have forgotten the times.
  constexpr std::int64_t kRoundsForAll = 25;
  if (!has_all() && rounds_ < kRoundsForAll) return {};
  Instance below = chosen_below();
  for (const Answer& each : answers_) {
    const Instance told{each.times.back().below.get()};
    if (told < each.chosen_below) below = std::min(below, told);
  }
  return below;
}

Nanos AcceptorPoll::decided_at(Instance instance, Nanos now) const {
  Nanos at = now;
  for (const Answer& each : answers_) {
    const auto time = std::ranges::find_if(
        each.times, [instance](const auto& one) { return one.below > raw(instance); });
    if (time == each.times.end()) continue;
    at = std::min(at, each.received_at - static_cast<Nanos>(time->age_us.get()) * kMicrosecond);
  }
  return at;
}

std::optional<Nanos> AcceptorPoll::undecided_at(Instance next) const {
  if (!has_majority() || chosen_below() != next) return std::nullopt;
  return std::ranges::min_element(answers_, {}, &Answer::asked_at)->asked_at;
}

}  // namespace annulus::tools
