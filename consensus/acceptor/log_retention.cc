#include "consensus/acceptor/log_retention.h"

#include <algorithm>

namespace annulus::consensus {

Instance trim_point(const Configuration& configuration, std::span<const LearnerProgress> held) {
  const auto& learners = configuration.learners;
  Instance point{~std::uint64_t{0}};
  for (const LearnerMember& one : learners) {
    if (one.id == kNoNode) continue;
    Instance highest = kFirstInstance;
    Instance second = kFirstInstance;
    std::uint32_t replicas = 0;
    for (std::size_t i = 0; i < learners.size(); ++i) {
      const Instance below = held[i].below();
      if (learners[i].side() != one.side() || !counts(learners[i], below)) continue;
      ++replicas;
      second = std::max(second, std::min(highest, below));
      highest = std::max(highest, below);
    }
    point = std::min(point, replicas == 1 ? highest : second);
  }
  return point == Instance{~std::uint64_t{0}} ? kFirstInstance : point;
}

void LogRetention::on_report(std::uint32_t learner, Instance delivered_below, bool lacks_state,
                             Nanos now, bool is_losing) {
  Report& report = reports_[learner];
  const bool has_moved = delivered_below != report.below || lacks_state != report.lacks_state;
  report = {.below = delivered_below,
            .lacks_state = lacks_state,
            .lags = delivered_below + kUndecidedMax < window_.chosen_below(),
            .is_losing = is_losing,
            .heard_at = now,
            .moved_at = has_moved ? now : report.moved_at};
}

bool LogRetention::has_two_current_peers(std::uint32_t learner, Nanos now) const {
  const auto& learners = configuration_.learners;
  std::uint32_t current = 0;
  for (std::uint32_t i = 0; i < learners.size(); ++i) {
    const Report& report = reports_[i];
    const bool is_peer = i != learner && learners[i].side() == learners[learner].side();
    const bool is_heard = report.below != Instance{} && now - report.heard_at < kSecond;
    current += is_peer && is_heard && !report.lacks_state && !report.lags ? 1 : 0;
  }
  return current >= 2;
}

Instance LogRetention::needed_for_catching_up(Nanos now) const {
  constexpr std::uint32_t kGainRequiredFrom = 60;  // percent
  constexpr std::uint32_t kProgressRequiredFrom = 70;
  Instance needed{~std::uint64_t{0}};
  for (std::uint32_t i = 0; i < configuration_.learners.size(); ++i) {
    const Report& report = reports_[i];
    const Nanos since = full_ < kProgressRequiredFrom ? report.heard_at : report.moved_at;
    if (report.below < window_.trimmed_below() || now - since >= kSecond) continue;
    const bool is_worth_space = full_ < kGainRequiredFrom || !report.is_losing;
    const bool is_kept =
        (report.lags || report.lacks_state) && (is_worth_space || !has_two_current_peers(i, now));
    if (is_kept) needed = std::min(needed, report.below);
  }
  return needed;
}

Instance LogRetention::trim_limit(Nanos now) const {
  return std::min(
      {trim_point(configuration_, held_), window_.chosen_below(), needed_for_catching_up(now)});
}

bool LogRetention::can_restart(std::uint32_t learner) const {
  const Instance held = held_below(learner);
  return held >= window_.trimmed_below() && counts(configuration_.learners[learner], held);
}

NodeId LogRetention::blocking_replica() const {
  NodeId found = kNoNode;
  Instance highest{};
  for (std::uint32_t i = 0; i < configuration_.learners.size(); ++i) {
    const Instance held = held_below(i);
    if (!counts(configuration_.learners[i], held) || held > window_.trimmed_below()) continue;
    if (held > highest) found = configuration_.learners[i].id;
    highest = std::max(highest, held);
  }
  return found;
}

/// Replicas take turns for as long as they can: two that share a disk and write at once need a
/// third more of the log.
void LogRetention::request_checkpoints(std::uint32_t full, Nanos now, Effects& effects) {
  constexpr std::uint32_t kTurn = 20;
  constexpr std::uint32_t kAllAtTrimPoint = 50;  // The replica whose turn it is may be dead.
  constexpr std::uint32_t kAll = 75;
  constexpr Nanos kAgain = 50 * kMillisecond;
  constexpr Nanos kGone = 3 * kSecond;  // Replicas report their checkpoints once a second.
  if (now < request_at_) return;
  request_at_ = now + kAgain;
  full_ = full;
  const auto& learners = configuration_.learners;
  for (std::uint32_t i = 0; i < learners.size() && effects.room() > 1; ++i) {
    if (learners[i].id == kNoNode) continue;
    const Instance held = held_below(i);
    // A newer checkpoint frees nothing while the log is kept for a replica that is behind it.
    bool turn = full >= kTurn && held <= needed_for_catching_up(now);
    const bool anyway = full >= (held <= window_.trimmed_below() ? kAllAtTrimPoint : kAll);
    std::uint32_t copies = 0;  // of its state, on disks
    for (std::uint32_t other = 0; other < learners.size(); ++other) {
      const Instance others = held_below(other);
      const bool like = learners[other].side() == learners[i].side();
      if (!like || !counts(learners[other], others)) continue;
      turn = turn && (anyway || held < others || (held == others && i <= other));
      copies += can_restart(other) && held_[other].silence(now) < kGone ? 1 : 0;
    }
    const bool needed =
        !counts(learners[i], held) || (held < window_.trimmed_below() && copies < 2);
    const bool moves = learners[i].moves() && held < configuration_.from;
    if (!turn && !needed && !moves) continue;
    effects.send_now(learners[i].endpoint, MessageType::kHold,
                     Hold{raw(held) + 1, turn ? std::min(full, 100u) : 0});
  }
}

}  // namespace annulus::consensus
