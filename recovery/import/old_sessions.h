// Reads the session table of checkpoint versions up to 3, in which each session had a window of
// cached answers behind its record, and converts it for the engine. OldCheckpoint uses it.
#pragma once

#include <cstddef>
#include <cstdint>
#include <span>
#include <vector>

#include "statemachine/storage/engine_state.h"

namespace annulus::recovery {

class OldSessions {
 public:
  /// `partitions` is the number of the cluster's partitions, and 1 if its state is not divided.
  explicit OldSessions(std::uint32_t partitions) : partitions_(partitions) {}

  /// Takes the table's segments in any order.
  Status add(std::span<const std::byte> segment);
  bool has_root() const { return has_root_; }

  /// Puts everything but the answers into a state that has just been cleared.
  Status restore(statemachine::EngineState& state) const;
  /// Caches the answers that clients may still ask for. The sessions must be those of this table.
  void restore_answers(statemachine::AnswerCache& cache) const;

 private:
  bool add_root(std::span<const std::byte> content);
  bool add_records(std::uint32_t group, std::span<const std::byte> content);
  bool add_record(std::span<const std::byte> bytes);

  const std::uint32_t partitions_;
  bool has_root_ = false;
  std::uint64_t ever_opened_ = 0;
  statemachine::EngineState::Held held_{consensus::kAllPartitions};
  std::vector<statemachine::LimitEntry> limits_;
  std::vector<statemachine::SessionMemory::Kind> slab_segments_;
  std::vector<statemachine::SessionRecord> records_;
  std::vector<std::vector<std::byte>> piece_segments_;
  std::vector<statemachine::CachedAnswer> answers_;
  std::vector<std::byte> replies_;  // of answers_, one after another
};

}  // namespace annulus::recovery
