// What a replica holds of a divided state. That is part of the state: an empty one is of all
// partitions, and becomes one of fewer by an ordered command, which replicas propose when the
// members have a border within what they hold (consensus/partitions.h). So whoever executes the
// order, from wherever on, lets go of the same keys at the same instance. Part of the worker.
#pragma once

#include <cstdint>
#include <memory>
#include <vector>

#include "statemachine/execution/own_value.h"
#include "statemachine/partition_map.h"
#include "statemachine/session_table.h"

namespace annulus::statemachine {

class Division {
 public:
  /// `starts` and `services` are by id. Where others come to hold a service that cannot be divided,
  /// it puts one in its place that refuses all commands.
  Division(std::uint32_t partitions, std::vector<PartitionStarts> starts,
           std::vector<Service*>& services, SessionTable& sessions,
           consensus::PartitionBoard& board);

  consensus::PartitionMask held() const { return held_; }
  /// Proposes to divide the state, if that is due.
  void poll(OwnValue& proposal, Nanos now) const;

  /// Whether a command is a kDivide that would change what is held.
  bool divides(const Command& command) const { return borders_within(command) != 0; }
  /// Of such a one: whether the replica has heard yet which side is its own.
  bool knows_side(const Command& command) const;
  /// Executes it then, while nothing else is, and all of the state is here.
  void divide(const Command& command, consensus::Instance instance);

  /// The state was replaced: services hold what it says.
  void follow_state();

 private:
  std::uint64_t borders_within(const Command& command) const;

  const consensus::PartitionMask all_;
  const std::vector<PartitionStarts> starts_;
  std::vector<Service*>& executing_;
  const std::vector<Service*> services_;
  std::vector<std::unique_ptr<Service>> refusing_;  // in place of these
  SessionTable& sessions_;
  consensus::PartitionBoard& board_;
  consensus::PartitionMask held_{};
};

}  // namespace annulus::statemachine
