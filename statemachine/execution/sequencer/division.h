// What a replica holds of a divided state. That is part of the state: an empty one is of all
// partitions, and becomes one of fewer or of more by an ordered command, which replicas propose
// when the members say so (consensus/membership/partitions.h). So whoever executes the order, from
// wherever on, holds the same keys at the same instance. A command counts the merges before it, and
// is ignored if the network has delayed it beyond the next one.
#pragma once

#include <cstdint>
#include <memory>
#include <span>
#include <vector>

#include "statemachine/execution/execution_context.h"
#include "statemachine/execution/sequencer/internal_proposal.h"

namespace annulus::statemachine {

class Division {
 public:
  /// It keeps the context's services, ownership and held partitions in step. A service that cannot
  /// be divided and that other replicas hold is replaced by one that refuses all commands.
  Division(ExecutionContext& context, consensus::PartitionBoard& board);

  /// Proposes to divide or to merge the state, if that is due. Returns when to be called again.
  Nanos poll(InternalProposal& proposal, Nanos now);

  /// Whether a command is a kDivide that would change the state.
  bool is_due(const Command& command) const;
  /// Whether the replica knows its own role in a command for which is_due() is true.
  bool can_execute(const Command& command) const;
  /// Executes any kDivide, and returns is_due(). If that is true, the workers must be idle and
  /// the whole state must be loaded.
  bool execute(const Command& command, consensus::Instance instance);

  /// Unless this is kNothing, the engine must not go on with the order.
  StorageLink::Need need() const { return need_; }
  /// Whether a unit is one of the givers', while their root is needed.
  bool takes(std::uint32_t unit) const { return holds(givers_, context_.storage.units.name(unit)); }
  /// Holds the givers' partitions from now on, whose units are still to be loaded.
  Status merge(std::span<const std::byte> givers_directory);
  /// The held partitions, or none while the state has one partition and has never been split.
  consensus::PartitionMask reported() const {
    return is_unsplit() ? consensus::PartitionMask{} : held_;
  }
  bool can_merge() const { return board_.merges().is_possible; }

  /// The state was replaced by one as of `instance`: services hold what it says.
  void follow_state(consensus::Instance instance);

 private:
  bool is_unsplit() const { return context_.held_partitions() == consensus::kAllPartitions; }
  void publish(consensus::Instance instance);
  const DivideState* parse(const Command& command) const;
  bool knows_side(const DivideState& body) const;
  consensus::PartitionMask side_after(const DivideState& body) const;
  bool prepare_services(consensus::PartitionMask side);
  void divide(consensus::PartitionMask side, consensus::Instance instance);
  void begin_merge(const DivideState& body, consensus::Instance instance);
  bool holds(consensus::PartitionMask partitions, ClassId id) const;
  void keep_answers_of(bool is_held, consensus::PartitionMask partitions);

  ExecutionContext& context_;
  std::vector<std::unique_ptr<Service>> refusing_;  // by service
  consensus::PartitionBoard& board_;
  consensus::PartitionMask held_{};
  StorageLink::Need need_ = StorageLink::Need::kNothing;
  consensus::PartitionMask givers_{};
  Nanos propose_at_ = kNever;
};

}  // namespace annulus::statemachine
