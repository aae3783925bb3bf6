#include "consensus/proposer/repliers.h"
#include "consensus/membership/partitions.h"

#include <algorithm>
#include <utility>
#include <vector>

namespace annulus::consensus {
namespace {

/// A suspected replica is avoided for this many timeouts, and four times longer after each trial.
constexpr Nanos kAvoidedTimeouts = 4;
constexpr Nanos kAvoidedGrowth = 4;

/// The trial of a dead replica may hold the client up for a timeout, so on a slow network trials
/// must be rarer.
Nanos avoided_max(Nanos timeout) { return std::max(200 * kMillisecond, 16 * timeout); }

}  // namespace

Repliers::Repliers(const Configuration& configuration, PartitionMask partitions, bool divided,
                   const dataplane::Transport* transport)
    : configuration_(configuration),
      partitions_(partitions),
      divided_(divided),
      rotation_(transport) {
  on_configuration();
  CHECK(!candidates().empty());
}

void Repliers::on_configuration() {
  std::vector<std::uint16_t> found;
  for (std::size_t i = 0; i < configuration_.learners.size(); ++i) {
    const LearnerMember& learner = configuration_.learners[i];
    const PartitionMask served = configuration_.merge.outcome_for(learner.partitions);
    const bool holds = divided_ ? served != PartitionMask{} : contains(served, partitions_);
    if (learner.id != kNoNode && holds) found.push_back(static_cast<std::uint16_t>(i));
  }
  // If nobody holds all of the partitions any more, replies resume when somebody does.
  if (!found.empty()) rotation_.assign(std::move(found), configuration_);
}

PartitionMask Repliers::held_by(std::uint16_t candidate) const {
  if (!divided_ || candidate >= configuration_.learners.size()) return kAllPartitions;
  return configuration_.merge.outcome_for(configuration_.learners[candidate].partitions);
}

std::vector<std::uint16_t> Repliers::candidates_for(PartitionMask wanted) const {
  std::vector<std::uint16_t> found;
  for (const std::uint16_t candidate : candidates()) {
    if (intersects(held_by(candidate), wanted)) found.push_back(candidate);
  }
  if (found.empty()) found.assign(candidates().begin(), candidates().end());
  return found;
}

std::uint16_t Repliers::next(std::uint64_t sequence, Nanos timeout, Nanos now,
                             PartitionMask wanted) {
  const auto is_usable = [&](std::uint16_t one) {
    return replicas_[one].avoided_until <= now && will_hold(one, wanted);
  };
  const auto chosen = rotation_.next(is_usable, wanted);
  if (!chosen) return last_heard(kNobody, wanted);
  Replica& replica = replicas_[*chosen];
  if (replica.avoided_until != 0) {
    replica.avoided_for = std::min(kAvoidedGrowth * replica.avoided_for, avoided_max(timeout));
    replica.avoided_until = now + replica.avoided_for;
    replica.trial_sequence = sequence;
    replica.trial_until = now + timeout;
  }
  return *chosen;
}

/// A value that is sent during a split may be executed after it.
bool Repliers::will_hold(std::uint16_t candidate, PartitionMask wanted) const {
  return !divided_ || intersects(served_by(configuration_, candidate), wanted);
}

std::uint16_t Repliers::next_trusted(std::uint64_t sequence, Nanos timeout, Nanos now,
                                     PartitionMask wanted) {
  const auto trusted = rotation_.next(
      [&](std::uint16_t one) { return !suspects(one) && will_hold(one, wanted); }, wanted);
  return trusted ? *trusted : next(sequence, timeout, now, wanted);
}

std::uint16_t Repliers::for_query(std::uint16_t replier, std::uint32_t attempt,
                                  PartitionMask wanted) const {
  const std::vector<std::uint16_t> all = candidates_for(wanted);
  const auto first = static_cast<std::size_t>(std::ranges::find(all, replier) - all.begin());
  const std::uint16_t in_turn = all[(first + attempt) % all.size()];
  // The first query should succeed, so suspected replicas get their turn later.
  return attempt == 1 && suspects(in_turn) ? last_heard(replier, wanted) : in_turn;
}

bool Repliers::can_do_without(std::uint32_t replicas, PartitionMask wanted) const {
  std::uint64_t all = 0;
  std::uint64_t left = 0;
  for (const std::uint16_t candidate : candidates()) {
    const std::uint64_t held = raw(held_by(candidate)) & raw(wanted);
    all |= held;
    if ((replicas >> candidate & 1U) == 0) left |= held;
  }
  return left != 0 && left == all;
}

std::uint16_t Repliers::last_heard(std::uint16_t except, PartitionMask wanted) const {
  const auto heard_at = [&](std::uint16_t replica) {
    return replica == except ? Nanos{-1} : replicas_[replica].heard_at;
  };
  return std::ranges::max(candidates_for(wanted), {}, heard_at);
}

bool Repliers::suspect(std::uint16_t replica, Nanos timeout, Nanos now) {
  if (suspects(replica)) return false;
  Replica& state = replicas_[replica];
  state.avoided_for = kAvoidedTimeouts * timeout;
  state.avoided_until = now + state.avoided_for;
  return true;
}

bool Repliers::avoid(std::uint16_t replica, Nanos timeout, Nanos now) {
  std::uint32_t avoided = 1U << replica;
  for (const std::uint16_t candidate : candidates()) {
    if (suspects(candidate)) avoided |= 1U << candidate;
  }
  if (!can_do_without(avoided, held_by(replica))) return false;
  suspect(replica, timeout, now);
  return true;
}

void Repliers::on_reply(std::uint16_t replica, std::uint64_t sequence, bool in_time, Nanos now) {
  Replica& state = replicas_[replica];
  state.heard_at = now;
  const bool passed = sequence == state.trial_sequence && now <= state.trial_until;
  if (in_time || passed) state.avoided_until = 0;
}

}  // namespace annulus::consensus
