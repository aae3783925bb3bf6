#include "proxy/protocol/commands/reply.h"

#include <string>

#include "proxy/protocol/commands/command_table.h"
#include "proxy/protocol/commands/refusal_codes.h"
#include "proxy/protocol/commands/service_reply.h"
#include "services/btree/btree_codec.h"
#include "services/redis/numbers.h"
#include "statemachine/batch/enforced_settings.h"
#include "statemachine/border_refusal.h"
#include "statemachine/client.h"

namespace annulus::proxy {
namespace {

using statemachine::CommandStatus;

/// Keys and values in turn; pairs of them in RESP3, as ZRANGE ... WITHSCORES answers.
void render_range(std::span<const std::byte> reply, RespWriter& writer) {
  statemachine::btree::RangeReply range(reply);
  writer.array(writer.resp3() ? range.count() : 2ull * range.count());
  std::uint64_t key = 0;
  statemachine::btree::Bytes value;
  while (range.next(key, value)) {
    if (writer.resp3()) writer.array(2);
    writer.bulk(redis::NumberText(key).view());
    writer.bulk(statemachine::kv::as_text(value));
  }
}

void render_refused_limit(std::span<const std::byte> reply, RespWriter& writer) {
  writer.error("ERR CONFIG SET failed: the replicas have memory for at most " +
               std::to_string(statemachine::kv::decode_integer(reply)) +
               " bytes; raise memory_mb in [[services]] and restart them one at a time");
}

void render_ok(ReplyShape shape, std::span<const std::byte> reply, RespWriter& writer) {
  switch (shape) {
    case ReplyShape::kWatch:
    case ReplyShape::kLimit:
    case ReplyShape::kOffset:
      return writer.ok();
    case ReplyShape::kBtreeRange:
      return render_range(reply, writer);
    case ReplyShape::kResp:
      return writer.encoded(statemachine::kv::as_text(reply));
    case ReplyShape::kService:
      return writer.bulk(statemachine::kv::as_text(reply));
    default:
      CHECK(false);  // transaction.h renders the others
  }
}

}  // namespace

void render_reply(ReplyShape shape, CommandStatus status, std::span<const std::byte> reply,
                  RespWriter& writer) {
  if (shape < ReplyShape::kFirstOwn) {
    const auto native = static_cast<redis::NativeShape>(shape);
    if (redis::write_native_reply(native, status, reply, writer)) return;
  } else if (shape == ReplyShape::kEvents) {
    return writer.encoded(events_reply(status, statemachine::kv::as_text(reply)));
  } else if (status == CommandStatus::kOk) {
    return render_ok(shape, reply, writer);
  } else if (shape == ReplyShape::kService) {
    return writer.error(service_error(status, statemachine::kv::as_text(reply)));
  } else if (shape == ReplyShape::kLimit && status == CommandStatus::kRefused) {
    return render_refused_limit(reply, writer);
  } else if (statemachine::is_border_refusal(status, reply.size())) {
    return writer.encoded(statemachine::kv::as_text(reply));
  }
  writer.error(error_text(status));
}

std::string_view error_text(CommandStatus status) {
  if (status == statemachine::kPositionLost) {
    return "ERR this read was not answered in time, and later commands of the connection may have "
           "changed what it was to see; read again if the present state will do";
  }
  if (status == statemachine::kGrantRevoked) {
    return "NOPERM not executed: the user was deleted or has lost rights since the proxy checked "
           "this command; send it again if the user may still run it";
  }
  switch (status) {
    case CommandStatus::kTooLarge:
      static_assert(statemachine::kv::kKeyBytesMax == 1'024 &&
                    statemachine::kv::kValueBytesMax == 16'777'216 &&
                    statemachine::kLongReplyBytesMax == 67'112'960);
      return "ERR key, value or reply is too large, so nothing was changed: a key has at most 1024 "
             "bytes, a value 16777216, a reply 67112960";
    case CommandStatus::kNoSpace:
      return "OOM command not allowed when used memory > 'maxmemory'. Delete keys, or raise the "
             "limit: memory_mb in [[services]], or CONFIG SET maxmemory";
    case CommandStatus::kWrongType:
      return redis::kWrongTypeError;
    case CommandStatus::kOutcomeUnknown:
      return "ERR outcome unknown: no reply before the deadline; the command may or may not have "
             "been executed";
    case CommandStatus::kNoSuchSession:
    case CommandStatus::kStaleSequence:
      return "ERR outcome unknown: the proxy's session expired; the command may or may not have "
             "been executed";
    case CommandStatus::kReplyDropped:
      return "ERR executed, but its reply is no longer held: read the state to learn the outcome";
    case CommandStatus::kOtherPartition:
      return kCrossSlot;
    case CommandStatus::kNotSent: {
      static const std::string kError = std::string(kUnavailableCode).append(kNotTakenInTime);
      return kError;
    }
    default:
      return "ERR the cluster refused the command; this is a bug in the proxy, please report it";
  }
}

}  // namespace annulus::proxy
