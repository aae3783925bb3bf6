// Says which Redis commands can be part of a transaction that writes in several groups of replicas.
// No group can undo such a transaction, so none of its commands may need more memory, time or room
// for its reply than its arguments tell. The answers decide results, so they change only with a
// feature level.
#pragma once

#include <cstdint>

#include "services/redis/body.h"
#include "statemachine/owned_service.h"

namespace annulus::statemachine::kv::redis {

/// Implements OwnedService::bound_of() for a valid command.
CommandBound bound_of(const ParsedBody& parsed);

/// Whether a command without kFast is bounded all the same.
bool is_listed_as_bounded(const CommandInfo& command);

/// Whether a command with this number of arguments works on single items only.
inline bool is_bounded(const CommandInfo& command, std::size_t arguments) {
  if (!command.has(kFast)) return is_listed_as_bounded(command);
  if (!command.has(kRevealsContent)) {
    return !command.has(kAnyKey) && !command.name.ends_with("claim");
  }
  // LPOP and its relatives take a range if they have a count. MOVE and RENAMENX take a whole value.
  return command.arity == -2 ? arguments == 2 : command.group != "generic";
}

inline bool is_bounded(KvOp op) {
  return op != KvOp::kScan && op != KvOp::kMove && op != KvOp::kCopy;
}

/// A library can compute the names and descriptions of its functions. In a divided cluster, the
/// libraries of FUNCTION LOAD or FUNCTION RESTORE with these arguments may weigh at most this much.
std::uint64_t library_weight_max(Arguments arguments);

}  // namespace annulus::statemachine::kv::redis
