#include "proxy/request.h"

#include <algorithm>
#include <charconv>
#include <cstdio>
#include <cstring>

#include "proxy/request_texts.h"

namespace annulus::proxy {
namespace {

using statemachine::btree::BtreeOp;
using statemachine::kv::KvOp;

/// A key of the B-tree: unsigned decimal; "-" and "+" are the ends of the key space.
bool parse_btree_key(std::string_view text, std::uint64_t& key) {
  if (text == "-" || text == "+") {
    key = text == "-" ? 0 : ~std::uint64_t{0};
    return true;
  }
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), key);
  return !text.empty() && error == std::errc{} && end == text.data() + text.size();
}

/// A request as part of an atomic command.
template <typename AnyRequest>
std::uint32_t part_bytes(const AnyRequest& request) {
  return static_cast<std::uint32_t>(sizeof(statemachine::AtomicPart) +
                                    statemachine::padded(body_bytes(request)));
}
template <typename AnyRequest>
void write_part(std::uint8_t service, const AnyRequest& request, std::byte* to) {
  statemachine::AtomicPart part{};
  part.service = service;
  part.bytes = body_bytes(request);
  std::memcpy(to, &part, sizeof(part));
  encode(request, {to + sizeof(part), part.bytes});
}

}  // namespace

std::string_view Request::key_error(std::size_t bytes) {
  unsupported_ = true;
  static_assert(statemachine::kv::kKeyBytesMax == 1'024);
  if (bytes == 0) return "ERR key is empty: a key has 1 to 1024 bytes";
  const int length =
      std::snprintf(error_.data(), error_.size(), "ERR key is too long: %zu bytes, at most %u",
                    bytes, statemachine::kv::kKeyBytesMax);
  return {error_.data(), static_cast<std::size_t>(length)};
}

std::string_view Request::value_error(std::size_t bytes, std::uint32_t bytes_max) {
  unsupported_ = true;
  const int length = std::snprintf(
      error_.data(), error_.size(),
      "ERR value is too large: %zu bytes, at most %u; keep it in several keys", bytes, bytes_max);
  return {error_.data(), static_cast<std::size_t>(length)};
}

std::string_view Request::prepare_watch(Strings arguments) {
  unsupported_ = false;
  service_ = services_.kv;
  kv_ = {.op = KvOp::kWatchKeys};
  for (std::size_t i = 1; i < arguments.size(); ++i) items_[i - 1] = bytes_of(arguments[i]);
  kv_.items = {items_.data(), arguments.size() - 1};
  shape_ = ReplyShape::kWatch;
  return finish_kv();
}

void Request::prepare_key_count() {
  service_ = services_.kv;
  kv_ = {.op = KvOp::kCount};
  shape_ = ReplyShape::kKeyCount;
  CHECK(finish_kv().empty());
}

void Request::prepare_status() {
  service_ = services_.kv;
  kv_ = {.op = KvOp::kStatus};
  shape_ = ReplyShape::kStatus;
  CHECK(finish_kv().empty());
}

void Request::prepare_redis(const CommandInfo& command, Strings arguments) {
  service_ = services_.kv;
  kv_ = {};
  arguments_ = arguments;
  redis_.seed = redis_.seed + 1;
  redis_.time = static_cast<std::uint64_t>(time_.now_ms());
  shape_ = ReplyShape::kResp;
  flags_ = (command.traits & kWrites) != 0 ? 0 : statemachine::kReadOnly;
  body_bytes_ = static_cast<std::uint32_t>(statemachine::kv::redis::body_bytes(arguments));
}

std::string_view Request::prepare(const CommandInfo& command, Strings arguments) {
  unsupported_ = false;
  if (command.id == CommandId::kOnReplica) {
    prepare_redis(command, arguments);
    return {};
  }
  if (command.id >= CommandId::kBtInsert) return prepare_btree(command.id, arguments);
  service_ = services_.kv;
  kv_ = {};
  if (command.id == CommandId::kGet) {  // the two that matter most, first
    kv_.op = KvOp::kRead;
    kv_.key = bytes_of(arguments[1]);
    shape_ = ReplyShape::kBulk;
    return finish_kv();
  }
  if (command.id == CommandId::kSet) return prepare_set(command, arguments);
  return prepare_kv(command, arguments);
}

/// Checks the lengths and settles flags and size.
std::string_view Request::finish_kv() {
  namespace kv = statemachine::kv;
  if (!kv::encodable(kv_)) {
    if (kv::has_items(kv_.op)) {
      const bool pairs = kv_.op == KvOp::kPutMany;
      for (std::size_t i = 0; i < kv_.items.size(); ++i) {
        const std::size_t bytes = kv_.items[i].size();
        if (pairs && i % 2 == 1) {
          if (bytes > kv::kValueBytesMax) return value_error(bytes, kv::kValueBytesMax);
        } else if (bytes == 0 || bytes > kv::kKeyBytesMax) {
          return key_error(bytes);
        }
      }
    }
    if (kv_.value.size() > kv::kValueBytesMax) {
      return value_error(kv_.value.size(), kv::kValueBytesMax);
    }
    return key_error(kv_.key.size());
  }
  // As in Redis, these work when the store is full, though they may take a few bytes.
  if (kv_.op == KvOp::kExpire || kv_.op == KvOp::kReadAndExpire ||
      kv_.op == KvOp::kCompareAndExpire || kv_.op == KvOp::kMove) {
    kv_.flags |= kv::kUsesHeadroom;
  }
  flags_ = kv::read_only(kv_.op) ? statemachine::kReadOnly : 0;
  body_bytes_ = kv::body_bytes(kv_);
  return {};
}

std::string_view Request::prepare_kv(const CommandInfo& command, Strings arguments) {
  const CommandId id = command.id;
  if (arguments.size() > 1) kv_.key = bytes_of(arguments[1]);
  switch (id) {
    case CommandId::kDbSize:
      kv_.op = KvOp::kCount;
      shape_ = ReplyShape::kInteger;
      return finish_kv();
    case CommandId::kFlushAll:
    case CommandId::kFlushDb:
      return prepare_flush(id, arguments);
    case CommandId::kSetNx:
    case CommandId::kGetSet:
      kv_.op = KvOp::kPut;
      kv_.flags =
          id == CommandId::kSetNx ? statemachine::kv::kNotExists : statemachine::kv::kReturnOld;
      kv_.value = bytes_of(arguments[2]);
      shape_ = id == CommandId::kSetNx ? ReplyShape::kOneOrZero : ReplyShape::kOldValue;
      return finish_kv();
    case CommandId::kGetDel:
      kv_.op = KvOp::kReadAndRemove;
      shape_ = ReplyShape::kBulk;
      return finish_kv();
    case CommandId::kStrlen:
      kv_.op = KvOp::kLength;
      shape_ = ReplyShape::kInteger;
      return finish_kv();
    case CommandId::kAppend:
      kv_.op = KvOp::kAppend;
      kv_.value = bytes_of(arguments[2]);
      shape_ = ReplyShape::kInteger;
      return finish_kv();
    case CommandId::kSetRange:
    case CommandId::kGetRange:
      return prepare_range(id, arguments);
    case CommandId::kDel:
    case CommandId::kUnlink:
    case CommandId::kExists:
    case CommandId::kMget:
    case CommandId::kMset:
    case CommandId::kMsetNx:
    case CommandId::kTouch:
      return prepare_many(id, arguments);
    default:
      if (id >= CommandId::kScan) return prepare_rare(id, arguments);
      if (id >= CommandId::kSetEx) return prepare_timed(command, arguments);
      return prepare_sum(id, arguments);
  }
}

/// FLUSHDB empties the key-value service, FLUSHALL all there is, as one atomic command.
std::string_view Request::prepare_flush(CommandId id, Strings arguments) {
  const bool known = arguments.size() == 1 ||
                     (arguments.size() == 2 && (equals_ignoring_case(arguments[1], "ASYNC") ||
                                                equals_ignoring_case(arguments[1], "SYNC")));
  if (!known) return kSyntaxError;
  kv_.key = {};
  kv_.op = KvOp::kClear;
  shape_ = ReplyShape::kOk;
  const std::string_view error = finish_kv();
  if (id == CommandId::kFlushDb || services_.btree == 0) return error;
  service_ = statemachine::kSystemService;
  btree_ = {.op = BtreeOp::kClear};
  body_bytes_ = sizeof(statemachine::AtomicHead) + part_bytes(kv_) + part_bytes(btree_);
  return {};
}

/// INCR, DECR, INCRBY, DECRBY.
std::string_view Request::prepare_sum(CommandId id, Strings arguments) {
  std::int64_t amount = 1;
  if (id == CommandId::kIncrBy || id == CommandId::kDecrBy) {
    if (!parse_integer(arguments[2], amount)) return kNotInteger;
  }
  if (id == CommandId::kDecr || id == CommandId::kDecrBy) {
    if (amount == INT64_MIN) return "ERR decrement would overflow";
    amount = -amount;
  }
  kv_.op = KvOp::kIncrement;
  kv_.first = amount;
  shape_ = ReplyShape::kIncrement;
  return finish_kv();
}

/// SETRANGE, GETRANGE.
std::string_view Request::prepare_range(CommandId id, Strings arguments) {
  if (!parse_integer(arguments[2], kv_.first)) return kNotInteger;
  if (id == CommandId::kGetRange) {
    if (!parse_integer(arguments[3], kv_.last)) return kNotInteger;
    kv_.op = KvOp::kReadRange;
    shape_ = ReplyShape::kBulk;
    return finish_kv();
  }
  if (kv_.first < 0) return "ERR offset is out of range";
  kv_.op = KvOp::kWriteRange;
  kv_.value = bytes_of(arguments[3]);
  shape_ = ReplyShape::kInteger;
  const std::uint64_t end = static_cast<std::uint64_t>(kv_.first) + kv_.value.size();
  if (!kv_.value.empty() && end > statemachine::kv::kValueBytesMax) {
    return value_error(end, statemachine::kv::kValueBytesMax);
  }
  return finish_kv();
}

/// DEL, UNLINK, EXISTS, TOUCH, MGET, MSET, MSETNX.
std::string_view Request::prepare_many(CommandId id, Strings arguments) {
  const bool pairs = id == CommandId::kMset || id == CommandId::kMsetNx;
  if (pairs && arguments.size() % 2 == 0) {
    return id == CommandId::kMset ? "ERR wrong number of arguments for 'mset' command"
                                  : "ERR wrong number of arguments for 'msetnx' command";
  }
  if ((id == CommandId::kDel || id == CommandId::kUnlink) && arguments.size() == 2) {
    kv_.op = KvOp::kRemove;
    shape_ = ReplyShape::kOneOrZero;
    return finish_kv();
  }
  kv_.key = {};
  for (std::size_t i = 1; i < arguments.size(); ++i) items_[i - 1] = bytes_of(arguments[i]);
  kv_.items = {items_.data(), arguments.size() - 1};
  switch (id) {
    case CommandId::kDel:
    case CommandId::kUnlink:
      kv_.op = KvOp::kRemoveMany;
      shape_ = ReplyShape::kInteger;
      break;
    case CommandId::kExists:
    case CommandId::kTouch:
      kv_.op = KvOp::kExist;
      shape_ = ReplyShape::kInteger;
      break;
    case CommandId::kMget:
      kv_.op = KvOp::kReadMany;
      shape_ = ReplyShape::kValues;
      break;
    default:
      kv_.op = KvOp::kPutMany;
      kv_.flags = id == CommandId::kMsetNx ? statemachine::kv::kNotExists : 0;
      shape_ = id == CommandId::kMsetNx ? ReplyShape::kOneOrZero : ReplyShape::kOk;
  }
  return finish_kv();
}

std::string_view Request::prepare_btree(CommandId id, Strings arguments) {
  namespace btree = statemachine::btree;
  if (services_.btree == 0) {
    unsupported_ = true;
    return "ERR this cluster has no B-tree service: add it to its configuration";
  }
  service_ = services_.btree;
  btree_ = {};
  if (!parse_btree_key(arguments[1], btree_.key)) return kNotInteger;
  if (id == CommandId::kBtInsert) {
    btree_.op = BtreeOp::kInsert;
    btree_.value = bytes_of(arguments[2]);
    if (btree_.value.size() > btree::kValueBytesMax) {
      return value_error(btree_.value.size(), btree::kValueBytesMax);
    }
    shape_ = ReplyShape::kInteger;
  } else if (id == CommandId::kBtDelete) {
    btree_.op = BtreeOp::kDelete;
    shape_ = ReplyShape::kOneOrZero;
  } else {
    if (!parse_btree_key(arguments[2], btree_.last)) return kNotInteger;
    btree_.op = id == CommandId::kBtRange ? BtreeOp::kRange : BtreeOp::kCount;
    shape_ = id == CommandId::kBtRange ? ReplyShape::kBtreeRange : ReplyShape::kInteger;
    if (arguments.size() > 3) {  // BT.RANGE first last LIMIT count
      if (arguments.size() != 5 || !equals_ignoring_case(arguments[3], "LIMIT")) {
        return kSyntaxError;
      }
      std::int64_t limit = 0;
      if (!parse_integer(arguments[4], limit) || limit <= 0 || limit > UINT32_MAX) {
        return "ERR LIMIT is a count of entries, from 1";
      }
      btree_.limit = static_cast<std::uint32_t>(limit);
    }
  }
  flags_ = btree::read_only(btree_.op) ? statemachine::kReadOnly : 0;
  body_bytes_ = btree::body_bytes(btree_);
  return {};
}

std::uint32_t Request::long_value_bytes() const {
  if (body_bytes_ <= kOrdinaryValueBytes || service_ != services_.kv) return 0;
  std::size_t longest = kv_.value.size();
  for (const statemachine::kv::Bytes item : kv_.items) longest = std::max(longest, item.size());
  return longest > kOrdinaryValueBytes ? static_cast<std::uint32_t>(longest) : 0;
}

std::uint32_t Request::reply_bytes_likely() const {
  std::uint64_t values = 0;
  if (shape_ == ReplyShape::kBulk || shape_ == ReplyShape::kOldValue) values = 1;
  if (shape_ == ReplyShape::kValues) values = kv_.items.size();
  const bool keys = shape_ == ReplyShape::kScan || shape_ == ReplyShape::kKeys;
  if (keys || shape_ == ReplyShape::kBtreeRange) return statemachine::kReplyBytesMax;
  const std::uint64_t bytes = values * (kOrdinaryValueBytes + 16);
  return static_cast<std::uint32_t>(std::min<std::uint64_t>(bytes, statemachine::kReplyBytesMax));
}

void Request::encode_clear_all(std::span<std::byte> body) const {
  std::memset(body.data(), 0, body.size());  // padding too
  statemachine::AtomicHead head{};
  head.kind = static_cast<std::uint8_t>(statemachine::SystemCommand::kAtomic);
  head.count = 2;
  std::memcpy(body.data(), &head, sizeof(head));
  std::byte* const parts = body.data() + sizeof(head);
  write_part(services_.kv, kv_, parts);
  write_part(services_.btree, btree_, parts + part_bytes(kv_));
}

void Request::encode(std::span<std::byte> body) const {
  if (shape_ == ReplyShape::kResp) {
    statemachine::kv::redis::encode(redis_, arguments_, body);
  } else if (shape_ == ReplyShape::kLimit) {
    std::memcpy(body.data(), &limit_, sizeof(limit_));
  } else if (service_ == statemachine::kSystemService) {
    encode_clear_all(body);
  } else if (service_ == services_.kv) {
    statemachine::kv::encode(kv_, body);
  } else {
    statemachine::btree::encode(btree_, body);
  }
}

}  // namespace annulus::proxy
