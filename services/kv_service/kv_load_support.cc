#include "services/kv_service/kv_load_support.h"

#include <algorithm>

#include "services/kv/kv_effects.h"
#include "services/kv/kv_removals.h"
#include "services/lua/script_usage.h"
#include "services/native/operation_table.h"
#include "services/redis/partial_state.h"
#include "services/redis/routing.h"
#include "services/redis/settings/settings_protocol.h"

namespace annulus::statemachine::kv {

/// A proxy reads the users and the clock before it serves anybody.
void KvLoadSupport::list_first_classes(std::vector<std::uint32_t>& classes) const {
  const StoredKey settings(kInternalSpace, redis::settings_key());
  for (const std::uint32_t each : {class_of(table_.place_hash(settings.bytes())), held_.first}) {
    if (each < kKeyClasses && held_.has(each)) classes.push_back(each);
  }
}

bool KvLoadSupport::can_run_on_partial_state(Bytes body) const {
  return redis::is_redis_body(body) && redis::can_run_on_partial_state(redis::ParsedBody(body));
}

/// A status alone is no report, because CONFIG GET and the proxies themselves need the limit in it.
bool KvLoadSupport::is_report(std::span<const AtomicCommand> parts, bool is_group) const {
  return std::ranges::all_of(parts, [&](const AtomicCommand& part) {
    if (redis::is_redis_body(part.body)) {
      const redis::ParsedBody parsed(part.body);
      return parsed.valid() && parsed.command().name == redis::lua::kScriptUsageCommand;
    }
    KvCommand command;
    if (decode(part.body, command) != CommandStatus::kOk) return false;
    if (command.op == KvOp::kStatus) {
      return parts.size() > 1 || (command.flags & kRemovalsFlag) != 0;
    }
    return is_group && command.op == KvOp::kCount && scope_of(command).database == KvScope::kEvery;
  });
}

/// One with kWatch makes every later write count as a change.
bool KvLoadSupport::is_tick(Bytes body) const {
  KvCommand command;
  if (redis::is_redis_body(body) || decode(body, command) != CommandStatus::kOk) return false;
  return command.op == KvOp::kSetOffset ||
         (command.op == KvOp::kTime && (command.flags & kWatch) == 0);
}

bool KvLoadSupport::is_effect_of_tick(Bytes effect) const { return only_moves_clock(effect); }

bool KvLoadSupport::ignores_clock(Bytes body) const {
  const native::PlainCommand plain(body);
  if (!plain.valid() || plain.has_events()) return false;
  switch (static_cast<KvOp>(body[0])) {
    case KvOp::kPut:
    case KvOp::kRead:
    case KvOp::kRemove:
    case KvOp::kReadAndRemove:
    case KvOp::kIncrement:
    case KvOp::kAppend:
    case KvOp::kReadRange:
    case KvOp::kWriteRange:
    case KvOp::kLength:
      return true;
    default:
      return false;
  }
}

bool KvLoadSupport::is_changed_by_ticks(std::uint32_t key_class) const {
  const KvDirectory& directory = table_.directory();
  return directory.state(key_class).expiring != 0 || directory.timed_hashes(key_class) != 0 ||
         table_.clocks()[key_class].watched_until != 0 || table_.watches().has_any(key_class);
}

}  // namespace annulus::statemachine::kv
