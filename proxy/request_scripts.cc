// EVAL and EVALSHA: each script that is known here is one command of the key-value store.
#include "proxy/request.h"
#include "proxy/request_texts.h"

namespace annulus::proxy {
namespace {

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
  kv_.key = bytes_of(arguments[3]);
  switch (script) {
    case KnownScript::kAdd:
    case KnownScript::kLock: {
      const bool seconds = script == KnownScript::kAdd;
      kv_.op = KvOp::kPutTimed;
      kv_.flags = statemachine::kv::kNotExists;
      kv_.value = bytes_of(arguments[4]);
      shape_ = seconds ? ReplyShape::kOkOrNull : ReplyShape::kOneOrZero;
      const auto error = read_time(*find_command("setex"), {seconds, false}, arguments[5], false);
      return error.empty() ? finish_kv() : error;
    }
    case KnownScript::kIncrement:
    case KnownScript::kIncrementPresent:
    case KnownScript::kDecrementPresent: {
      const bool down = script == KnownScript::kDecrementPresent;
      kv_.op = KvOp::kIncrement;
      kv_.flags = script == KnownScript::kIncrement ? 0 : statemachine::kv::kExists;
      shape_ = down ? ReplyShape::kDecrement : ReplyShape::kIncrement;
      if (!parse_integer(arguments[4], kv_.first)) return kNotInteger;
      if (down && kv_.first == INT64_MIN) return "ERR decrement would overflow";
      if (down) kv_.first = -kv_.first;
      return finish_kv();
    }
    default:
      return prepare_comparison(script, arguments);
  }
}

/// What is done only if the key holds the first value.
std::string_view Request::prepare_comparison(KnownScript script, Strings arguments) {
  kv_.expected = bytes_of(arguments[4]);
  shape_ = ReplyShape::kOneOrZero;
  if (script == KnownScript::kDelete) {
    kv_.op = KvOp::kCompareAndRemove;
    return finish_kv();
  }
  if (script == KnownScript::kReplace) {
    kv_.op = KvOp::kCompareAndSet;
    kv_.flags = statemachine::kv::kForever;
    kv_.value = bytes_of(arguments[5]);
    return finish_kv();
  }
  kv_.op = KvOp::kCompareAndExpire;
  const bool prolongs = script == KnownScript::kExtend && arguments[6] == "0";
  kv_.flags = prolongs ? statemachine::kv::kProlong : 0;
  const bool seconds = script == KnownScript::kExpireSeconds;
  const auto error = read_time(*find_command("expire"), {seconds, false}, arguments[5], true);
  return error.empty() ? finish_kv() : error;
}

}  // namespace annulus::proxy
