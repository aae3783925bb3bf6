// Says how the cluster's answer to a Request becomes a Redis reply; see render_reply().
#pragma once

#include <cstdint>

#include "services/redis/native_reply.h"

namespace annulus::proxy {

enum class ReplyShape : std::uint8_t {
  kFirstOwn = 64,  // Those below it are a redis::NativeShape; see native_shape().
  kBtreeRange,     // an array of keys and values
  kWatch,          // +OK; the proxy keeps the reply
  kLimit,          // +OK; refused with the largest possible limit
  kOffset,         // +OK; the proxy keeps the reply
  kRemovals,       // nothing; the proxy keeps the reply
  kResp,           // the reply as it is
  kService,        // the reply of one of the program's own services, as a string
  kEvents,         // a cursor and the events of an entity
  // See transaction.h:
  kTransaction,  // an array of such replies
  kParts,        // such replies, one after the other
  kCondition,    // nothing: without it there are no other replies
  kKeyCount,     // nothing; a command of the proxy's own that follows reports the number
  kStatus,       // nothing; a command of the proxy's own that follows reports the KvStatus
  kScriptUsage,  // nothing; the INFO that follows reports the ScriptUsage
};

constexpr ReplyShape native_shape(statemachine::kv::redis::NativeShape shape) {
  return static_cast<ReplyShape>(shape);
}

/// Returns whether the reply is a value that the command has looked up, as those of GET and GETEX.
inline bool is_looked_up_value(ReplyShape shape) {
  return shape == native_shape(statemachine::kv::redis::NativeShape::kBulk);
}

}  // namespace annulus::proxy
