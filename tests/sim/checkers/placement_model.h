// Follows the splits, merges and changes of the tag rules in the decided order. It tells the replay
// where the borders and the keys are, and which batches the replicas must skip.
#pragma once

#include <cstdint>
#include <span>

#include "statemachine/batch/key_move.h"
#include "statemachine/partition_map.h"

namespace annulus::sim {

class PlacementModel {
 public:
  /// It gives the map each new set of rules. The map is null if the state is not divided.
  explicit PlacementModel(statemachine::PartitionMap* map) : map_(map) {}

  void on_division(const statemachine::DivideState& division);
  /// The command is a replica's, or its session has admitted it.
  void on_tag_command(std::span<const std::byte> body, bool is_of_replica);

  /// No replica holds both sides of these.
  std::uint64_t borders() const { return borders_; }
  bool is_divided() const { return borders_ > 1; }  // No border lies before the first slice.
  bool skips_writes(consensus::PartitionMask batch) const;

 private:
  void commit(const statemachine::TagRuleSet& rules);

  statemachine::PartitionMap* const map_;
  std::uint64_t borders_ = 0;
  std::uint16_t merges_ = 0;
  std::uint16_t version_ = 0;
  // These describe the change that is under way, unless its id is 0.
  std::uint64_t change_ = 0;
  std::uint32_t steps_ = 0;
  statemachine::TagRuleSet next_;
};

}  // namespace annulus::sim
