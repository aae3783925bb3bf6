// EVAL and EVALSHA: each script that is known here is one command of the key-value store.
#include "proxy/request.h"

namespace annulus::proxy {
namespace {

using redis::kNotInteger;
using redis::NativeShape;
using statemachine::kv::as_bytes;
using statemachine::kv::KvOp;

/// Those of the script itself, behind its key.
std::size_t values_of(KnownScript script) {
  switch (script) {
    case KnownScript::kDelete:
    case KnownScript::kIncrement:
    case KnownScript::kIncrementPresent:
    case KnownScript::kDecrementPresent:
      return 1;
    case KnownScript::kExtend:
      return 3;
    default:
      return 2;
  }
}

}  // namespace

/// EVAL script 1 key value ..., and the same by digest.
std::string_view Request::prepare_script(CommandId id, Strings arguments) {
  const bool whole = id == CommandId::kEval;
  const KnownScript script = whole ? Scripts::recognise(arguments[1]) : scripts_.find(arguments[1]);
  if (script == KnownScript::kUnknown && !whole) {
    return "NOSCRIPT No matching script. Please use EVAL.";
  }
  if (script == KnownScript::kUnknown || arguments.size() < 4 + values_of(script) ||
      arguments[2] != "1") {
    unsupported_ = true;
    return kUnsupportedScript;
  }
  if (whole) scripts_.load(arguments[1]);
  switch (script) {
    case KnownScript::kAdd:
    case KnownScript::kLock: {
      const bool seconds = script == KnownScript::kAdd;
      native_.request.op = KvOp::kPutTimed;
      native_.request.flags = statemachine::kv::kNotExists;
      native_.request.value = as_bytes(arguments[4]);
      native_.shape = seconds ? NativeShape::kOkOrNull : NativeShape::kOneOrZero;
      const auto error = native_.read_time({seconds, false}, arguments[5], false);
      return error.empty() ? finish_kv(native_.finish(native_.request.op, native_.shape, 3))
                           : error;
    }
    case KnownScript::kIncrement:
    case KnownScript::kIncrementPresent:
    case KnownScript::kDecrementPresent: {
      const bool down = script == KnownScript::kDecrementPresent;
      native_.request.op = KvOp::kIncrement;
      native_.request.flags = script == KnownScript::kIncrement ? 0 : statemachine::kv::kExists;
      native_.shape = down ? NativeShape::kDecrement : NativeShape::kIncrement;
      if (!parse_integer(arguments[4], native_.request.first)) return kNotInteger;
      if (down && native_.request.first == INT64_MIN) return "ERR decrement would overflow";
      if (down) native_.request.first = -native_.request.first;
      return finish_kv(native_.finish(native_.request.op, native_.shape, 3));
    }
    default:
      return prepare_comparison(script, arguments);
  }
}

/// What is done only if the key holds the first value.
std::string_view Request::prepare_comparison(KnownScript script, Strings arguments) {
  native_.request.expected = as_bytes(arguments[4]);
  native_.shape = NativeShape::kOneOrZero;
  if (script == KnownScript::kDelete) {
    native_.request.op = KvOp::kCompareAndRemove;
    return finish_kv(native_.finish(native_.request.op, native_.shape, 3));
  }
  if (script == KnownScript::kReplace) {
    native_.request.op = KvOp::kCompareAndSet;
    native_.request.flags = statemachine::kv::kForever;
    native_.request.value = as_bytes(arguments[5]);
    return finish_kv(native_.finish(native_.request.op, native_.shape, 3));
  }
  native_.request.op = KvOp::kCompareAndExpire;
  const bool prolongs = script == KnownScript::kExtend && arguments[6] == "0";
  native_.request.flags =
      statemachine::kv::kUsesHeadroom | (prolongs ? statemachine::kv::kProlong : 0);
  const bool seconds = script == KnownScript::kExpireSeconds;
  const auto error = native_.read_time({seconds, false}, arguments[5], true);
  return error.empty() ? finish_kv(native_.finish(native_.request.op, native_.shape, 3)) : error;
}

}  // namespace annulus::proxy
