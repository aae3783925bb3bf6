// Executes the commands that list, measure and replace the tag rules. The rules change and all
// their keys move at one instance, while the workers are idle. The sequencer's core owns it.
#pragma once

#include <memory>
#include <vector>

#include "statemachine/batch/key_move.h"
#include "statemachine/execution/execution_context.h"
#include "statemachine/execution/sequencer/internal_proposal.h"
#include "statemachine/execution/worker/service_caller.h"

namespace annulus::statemachine {

class TagRuleCommands {
 public:
  explicit TagRuleCommands(ExecutionContext& context) : context_(context) {}

  /// Whether it is a TagRuleCommand, in a cluster that can have rules at its feature level.
  bool accepts(const Command& command) const;
  /// Executes an accepted command. The reply is valid until the next call.
  Outcome execute(const Command& command);
  /// Proposes to cancel a change whose client has fallen silent. Returns when to be called again.
  Nanos poll(InternalProposal& proposal, Nanos now);

 private:
  CommandStatus replace(TagRuleSet rules);
  Outcome take_step(const Command& command);
  CommandStatus raise_fence(const KeyMoveStep& step, std::span<const std::byte> rules);
  Outcome report(const KeyMoveStep& step);
  KeyMove& planned_move();
  CommandStatus commit(KeyMove& move, TagRuleSet rules, std::span<const std::byte> carried);
  void gather_answers();
  void require_images();

  ExecutionContext& context_;
  std::vector<std::byte> listed_;
  std::vector<MeasuredTagRule> measured_;
  KeyMoveSummary summary_;
  /// It follows from the fenced state, so a replica that has loaded that state makes it again.
  std::unique_ptr<KeyMove> move_;
  std::uint64_t planned_change_ = 0;
  TagRuleFence::Head timed_;  // the step after which the timer was started
  Nanos cancel_at_ = kNever;
};

}  // namespace annulus::statemachine
