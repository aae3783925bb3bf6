#include "services/redis/partial_state.h"

#include "services/lua/function_store.h"
#include "services/lua/script_store.h"
#include "services/redis/routing.h"

namespace annulus::statemachine::kv::redis {

/// SCRIPT FLUSH and SCRIPT BUDGET write to every class.
bool can_run_on_partial_state(const ParsedBody& parsed) {
  if (!parsed.valid() || parsed.notifies()) return false;
  if (!parsed.may_touch_any_key()) return parsed.growth() == kUnboundedGrowth;
  const CommandInfo& command = parsed.command();
  return command.group == "scripting" && command.name != "script|flush" &&
         command.name != "script|budget";
}

void require_keys(const CommandInfo& command, Arguments arguments, Keyspace& keys,
                  LoadBounds& bounds) {
  for_each_key(command, arguments, [&](const Key& key) {
    if (keys.may_access(key)) bounds.require(keys.class_of_key(key));
  });
}

/// The prices of a script's commands look at their keys first, up to feature level 2.
void require_own_classes(const ParsedBody& parsed, Keyspace& keys, LoadBounds& bounds) {
  if (!keys.rules().has_settings() && bounds.stop()) return;
  const CommandInfo& command = parsed.command();
  bounds.require(keys.home_class());
  require_keys(command, parsed.arguments(), keys, bounds);
  if (!parsed.may_touch_any_key()) return;
  lua::ScriptStore(keys).require_classes(bounds);
  const bool writes_copies = command.has(kWrites) && command.name.starts_with("function");
  for (const Key& copy : lua::FunctionStore(keys).held_copies()) {
    bounds.require(keys.class_of_key(copy));
    if (!writes_copies) break;
  }
}

}  // namespace annulus::statemachine::kv::redis
