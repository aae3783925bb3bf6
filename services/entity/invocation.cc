#include "services/entity/invocation.h"

namespace annulus::statemachine::entity {

void Invocation::refuse_write(const char* method) {
  refuse(CommandStatus::kFailed,
         std::string("the command calls ") + method +
             ", but target() says that it only reads. Return Target::write() for it");
}

void Invocation::require_rule(const char* method, bool (Rules::*rule)() const) {
  if ((rules.*rule)()) return;
  refuse(CommandStatus::kFailed,
         std::string(method) + " needs feature level " +
             std::to_string(consensus::first_level_with(rule)) +
             ": run `annulus cluster upgrade` once all nodes have this release");
}

std::string Invocation::describe_growth() const {
  return "it adds more than " + std::to_string(growth_max) +
         " bytes to the state. Divide the work, or use Target::allow_growth() for a command";
}

std::string Invocation::describe_size(const char* what, std::size_t bytes, std::size_t bytes_max) {
  return std::string(what) + " has " + std::to_string(bytes) + " bytes, and the limit is " +
         std::to_string(bytes_max);
}

std::string quoted_name(std::string_view name) {
  std::string text = "'";
  for (const char each : name.substr(0, EntityService::kNameBytesMax)) {
    text += each >= ' ' && each <= '~' ? each : '?';
  }
  return text + "'";
}

}  // namespace annulus::statemachine::entity
