#include "proxy/reply.h"

#include <optional>
#include <string>

namespace annulus::proxy {
namespace {

using statemachine::CommandStatus;

std::string_view text_of(std::span<const std::byte> bytes) {
  return {reinterpret_cast<const char*>(bytes.data()), bytes.size()};
}

void render_old_value(CommandStatus status, std::span<const std::byte> reply, RespWriter& writer) {
  const auto old = statemachine::kv::decode_old(reply);
  if (old && (status == CommandStatus::kOk || status == CommandStatus::kRefused)) {
    writer.bulk(text_of(*old));
  } else {
    writer.null();
  }
}

void render_values(std::span<const std::byte> reply, RespWriter& writer) {
  std::optional<statemachine::kv::Bytes> value;
  std::uint64_t count = 0;
  for (statemachine::kv::ReadManyReply walk(reply); walk.next(value);) ++count;
  writer.array(count);
  for (statemachine::kv::ReadManyReply walk(reply); walk.next(value);) {
    value ? writer.bulk(text_of(*value)) : writer.null();
  }
}

/// Keys and values in turn; pairs of them in RESP3, as ZRANGE ... WITHSCORES answers.
void render_range(std::span<const std::byte> reply, RespWriter& writer) {
  statemachine::btree::RangeReply range(reply);
  writer.array(writer.resp3() ? range.count() : 2ull * range.count());
  std::uint64_t key = 0;
  statemachine::btree::Bytes value;
  while (range.next(key, value)) {
    if (writer.resp3()) writer.array(2);
    char digits[20];
    const char* end = std::to_chars(digits, digits + sizeof(digits), key).ptr;
    writer.bulk({digits, static_cast<std::size_t>(end - digits)});
    writer.bulk(text_of(value));
  }
}

void render_expiry(ReplyShape shape, std::span<const std::byte> reply, RespWriter& writer) {
  const auto expiry = statemachine::kv::decode_as<statemachine::kv::KvExpiry>(reply);
  const bool left = shape == ReplyShape::kTtl || shape == ReplyShape::kPttl;
  const auto ms = static_cast<std::int64_t>(left ? expiry.left.get() : expiry.at.get());
  if (expiry.at == 0) return writer.integer(-1);
  const bool in_ms = shape == ReplyShape::kPttl || shape == ReplyShape::kPexpireTime;
  writer.integer(in_ms ? ms : (ms + 500) / 1'000);
}

void render_refused_increment(std::span<const std::byte> reply, RespWriter& writer) {
  writer.error(statemachine::kv::decode_refusal(reply) == statemachine::kv::KvRefusal::kOverflow
                   ? "ERR increment or decrement would overflow"
                   : "ERR value is not an integer or out of range");
}
void render_refused_decimal(std::span<const std::byte> reply, RespWriter& writer) {
  writer.error(statemachine::kv::decode_refusal(reply) == statemachine::kv::KvRefusal::kOverflow
                   ? "ERR increment would produce NaN or Infinity"
                   : "ERR value is not a valid float");
}

void render_refused_limit(std::span<const std::byte> reply, RespWriter& writer) {
  writer.error("ERR CONFIG SET failed: the replicas have memory for at most " +
               std::to_string(statemachine::kv::decode_integer(reply)) +
               " bytes; raise memory_mb in [[services]] and restart them one at a time");
}

void render_keys(ReplyShape shape, std::span<const std::byte> reply, RespWriter& writer) {
  statemachine::kv::Bytes key;
  std::uint64_t count = 0;
  statemachine::kv::KeysReply keys(reply);
  if (shape == ReplyShape::kRandomKey) {
    return keys.next(key) ? writer.bulk(text_of(key)) : writer.null();
  }
  for (statemachine::kv::KeysReply walk(reply); walk.next(key);) ++count;
  if (shape == ReplyShape::kScan) {
    writer.array(2);
    writer.bulk(std::to_string(keys.next()));
  }
  writer.array(count);
  while (keys.next(key)) writer.bulk(text_of(key));
}

void render_ok(ReplyShape shape, std::span<const std::byte> reply, RespWriter& writer) {
  switch (shape) {
    case ReplyShape::kOk:
    case ReplyShape::kOkOrNull:
      return writer.ok();
    case ReplyShape::kRename:
    case ReplyShape::kWatch:
    case ReplyShape::kLimit:
    case ReplyShape::kOffset:
      return writer.ok();
    case ReplyShape::kOneOrZero:
    case ReplyShape::kRenameNx:
      return writer.integer(1);
    case ReplyShape::kInteger:
    case ReplyShape::kIncrement:
    case ReplyShape::kDecrement:
      return writer.integer(statemachine::kv::decode_integer(reply));
    case ReplyShape::kBulk:
    case ReplyShape::kDecimal:
      return writer.bulk(text_of(reply));
    case ReplyShape::kScan:
    case ReplyShape::kKeys:
    case ReplyShape::kRandomKey:
      return render_keys(shape, reply, writer);
    case ReplyShape::kOldValue:
      return render_old_value(CommandStatus::kOk, reply, writer);
    case ReplyShape::kValues:
      return render_values(reply, writer);
    case ReplyShape::kBtreeRange:
      return render_range(reply, writer);
    case ReplyShape::kTtl:
    case ReplyShape::kPttl:
    case ReplyShape::kExpireTime:
    case ReplyShape::kPexpireTime:
      return render_expiry(shape, reply, writer);
    case ReplyShape::kResp:
      return writer.raw(text_of(reply));
    case ReplyShape::kType:
      return writer.simple("string");
    case ReplyShape::kTransaction:
    case ReplyShape::kParts:
    case ReplyShape::kCondition:
    case ReplyShape::kKeyCount:
    case ReplyShape::kStatus:
      CHECK(false);  // transaction.h renders these
  }
}

}  // namespace

void render_reply(ReplyShape shape, CommandStatus status, std::span<const std::byte> reply,
                  RespWriter& writer) {
  if (status == CommandStatus::kOk) return render_ok(shape, reply, writer);
  if (status == CommandStatus::kNotFound || status == CommandStatus::kRefused) {
    if (shape == ReplyShape::kOneOrZero) return writer.integer(0);
    if (shape == ReplyShape::kBulk || shape == ReplyShape::kOkOrNull) return writer.null();
    if (shape == ReplyShape::kOldValue) return render_old_value(status, reply, writer);
    if (shape == ReplyShape::kType) return writer.simple("none");
    if (shape >= ReplyShape::kTtl && shape <= ReplyShape::kPexpireTime) return writer.integer(-2);
    const bool renames = shape == ReplyShape::kRename || shape == ReplyShape::kRenameNx;
    if (renames && status == CommandStatus::kNotFound) return writer.error("ERR no such key");
    if (shape == ReplyShape::kRenameNx) return writer.integer(0);
    if (shape == ReplyShape::kLimit) return render_refused_limit(reply, writer);
    if (shape == ReplyShape::kDecimal) return render_refused_decimal(reply, writer);
    if (shape == ReplyShape::kIncrement || shape == ReplyShape::kDecrement) {
      if (status == CommandStatus::kRefused) return render_refused_increment(reply, writer);
      return shape == ReplyShape::kIncrement ? writer.null() : writer.bulk("NEX");
    }
  }
  writer.error(error_text(status));
}

std::string_view error_text(CommandStatus status) {
  switch (status) {
    case CommandStatus::kTooLarge:
      static_assert(statemachine::kv::kKeyBytesMax == 1'024 &&
                    statemachine::kv::kValueBytesMax == 1'048'576 &&
                    statemachine::kReplyBytesMax == 1'052'672);
      return "ERR key, value or reply is too large: a key has at most 1024 bytes, a value 1048576; "
             "a reply 1052672";
    case CommandStatus::kNoSpace:
      return "OOM command not allowed when used memory > 'maxmemory'. Delete keys, or raise the "
             "limit: memory_mb in [[services]], or CONFIG SET maxmemory";
    case CommandStatus::kWrongType:
      return "WRONGTYPE Operation against a key holding the wrong kind of value";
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
    case CommandStatus::kNotSent:
      return "ERR not executed: the cluster did not take the command before its deadline";
    default:
      return "ERR the cluster refused the command; this is a bug in the proxy, please report it";
  }
}

}  // namespace annulus::proxy
