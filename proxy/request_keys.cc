// Commands about keys and single bits, and INCRBYFLOAT.
#include <algorithm>
#include <charconv>

#include "proxy/request.h"
#include "proxy/request_texts.h"

namespace annulus::proxy {
namespace {

using statemachine::kv::KvOp;

/// To the store, an empty pattern means all keys. To Redis it means the empty key, which does not
/// exist here, so it becomes a set without members.
statemachine::kv::Bytes pattern_of(std::string_view text) {
  if (text.empty()) return bytes_of("[]");
  return text == "*" ? statemachine::kv::Bytes{} : bytes_of(text);
}

}  // namespace

/// Whatever comes from SCAN on.
std::string_view Request::prepare_rare(CommandId id, Strings arguments) {
  switch (id) {
    case CommandId::kScan:
      return prepare_scan(arguments);
    case CommandId::kKeys:
    case CommandId::kRandomKey:
    case CommandId::kRename:
    case CommandId::kRenameNx:
      return prepare_keys(id, arguments);
    case CommandId::kCopy:
      return prepare_copy(arguments);
    case CommandId::kSetBit:
    case CommandId::kGetBit:
    case CommandId::kBitCount:
      return prepare_bits(id, arguments);
    case CommandId::kEval:
    case CommandId::kEvalSha:
      return prepare_script(id, arguments);
    case CommandId::kConfigSet:
      return prepare_config_set(arguments);
    default:  // INCRBYFLOAT
      kv_.op = KvOp::kAddDecimal;
      kv_.value = bytes_of(arguments[2]);
      shape_ = ReplyShape::kDecimal;
      return finish_kv();
  }
}

/// SCAN cursor [MATCH pattern] [COUNT count] [TYPE type]
std::string_view Request::prepare_scan(Strings arguments) {
  kv_.key = {};
  kv_.op = KvOp::kScan;
  kv_.last = 10;
  shape_ = ReplyShape::kScan;
  const std::string_view cursor = arguments[1];
  std::uint64_t at = 0;
  const auto [end, error] = std::from_chars(cursor.data(), cursor.data() + cursor.size(), at);
  if (error != std::errc{} || end != cursor.data() + cursor.size()) return "ERR invalid cursor";
  constexpr std::uint64_t kBehindAll = INT64_MAX;
  bool strings = true;
  for (std::size_t i = 2; i < arguments.size(); i += 2) {
    if (i + 1 == arguments.size()) return kSyntaxError;
    const std::string_view value = arguments[i + 1];
    if (equals_ignoring_case(arguments[i], "COUNT")) {
      if (!parse_integer(value, kv_.last)) return kNotInteger;
      if (kv_.last < 1) return kSyntaxError;
      kv_.last = std::min(kv_.last, statemachine::kv::kAllKeys - 1);
    } else if (equals_ignoring_case(arguments[i], "MATCH")) {
      kv_.value = pattern_of(value);
    } else if (equals_ignoring_case(arguments[i], "TYPE")) {
      strings = equals_ignoring_case(value, "string");  // there are no other types
    } else {
      return kSyntaxError;
    }
  }
  kv_.first = static_cast<std::int64_t>(strings ? std::min(at, kBehindAll) : kBehindAll);
  return finish_kv();
}

/// KEYS, RANDOMKEY, RENAME, RENAMENX.
std::string_view Request::prepare_keys(CommandId id, Strings arguments) {
  kv_.key = {};
  if (id == CommandId::kKeys) {
    kv_.op = KvOp::kScan;
    kv_.value = pattern_of(arguments[1]);
    kv_.last = statemachine::kv::kAllKeys;
    shape_ = ReplyShape::kKeys;
  } else if (id == CommandId::kRandomKey) {
    random_ = (random_ ^ static_cast<std::uint64_t>(time_.now_ms())) * 6'364'136'223'846'793'005u;
    kv_.op = KvOp::kScan;
    kv_.flags = statemachine::kv::kAround;
    kv_.first = static_cast<std::int64_t>(random_ >> 24);
    kv_.last = 1;
    shape_ = ReplyShape::kRandomKey;
  } else {
    const bool not_exists = id == CommandId::kRenameNx;
    kv_.op = KvOp::kMove;
    kv_.flags = not_exists ? statemachine::kv::kNotExists : 0;
    items_[0] = bytes_of(arguments[1]);
    items_[1] = bytes_of(arguments[2]);
    kv_.items = {items_.data(), 2};
    shape_ = not_exists ? ReplyShape::kRenameNx : ReplyShape::kRename;
  }
  return finish_kv();
}

/// COPY source destination [DB 0] [REPLACE]
std::string_view Request::prepare_copy(Strings arguments) {
  kv_.key = {};
  kv_.op = KvOp::kCopy;
  kv_.flags = statemachine::kv::kNotExists;
  shape_ = ReplyShape::kOneOrZero;
  for (std::size_t i = 3; i < arguments.size(); ++i) {
    if (equals_ignoring_case(arguments[i], "REPLACE")) {
      kv_.flags = 0;
    } else if (equals_ignoring_case(arguments[i], "DB") && i + 1 < arguments.size()) {
      std::int64_t database = 0;
      if (!parse_integer(arguments[++i], database)) return kNotInteger;
      if (database != 0) return "ERR DB index is out of range";
    } else {
      return kSyntaxError;
    }
  }
  if (arguments[1] == arguments[2]) return "ERR source and destination objects are the same";
  items_[0] = bytes_of(arguments[1]);
  items_[1] = bytes_of(arguments[2]);
  kv_.items = {items_.data(), 2};
  return finish_kv();
}

/// SETBIT, GETBIT, BITCOUNT.
std::string_view Request::prepare_bits(CommandId id, Strings arguments) {
  shape_ = ReplyShape::kInteger;
  if (id == CommandId::kBitCount) {
    kv_.op = KvOp::kCountBits;
    kv_.last = -1;
    if (arguments.size() == 2) return finish_kv();
    if (arguments.size() > 5 || arguments.size() == 3) return kSyntaxError;
    if (!parse_integer(arguments[2], kv_.first)) return kNotInteger;
    if (!parse_integer(arguments[3], kv_.last)) return kNotInteger;
    if (arguments.size() == 5 && equals_ignoring_case(arguments[4], "BIT")) {
      kv_.flags = statemachine::kv::kBits;
    } else if (arguments.size() == 5 && !equals_ignoring_case(arguments[4], "BYTE")) {
      return kSyntaxError;
    }
    return finish_kv();
  }
  constexpr std::int64_t kBitsOfRedis = std::int64_t{1} << 32;
  if (!parse_integer(arguments[2], kv_.first) || kv_.first < 0 || kv_.first >= kBitsOfRedis) {
    return "ERR bit offset is not an integer or out of range";
  }
  kv_.op = KvOp::kReadBit;
  if (id == CommandId::kGetBit) return finish_kv();
  kv_.op = KvOp::kWriteBit;
  if (!parse_integer(arguments[3], kv_.last) || kv_.last < 0 || kv_.last > 1) {
    return "ERR bit is not an integer or out of range";
  }
  const std::int64_t bytes = kv_.first / 8 + 1;
  if (bytes > statemachine::kv::kValueBytesMax) {
    return value_error(static_cast<std::size_t>(bytes), statemachine::kv::kValueBytesMax);
  }
  return finish_kv();
}

}  // namespace annulus::proxy
