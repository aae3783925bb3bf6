#include "consensus/verification/state_comparison.h"

#include <algorithm>
#include <utility>

#include "consensus/wire/check_messages.h"
#include "dataplane/counter_names.h"

namespace annulus::consensus {

/// The newest counts, because a faulty service can change its state without a further instance.
const StateSample* StateComparison::Replica::find(const StateSample& other) const {
  for (std::uint64_t age = 1; age <= std::min<std::uint64_t>(count, kSamplesKept); ++age) {
    const StateSample& each = samples[(count - age) % kSamplesKept];
    const bool overlaps = each.from <= other.through && other.from <= each.through;
    if (overlaps && each.partitions == other.partitions) return &each;
  }
  return nullptr;
}

StateComparison::StateComparison(const Configuration& configuration, std::uint32_t self,
                                 bool was_disputed)
    : configuration_(configuration), self_(self), inherits_dispute_(was_disputed) {
  // The members that a replica starts with may be outdated, so even a lone one waits for a sample.
  is_disputed_ = was_disputed;
  counters_[ComparisonCounter::kDisputed].set(is_disputed_);
}

bool StateComparison::is_peer(std::uint32_t learner) const {
  const auto& learners = configuration_.learners;
  return learner != self_ && learner < learners.size() && learners[learner].id != kNoNode &&
         learners[learner].partitions == learners[self_].partitions;
}

void StateComparison::on_own(const StateSample& sample) {
  // A majority's agreement with a hash says nothing about another one of the same instance.
  const StateSample* const earlier = replicas_[self_].find(sample);
  if (earlier != nullptr && earlier->hash != sample.hash) confirmed_through_ = {};
  replicas_[self_].add(sample);
  send_at_ = 0;
  for (std::uint32_t peer = 0; peer < kLearnersMax; ++peer) {
    const StateSample* const theirs = is_peer(peer) ? replicas_[peer].find(sample) : nullptr;
    if (theirs != nullptr) compare(sample, peer, *theirs);
  }
}

void StateComparison::on_peer(const Received& in) {
  const auto& m = message<StateHash>(in.frame);
  const StateSample theirs{Instance{m.from.get()}, Instance{m.through.get()},
                           PartitionMask{m.partitions.get()}, m.hash};
  if (in.sender() == kNoNode) {
    if (const StateSample* const own = replicas_[self_].find(theirs))
      for_standby_ = {in.from, *own};
    return;
  }
  const auto peer = configuration_.learner_index(in.sender());
  if (!peer || !is_peer(*peer)) return;
  Replica& replica = replicas_[*peer];
  // A peer that has restarted may have been given a sound state.
  if (replica.epoch != in.frame.header->sender_epoch) replica = {in.frame.header->sender_epoch};
  if (replica.count != 0 && replica.latest() == theirs) return;
  replica.add(theirs);
  if (const StateSample* const own = replicas_[self_].find(theirs)) compare(*own, *peer, theirs);
  count_differing();
}

void StateComparison::compare(const StateSample& own, std::uint32_t peer,
                              const StateSample& theirs) {
  if (own.hash == theirs.hash) return on_match(own, peer);
  counters_[ComparisonCounter::kMismatches].add();
  const Instance instance = std::max(own.from, theirs.from);
  Replica& replica = replicas_[peer];
  if (!std::exchange(replica.differs, true)) replica.differs_at = instance;
  if (instance <= confirmed_through_) overrule(peer);
  if (!replica.is_overruled && !disputed_since_[peer]) disputed_since_[peer] = instance;
  const bool is_outvoted = 2 * votes_for(own, theirs.hash) > group_size();
  if (is_outvoted) outvoted_at_ = instance;
  count_differing();
}

void StateComparison::on_match(const StateSample& own, std::uint32_t peer) {
  counters_[ComparisonCounter::kMatches].add();
  const auto is_covered = [&](std::uint32_t other) {
    return disputed_since_[other] && *disputed_since_[other] <= own.through;
  };
  if (is_covered(peer)) disputed_since_[peer].reset();
  if (2 * (1 + votes_for(own, own.hash)) > group_size()) {
    confirmed_through_ = std::max(confirmed_through_, own.through);
    inherits_dispute_ = false;
    for (std::uint32_t other = 0; other < kLearnersMax; ++other) {
      if (is_covered(other)) overrule(other);
    }
  }
  count_differing();
}

void StateComparison::on_survivor(NodeId survivor) {
  const std::optional<std::uint32_t> index = configuration_.learner_index(survivor);
  if (!is_disputed_ || !index || (*index != self_ && !is_peer(*index))) return;
  if (disputed_since_[*index]) {
    outvoted_at_ = disputed_since_[*index];
  } else if (*index == self_ || !inherits_dispute_) {
    inherits_dispute_ = false;
    for (std::uint32_t peer = 0; peer < kLearnersMax; ++peer) {
      if (peer != *index) overrule(peer);
    }
  }
  count_differing();
}

void StateComparison::overrule(std::uint32_t peer) {
  disputed_since_[peer].reset();
  replicas_[peer].is_overruled = true;
}

std::uint32_t StateComparison::group_size() const {
  std::uint32_t size = 1;
  for (std::uint32_t peer = 0; peer < kLearnersMax; ++peer) size += is_peer(peer) ? 1 : 0;
  return size;
}

/// Returns how many peers had this hash for the state of which `own` is a sample.
std::uint32_t StateComparison::votes_for(const StateSample& own, std::uint64_t hash) const {
  std::uint32_t votes = 0;
  for (std::uint32_t peer = 0; peer < kLearnersMax; ++peer) {
    const StateSample* const sample = is_peer(peer) ? replicas_[peer].find(own) : nullptr;
    votes += sample != nullptr && sample->hash == hash ? 1 : 0;
  }
  return votes;
}

void StateComparison::count_differing() {
  std::uint64_t differing = 0;
  inherits_dispute_ &= group_size() > 1;
  is_disputed_ = inherits_dispute_;
  for (std::uint32_t peer = 0; peer < kLearnersMax; ++peer) {
    if (!is_peer(peer)) disputed_since_[peer].reset();
    is_disputed_ |= disputed_since_[peer].has_value();
    differing += is_peer(peer) && replicas_[peer].differs ? 1 : 0;
  }
  counters_[ComparisonCounter::kDiffering].set(differing);
  counters_[ComparisonCounter::kOutvoted].set(outvoted_at_.has_value());
  counters_[ComparisonCounter::kDisputed].set(is_disputed_ && !outvoted_at_);
}

std::optional<StateComparison::Mismatch> StateComparison::take_mismatch() {
  if (counters_[ComparisonCounter::kDiffering].get() == 0) return {};
  for (std::uint32_t peer = 0; peer < kLearnersMax; ++peer) {
    Replica& replica = replicas_[peer];
    if (!is_peer(peer) || !replica.differs || std::exchange(replica.reported, true)) continue;
    return Mismatch{configuration_.learners[peer].endpoint, replica.differs_at};
  }
  return {};
}

void StateComparison::tick(Nanos now, Effects& effects) {
  const auto send = [&](const Endpoint& to, const StateSample& sample) {
    effects.send_now(
        to, MessageType::kStateHash,
        StateHash{raw(sample.from), raw(sample.through), raw(sample.partitions), sample.hash});
  };
  if (for_standby_) [[unlikely]] {
    send(for_standby_->first, for_standby_->second);
    for_standby_.reset();
  }
  if (now < send_at_) return;
  send_at_ = now + kRepeatEvery;
  count_differing();  // A peer may have been removed.
  for (std::uint32_t peer = 0; peer < kLearnersMax; ++peer) {
    if (is_peer(peer)) send(configuration_.learners[peer].endpoint, replicas_[self_].latest());
  }
}

}  // namespace annulus::consensus

COUNTER_NAMES(consensus::ComparisonCounter, "matches", "mismatches", "differing", "outvoted",
              "disputed");
