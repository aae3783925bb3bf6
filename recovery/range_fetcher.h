// Fetches the ranges that a replica's worker wants (statemachine/range_recovery.h) from the
// replicas of the same partitions. Pure; on the core of the network stage.
//
// Rules:
// - A few are on their way at a time, each from the peer that has the fewest to send: so a slow one
//   sends less.
// - Each is asked of one peer, once. If that has none or falls silent, the worker hears so and
//   wants the range anew, as of then; the peer is avoided for a while. What has come stays.
// - Where even the best peer is one that failed, it may be far away: it gets more time.
// - The worker gets a copy once all up to its position is on its way there.
#pragma once

#include <array>
#include <optional>

#include "consensus/chunks.h"
#include "consensus/replica_recovery.h"

namespace annulus::recovery {

enum class RangeFetcherCounter : std::uint8_t {
  kAsked,
  kFetched,
  kBytes,
  kFailed,  // the peer had none, or fell silent
  kChunksPulledAgain,
  kCount,
};

class RangeFetcher {
 public:
  explicit RangeFetcher(const consensus::ReplicaRecovery::Setting& setting);

  void on_offer(const consensus::Received& in, Nanos now);
  void on_chunk(const consensus::Received& in, Nanos now);
  /// As ReplicaRecovery::tick(). Returns whether the worker was given something.
  bool tick(std::optional<consensus::Instance> position, Nanos now, consensus::Effects& effects,
            bool heard);
  Nanos deadline() const { return deadline_; }
  dataplane::Counters<RangeFetcherCounter>& counters() { return counters_; }

 private:
  enum class Stage : std::uint8_t { kFree, kAsking, kPulling, kOver };
  struct Place {
    Stage stage = Stage::kFree;
    consensus::RangeCopy copy;
    std::uint64_t image = 0;
    std::uint32_t peer = 0;  // among the learners
    Nanos begun_at = 0;
    Nanos ask_at = 0;
    Nanos heard_at = 0;
    consensus::ChunkPuller puller{consensus::kRangePlaces};
  };

  bool is_peer(std::uint32_t learner) const;
  void begin(Place& place, Nanos now);
  void ask(Place& place, Nanos now, consensus::Effects& effects, bool heard);
  void pull(Place& place, Nanos now, consensus::Effects& effects, bool heard);
  void fail(Place& place, Nanos now);
  Place* find(std::uint64_t image, Stage stage);

  const consensus::Configuration& configuration_;
  const std::uint32_t self_;
  consensus::StateExchange& exchange_;
  std::uint64_t image_;  // the last one that was named
  std::array<Place, consensus::kRangePlaces> places_;
  std::array<Nanos, consensus::kLearnersMax> avoided_until_{};
  Nanos patience_ = 1;  // times the usual
  Nanos deadline_ = kNever;
  dataplane::Counters<RangeFetcherCounter> counters_;
};

}  // namespace annulus::recovery
