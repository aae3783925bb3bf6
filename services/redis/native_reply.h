// Turns the answer to a translated command (translation.h) into its Redis reply. The writer is an
// Output on a replica, and a RespWriter in a proxy.
#pragma once

#include <cstdint>
#include <optional>
#include <string>

#include "services/kv/kv_key_space.h"
#include "services/redis/errors.h"

namespace annulus::statemachine::kv::redis {

enum class NativeShape : std::uint8_t {
  kOk,         // +OK
  kOkOrNull,   // +OK, or null when a condition was not met
  kOneOrZero,  // 1, or 0 when a condition was not met or the key was absent
  kInteger,    // the number in the answer
  kIncrement,  // a number, or null when the key was absent
  kBulk,       // the bytes, or null when the key was absent
  kOldValue,   // the value before the command, or null
  kValues,     // an array of bulk strings and nulls
  // When a key expires: -2 when it is absent, -1 when it does not.
  kTtl,
  kPttl,
  kExpireTime,
  kPexpireTime,
  kScan,       // a cursor and keys
  kKeys,       // an array of keys
  kRandomKey,  // the first key, or null
};

template <typename Writer>
void write_native_values(Bytes answer, Writer& writer) {
  std::optional<Bytes> value;
  std::uint64_t count = 0;
  for (ReadManyReply walk(answer); walk.next(value);) ++count;
  writer.array(count);
  for (ReadManyReply walk(answer); walk.next(value);) {
    value ? writer.bulk(as_text(*value)) : writer.null();
  }
}

template <typename Writer>
void write_native_keys(NativeShape shape, Bytes answer, Writer& writer) {
  Bytes key;
  KeysReply keys(answer);
  if (shape == NativeShape::kRandomKey) {
    return keys.next(key) ? writer.bulk(as_text(key)) : writer.null();
  }
  std::uint64_t count = 0;
  for (KeysReply walk(answer); walk.next(key);) ++count;
  if (shape == NativeShape::kScan) {
    writer.array(2);
    writer.bulk(std::to_string(keys.next()));
  }
  writer.array(count);
  while (keys.next(key)) writer.bulk(as_text(key));
}

inline std::int64_t expiry_in_reply(NativeShape shape, Bytes answer) {
  const auto expiry = decode_as<KvExpiry>(answer);
  if (expiry.at == 0) return -1;
  const bool is_relative = shape == NativeShape::kTtl || shape == NativeShape::kPttl;
  const auto ms = static_cast<std::int64_t>(is_relative ? expiry.left.get() : expiry.at.get());
  const bool in_ms = shape == NativeShape::kPttl || shape == NativeShape::kPexpireTime;
  return in_ms ? ms : (ms + 500) / 1'000;
}

template <typename Writer>
void write_native_success(NativeShape shape, Bytes answer, Writer& writer) {
  switch (shape) {
    case NativeShape::kOk:
    case NativeShape::kOkOrNull:
      return writer.ok();
    case NativeShape::kOneOrZero:
      return writer.integer(1);
    case NativeShape::kInteger:
    case NativeShape::kIncrement:
      return writer.integer(decode_integer(answer));
    case NativeShape::kBulk:
      return writer.bulk(as_text(answer));
    case NativeShape::kScan:
    case NativeShape::kKeys:
    case NativeShape::kRandomKey:
      return write_native_keys(shape, answer, writer);
    case NativeShape::kOldValue: {
      const std::optional<Bytes> old = decode_old(answer);
      return old ? writer.bulk(as_text(*old)) : writer.null();
    }
    case NativeShape::kValues:
      return write_native_values(answer, writer);
    case NativeShape::kTtl:
    case NativeShape::kPttl:
    case NativeShape::kExpireTime:
    case NativeShape::kPexpireTime:
      return writer.integer(expiry_in_reply(shape, answer));
  }
}

/// For kNotFound and kRefused. The shape is not one of those that always succeed.
template <typename Writer>
void write_native_refusal(NativeShape shape, bool is_absent, Bytes answer, Writer& writer) {
  const bool overflows = decode_refusal(answer) == KvRefusal::kOverflow;
  switch (shape) {
    case NativeShape::kOneOrZero:
      return writer.integer(0);
    case NativeShape::kOldValue:
      return write_native_success(shape, answer, writer);
    case NativeShape::kTtl:
    case NativeShape::kPttl:
    case NativeShape::kExpireTime:
    case NativeShape::kPexpireTime:
      return writer.integer(-2);
    case NativeShape::kIncrement:
      if (is_absent) return writer.null();
      return writer.error(overflows ? "ERR increment or decrement would overflow" : kNotInteger);
    default:
      return writer.null();
  }
}

/// Returns false, with nothing written, for a status that is an error for every command.
template <typename Writer>
bool write_native_reply(NativeShape shape, CommandStatus status, Bytes answer, Writer& writer) {
  if (status == CommandStatus::kOk) {
    write_native_success(shape, answer, writer);
    return true;
  }
  if (status != CommandStatus::kNotFound && status != CommandStatus::kRefused) return false;
  write_native_refusal(shape, status == CommandStatus::kNotFound, answer, writer);
  return true;
}

}  // namespace annulus::statemachine::kv::redis
