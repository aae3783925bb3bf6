// Compares the state hashes of this replica with those of the other replicas of its partitions
// (protocol.md T24). The worker takes the samples (statemachine/storage/state_auditor.h). Pure; the
// replica's network stage owns it.
#pragma once

#include <array>
#include <cstdint>
#include <optional>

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
  StateComparison(const Configuration& configuration, std::uint32_t self)
      : configuration_(configuration), self_(self) {}

  void on_own(const StateSample& sample);
  void on_peer(const Received& in);
  /// Once a turn, with room for a frame to each learner.
  void tick(Nanos now, Effects& effects);
  Nanos deadline() const { return send_at_; }

  /// The instance at which more than half of the replicas of these partitions had the same hash,
  /// and this one had another.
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

    const StateSample& latest() const { return samples[(count - 1) % kSamplesKept]; }
    void add(const StateSample& sample) { samples[count++ % kSamplesKept] = sample; }
    /// The sample of the same state as `other`, or null.
    const StateSample* find(const StateSample& other) const;
  };

  bool is_peer(std::uint32_t learner) const;
  void compare(const StateSample& own, std::uint32_t peer, const StateSample& theirs);
  void count_differing();

  const Configuration& configuration_;
  const std::uint32_t self_;
  std::array<Replica, kLearnersMax> replicas_{};
  std::optional<Instance> outvoted_at_;
  Nanos send_at_ = kNever;
  dataplane::Counters<ComparisonCounter> counters_;
};

}  // namespace annulus::consensus
