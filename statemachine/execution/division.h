// What a replica holds of a divided state. That is part of the state: an empty one is of all
// partitions, and becomes one of fewer by an ordered command, which replicas propose when the
// members have a border within what they hold (consensus/partitions.h). So whoever executes the
// order, from wherever on, lets go of the same keys at the same instance.
#pragma once

#include <cstdint>
#include <memory>
#include <vector>

#include "statemachine/execution/execution_context.h"
#include "statemachine/execution/own_value.h"

namespace annulus::statemachine {

class Division {
 public:
  /// It keeps the context's services, ownership and held partitions in step. A service that cannot
  /// be divided and that other replicas hold is replaced by one that refuses all commands.
  Division(ExecutionContext& context, consensus::PartitionBoard& board);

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

  ExecutionContext& context_;
  std::vector<std::unique_ptr<Service>> refusing_;  // by service
  consensus::PartitionBoard& board_;
  consensus::PartitionMask held_{};
};

}  // namespace annulus::statemachine
