// Compares the state hashes of this replica with those of the other replicas of its partitions
// (protocol.md T24). The worker takes the samples (statemachine/storage/state_auditor.h). Pure; the
// replica's network stage owns it.
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <utility>

#include "consensus/effects.h"
#include "consensus/ring.h"
#include "consensus/verification/state_exchange.h"
#include "consensus/wire/port.h"
#include "dataplane/counters.h"

namespace annulus::consensus {

enum class ComparisonCounter : std::uint8_t {
  kMatches,     // samples of peers that were equal to this replica's
  kMismatches,  // and those that were not
  kDiffering,   // peers that had a mismatch since they or this replica started
  kOutvoted,    // 1: a majority of the replicas agreed on another hash, and this one has stopped
  kDisputed,    // 1: it differs from a peer, no majority has sided with it, and it does not answer
  kCount,
};

class StateComparison {
 public:
  /// So many samples of each replica are kept. One that lags further is compared once it is near.
  static constexpr std::uint32_t kSamplesKept = 32;
  /// The latest sample is repeated, for peers that have restarted or lost it.
  static constexpr Nanos kRepeatEvery = kSecond;

  struct Mismatch {
    Endpoint peer;
    Instance instance{};
  };

  /// `self` is the replica's index among the learners.
  /// `was_disputed` says that is_disputed() was true, or the replica outvoted, before its restart.
  StateComparison(const Configuration& configuration, std::uint32_t self,
                  bool was_disputed = false);

  void on_own(const StateSample& sample);
  void on_peer(const Received& in);
  /// The operator has chosen the replica whose state counts. Only a disputed replica obeys.
  void on_survivor(NodeId survivor);
  /// Once a turn, with room for a frame to each learner.
  void tick(Nanos now, Effects& effects);
  Nanos deadline() const { return send_at_; }

  /// The replica differs from a peer, and nothing has shown yet which of the two is right.
  bool is_disputed() const { return is_disputed_; }
  /// The instance at which more than half of the replicas of these partitions had the same hash, or
  /// the survivor had one, and this replica had another.
  std::optional<Instance> outvoted_at() const { return outvoted_at_; }
  /// Returns each peer once that is newly found to differ.
  std::optional<Mismatch> take_mismatch();
  dataplane::Counters<ComparisonCounter>& counters() { return counters_; }

 private:
  struct Replica {
    std::uint64_t epoch = 0;  // of the start that the samples are from
    std::array<StateSample, kSamplesKept> samples{};
    std::uint64_t count = 0;
    Instance differs_at{};
    bool differs = false;
    bool reported = false;
    bool is_overruled = false;  // A majority or the operator has sided against this start of it.

    const StateSample& latest() const { return samples[(count - 1) % kSamplesKept]; }
    void add(const StateSample& sample) { samples[count++ % kSamplesKept] = sample; }
    /// The sample of the same state as `other`, or null.
    const StateSample* find(const StateSample& other) const;
  };

  bool is_peer(std::uint32_t learner) const;
  void compare(const StateSample& own, std::uint32_t peer, const StateSample& theirs);
  void on_match(const StateSample& own, std::uint32_t peer);
  std::uint32_t group_size() const;
  std::uint32_t votes_for(const StateSample& own, std::uint64_t hash) const;
  void overrule(std::uint32_t peer);
  void count_differing();

  const Configuration& configuration_;
  const std::uint32_t self_;
  std::array<Replica, kLearnersMax> replicas_{};
  /// Since when each peer has differed without a decision. A restart of the peer decides nothing.
  std::array<std::optional<Instance>, kLearnersMax> disputed_since_{};
  Instance confirmed_through_{};  // A majority had this replica's hash at this instance.
  bool inherits_dispute_;
  bool is_disputed_ = false;
  std::optional<Instance> outvoted_at_;
  Nanos send_at_ = kNever;
  /// A standby has no vote, and gets the sample that matches its own in return.
  std::optional<std::pair<Endpoint, StateSample>> for_standby_;
  dataplane::Counters<ComparisonCounter> counters_;
};

}  // namespace annulus::consensus
