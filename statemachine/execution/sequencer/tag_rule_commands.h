// Executes the commands that list, measure and replace the tag rules. The rules change and all
// their keys move at one instance, while the workers are idle. The sequencer's core owns it.
#pragma once

#include <vector>

#include "statemachine/batch/tagged_service.h"
#include "statemachine/execution/execution_context.h"
#include "statemachine/execution/worker/service_caller.h"

namespace annulus::statemachine {

class TagRuleCommands {
 public:
  explicit TagRuleCommands(ExecutionContext& context) : context_(context) {}

  /// Whether it is a TagRuleCommand, in a cluster that can have rules at its feature level.
  bool accepts(const Command& command) const;
  /// Executes an accepted command. The reply is valid until the next call.
  Outcome execute(const Command& command);

 private:
  CommandStatus replace(TagRuleSet rules);
  void gather_answers();
  void require_images();

  ExecutionContext& context_;
  std::vector<std::byte> listed_;
  std::vector<MeasuredTagRule> measured_;
};

}  // namespace annulus::statemachine
