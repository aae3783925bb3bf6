// Gives ranges to replicas that fetch them (range_fetcher.h). Pure; on the core of the network
// stage.
//
// Rules:
// - The worker copies a range once it has come as far as the asker had, between two values, and
//   goes on. There is never a copy of more than is on its way.
// - A replica that lacks anything itself says so at once.
// - A copy goes when its asker wants another in its place, or has been silent for a while.
#pragma once

#include <map>
#include <optional>
#include <utility>

#include "consensus/chunks.h"
#include "consensus/replica_recovery.h"

namespace annulus::recovery {

enum class RangeSourceCounter : std::uint8_t { kCopies, kHadNone, kChunksSent, kCount };

class RangeSource {
 public:
  explicit RangeSource(const consensus::ReplicaRecovery::Setting& setting)
      : options_(setting.source),
        exchange_(setting.exchange),
        sender_(options_.chunk_bytes, options_.bytes_per_ms) {}

  void on_ask(const consensus::Received& in, Nanos now);
  void on_pull(const consensus::Received& in, Nanos now);
  /// As ReplicaRecovery::tick(). Returns whether the worker was asked for something.
  bool tick(std::optional<consensus::Instance> position, Nanos now, consensus::Effects& effects);
  Nanos deadline() const { return deadline_; }
  dataplane::Counters<RangeSourceCounter>& counters() { return counters_; }

 private:
  enum class Stage : std::uint8_t { kAsked, kCopying, kOver };
  struct Place {
    Stage stage = Stage::kAsked;
    consensus::RangeCopy copy;
    std::uint64_t name = 0;   // of that, for the worker
    std::uint64_t image = 0;  // and for the asker
    consensus::Endpoint to;
    Nanos used_at = 0;
    bool owed = false;  // an answer
  };

  void take_copies();
  void answer(Place& place, consensus::Effects& effects);

  const consensus::StateSourceOptions options_;
  consensus::StateExchange& exchange_;
  consensus::ChunkSender sender_;
  std::map<std::pair<std::uint32_t, std::uint8_t>, Place> places_;  // by asker, and its place
  std::uint64_t names_ = 0;
  Nanos deadline_ = kNever;
  dataplane::Counters<RangeSourceCounter> counters_;
};

}  // namespace annulus::recovery
