#include "consensus/verification/state_comparison.h"

#include <algorithm>
#include <utility>

#include "consensus/wire/check_messages.h"
#include "dataplane/counter_names.h"
#include "dataplane/defect.h"

namespace annulus::consensus {

const StateSample* StateComparison::Replica::find(const StateSample& other) const {
  for (std::uint64_t i = 0; i < std::min<std::uint64_t>(count, kSamplesKept); ++i) {
    const StateSample& each = samples[i];
    const bool overlaps = each.from <= other.through && other.from <= each.through;
    if (overlaps && each.partitions == other.partitions) return &each;
  }
  return nullptr;
}

bool StateComparison::is_peer(std::uint32_t learner) const {
  const auto& learners = configuration_.learners;
  return learner != self_ && learner < learners.size() && learners[learner].id != kNoNode &&
         learners[learner].partitions == learners[self_].partitions;
}

void StateComparison::on_own(const StateSample& sample) {
  replicas_[self_].add(sample);
  send_at_ = 0;
  for (std::uint32_t peer = 0; peer < kLearnersMax; ++peer) {
    const StateSample* const theirs = is_peer(peer) ? replicas_[peer].find(sample) : nullptr;
    if (theirs != nullptr) compare(sample, peer, *theirs);
  }
}

void StateComparison::on_peer(const Received& in) {
  const auto peer = configuration_.learner_index(in.sender());
  if (!peer || !is_peer(*peer)) return;
  Replica& replica = replicas_[*peer];
  // A peer that has restarted may have been given a sound state.
  if (replica.epoch != in.frame.header->sender_epoch) replica = {in.frame.header->sender_epoch};
  const auto& m = message<StateHash>(in.frame);
  const StateSample theirs{Instance{m.from.get()}, Instance{m.through.get()},
                           PartitionMask{m.partitions.get()}, m.hash};
  if (replica.count != 0 && replica.latest() == theirs) return;
  replica.add(theirs);
  if (const StateSample* const own = replicas_[self_].find(theirs)) compare(*own, *peer, theirs);
  count_differing();
}

void StateComparison::compare(const StateSample& own, std::uint32_t peer,
                              const StateSample& theirs) {
  if (own.hash == theirs.hash) return counters_[ComparisonCounter::kMatches].add();
  counters_[ComparisonCounter::kMismatches].add();
  const Instance instance = std::max(own.from, theirs.from);
  if (!std::exchange(replicas_[peer].differs, true)) replicas_[peer].differs_at = instance;
  count_differing();
  std::uint32_t replicas = 1;
  std::uint32_t votes = 0;
  for (std::uint32_t other = 0; other < kLearnersMax; ++other) {
    if (!is_peer(other)) continue;
    ++replicas;
    const StateSample* const sample = replicas_[other].find(own);
    votes += sample != nullptr && sample->hash == theirs.hash ? 1 : 0;
  }
  if (2 * votes <= replicas) return;
  if (DEFECT(kOutvotedReplicaAnswers)) return;
  outvoted_at_ = instance;
  counters_[ComparisonCounter::kOutvoted].set(1);
}

void StateComparison::count_differing() {
  std::uint64_t differing = 0;
  for (std::uint32_t peer = 0; peer < kLearnersMax; ++peer) {
    differing += is_peer(peer) && replicas_[peer].differs ? 1 : 0;
  }
  counters_[ComparisonCounter::kDiffering].set(differing);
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
  if (now < send_at_) return;
  send_at_ = now + kRepeatEvery;
  count_differing();  // A peer may have been removed.
  const StateSample& sample = replicas_[self_].latest();
  const StateHash m{raw(sample.from), raw(sample.through), raw(sample.partitions), sample.hash};
  for (std::uint32_t peer = 0; peer < kLearnersMax; ++peer) {
    if (!is_peer(peer)) continue;
    effects.send_now(configuration_.learners[peer].endpoint, MessageType::kStateHash, m);
  }
}

}  // namespace annulus::consensus

COUNTER_NAMES(consensus::ComparisonCounter, "matches", "mismatches", "differing", "outvoted");
