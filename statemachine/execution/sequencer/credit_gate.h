// Passes the ordered writes of a divided cluster through the SharedCredit, so that a write to
// several groups of replicas is executed by all of them or by none. Every group spends the same
// credit on the same writes, including those that do not concern it. The sequencer's core owns it.
#pragma once

#include <cstdint>
#include <span>
#include <vector>

#include "statemachine/batch/write_demand.h"
#include "statemachine/execution/execution_context.h"

namespace annulus::statemachine {

class CreditGate {
 public:
  /// What this group does with a write.
  enum class Verdict : std::uint8_t {
    kOrdinary,   // It executes the write with its own checks, if it has any part in it.
    kCredited,   // All groups have admitted it; see SharedCommand::is_credited.
    kWait,       // See SharedCredit::Verdict.
    kNoSpace,    // All groups refuse it.
    kUnbounded,  // See WriteDemand::needs_one_group.
  };
  /// What a batch with an index needs.
  enum class Review : std::uint8_t {
    kNothing,
    kCredit,      // All of its writes can be admitted, and take_reviewed() does that.
    kClassifier,  // Its writes have to be judged one by one.
  };

  explicit CreditGate(ExecutionContext& context)
      : context_(context),
        credit_(context.state.credit),
        finder_(context.make_router(), context.layout) {}

  /// Whether the writes of a batch with this mask have to pass. They must reach every group.
  bool applies_to(consensus::PartitionMask mask) const {
    return context_.has_shared_credit() && contains(mask, context_.all_partitions());
  }

  /// Judges the next write of its session.
  Verdict judge(const CommandHeader& header, const AtomicCommand& write);
  /// Whether a write has come too early because its session waits for credit.
  bool holds_back(const CommandHeader& write);

  /// Takes a batch whose index declares the right classes, and whose writes are all new. It changes
  /// no state.
  Review review(std::span<const std::byte> batch, const BatchIndex& index);
  /// Admits the batch of the last review(), which the descriptor describes.
  void take_reviewed(Descriptor& descriptor);

 private:
  bool is_named(std::uint64_t session) const;
  bool lacks_reserve(std::uint8_t service) const;

  const ExecutionContext& context_;
  SharedCredit& credit_;
  DemandFinder finder_;
  // The last review() has found these.
  std::vector<Charge> charges_;
  std::vector<std::uint32_t> credited_;  // ascending indices of commands
};

}  // namespace annulus::statemachine
