#include "services/lua/script_call.h"

#include "services/lua/script_store.h"
#include "services/redis/executor.h"

namespace annulus::statemachine::kv::redis::lua {
namespace {

constexpr std::size_t kFirstScriptKey = 3;

/// After a merge of groups, the classes of each have their own time until the next tick.
bool have_one_time(Keyspace& keys) {
  if (keys.load_bounds().is_active()) return false;  // Other workers are loading some clocks.
  const KvClocks& clocks = keys.table().clocks();
  const KvClassClock& home = clocks[keys.home_class()];
  for (std::uint32_t c = 0; c < kKeyClasses; ++c) {
    if (keys.classes().test(c) && (clocks[c].now != home.now || clocks[c].offset != home.offset))
      return false;
  }
  return true;
}

}  // namespace

void script_keys(Arguments arguments, std::vector<Key>& keys) {
  add_counted_keys(arguments, kFirstScriptKey - 1, keys);
}

bool fits_below_limit(Call& call, std::uint64_t bytes) {
  CommandInfo strict = call.command();
  strict.traits |= kDenyOom;
  return call.executor().has_room(strict, bytes);
}

bool split_arguments(Call& call, Invocation& invocation, std::string_view not_a_number) {
  std::int64_t count = 0;
  if (!call.integer(kFirstScriptKey - 1, count, not_a_number)) return false;
  const Arguments rest = call.arguments().subspan(kFirstScriptKey);
  if (count < 0 || count > std::ssize(rest)) {
    call.error(count < 0 ? "ERR Number of keys can't be negative"
                         : "ERR Number of keys can't be greater than number of args");
    return false;
  }
  invocation.keys = rest.first(static_cast<std::size_t>(count));
  invocation.values = rest.subspan(static_cast<std::size_t>(count));
  return true;
}

ScriptCopies& refreshed_copies(Call& call) {
  call.keys().commit();
  ScriptCopies& copies = call.executor().script_copies();
  copies.refresh(ScriptStore(call.keys()).budgets());
  copies.set_clocks_agree(have_one_time(call.keys()));
  return copies;
}

bool load_budgets(Call& call, Invocation& invocation) {
  const ScriptCopies& copies = call.executor().script_copies();
  if (!copies.do_clocks_agree()) {
    if (call.executor().guess().escape()) return false;
    refreshed_copies(call);
  }
  invocation.budgets = copies.budgets();
  return true;
}

bool admit_writer(Call& call, bool allow_oom) {
  if (!call.command().has(kWrites)) {
    call.error("ERR Can not execute a script with write flag using *_ro command.");
    return false;
  }
  // A store that has no room for one more key counts as full.
  if (call.command().has(kAnyKey) && !allow_oom && !fits_below_limit(call, Call::kNewKeyGrowth)) {
    call.executor().note_shortage(Executor::Shortage::kMemory);
    call.error(
        "OOM allow-oom flag is not set on the script, can not run it when used "
        "memory > 'maxmemory'");
    return false;
  }
  return true;
}

}  // namespace annulus::statemachine::kv::redis::lua
