// The keys that the body of a key-value command names, whether it is native or a Redis command.
#pragma once

#include <cstdint>
#include <string_view>

#include "services/native/decode.h"
#include "services/redis/routing.h"

namespace annulus::statemachine::kv {

/// Calls `visit(space, name)` for each key.
template <typename Visit>
void for_each_named_key(const KvCommand& command, const Visit& visit) {
  const auto visit_stored = [&visit](Bytes key) {
    visit(space_of(as_text(key)), name_of(as_text(key)));
  };
  if (!command.key.empty()) visit_stored(command.key);
  Bytes key;
  Bytes value;
  for (ItemReader items(command); items.next(key, value);) visit_stored(key);
}

template <typename Visit>
void for_each_named_key(const redis::ParsedBody& parsed, const Visit& visit) {
  const auto visit_key = [&](const redis::Key& key) {
    visit(redis::space_for(key, parsed.head().database), key.name);
  };
  if (!parsed.command().has(redis::kUsuallyKeepsToKeys)) {
    return redis::for_each_key(parsed.command(), parsed.arguments(), visit_key);
  }
  // This saves scripts the allocation in for_each_key().
  for (const std::string_view name : redis::counted_keys(parsed.arguments(), 2)) visit_key(name);
}

/// A malformed body has no keys.
template <typename Visit>
void for_each_named_key(Bytes body, const Visit& visit) {
  if (redis::is_redis_body(body)) {
    if (const redis::ParsedBody parsed(body); parsed.valid()) for_each_named_key(parsed, visit);
  } else if (KvCommand command; decode(body, command) == CommandStatus::kOk) {
    for_each_named_key(command, visit);
  }
}

}  // namespace annulus::statemachine::kv
