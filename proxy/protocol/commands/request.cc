#include "proxy/protocol/commands/request.h"

#include <algorithm>
#include <cstring>

namespace annulus::proxy {
namespace {

using redis::NativeShape;
using statemachine::btree::BtreeOp;
using statemachine::kv::KvOp;

/// Each key has a few events, in two channels whose names are longer than the key.
constexpr std::uint32_t kEventBytes = 256;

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

void Request::finish_native(ReplyShape shape) {
  shape_ = shape;
  flags_ = statemachine::kv::read_only(native_.request.op) ? statemachine::kReadOnly : 0;
  body_bytes_ = statemachine::kv::body_bytes(native_.request);
}

void Request::finish_redis(ReplyShape shape) {
  shape_ = shape;
  flags_ = native_.command().has(redis::kWrites) ? 0 : statemachine::kReadOnly;
  body_bytes_ = static_cast<std::uint32_t>(redis::body_bytes(native_.arguments()));
}

void Request::finish_btree(const statemachine::btree::BtreeRequest& request, ReplyShape shape) {
  service_ = services_.btree;
  btree_ = request;
  shape_ = shape;
  flags_ = statemachine::btree::read_only(request.op) ? statemachine::kReadOnly : 0;
  body_bytes_ = statemachine::btree::body_bytes(request);
}

void Request::finish_limit(const statemachine::LimitCommand& limit) {
  service_ = statemachine::kSystemService;
  limit_ = limit;
  shape_ = ReplyShape::kLimit;
  flags_ = 0;
  body_bytes_ = sizeof(limit_);
}

std::string Request::finish_service(std::span<const OwnService> services) {
  std::string error = own_.parse(services, native_.command(), native_.arguments());
  service_ = own_.service();
  shape_ = own_.shape();
  flags_ = native_.command().has(redis::kWrites) ? 0 : statemachine::kReadOnly;
  body_bytes_ = own_.body_bytes();
  return error;
}

void Request::add_btree_clear() {
  if (services_.btree == 0) return;
  service_ = statemachine::kSystemService;
  btree_ = {.op = BtreeOp::kClear};
  body_bytes_ = sizeof(statemachine::AtomicHead) + part_bytes(native_.request) + part_bytes(btree_);
}

std::uint32_t Request::lookups() const {
  return count_lookups(native_.command(), native_.arguments().size());
}

bool Request::sets_expiry() const {
  if (shape_ == ReplyShape::kResp &&
      (native_.command().has(redis::kSetsExpiry) || native_.command().group == "scripting")) {
    return true;
  }
  const KvOp op = native_.request.op;
  return op == KvOp::kPutTimed || op == KvOp::kExpire || op == KvOp::kReadAndExpire;
}

/// Scripts with declared keys have other names here, and cannot publish.
PublishLoad Request::redis_publish_load() const {
  const CommandInfo& command = native_.command();
  if (!command.has(redis::kWrites)) return {};
  // Few rows need a function to find their keys, so this spares most commands the comparisons.
  if (command.find_keys != nullptr || command.keys.first == 0) [[unlikely]] {
    if (command.group == "pubsub") return {.bytes = body_bytes_};
    const bool is_script =
        command.name == "eval" || command.name == "evalsha" || command.name == "fcall";
    if (is_script) return {.bytes = body_bytes_, .scripts = 1};
  }
  const bool has_events =
      (redis_.flags & redis::kNotifies) != 0 &&
      (redis::wants_changes(events_) || sets_expiry() || (events_ & redis::kEvictedEvents) != 0);
  return {.bytes = has_events ? body_bytes_ + kEventBytes : 0};
}

/// Ticks and evictions cannot wait for subscribers, so the write that causes their events does.
PublishLoad Request::load_of_native_events() const {
  const statemachine::kv::KvRequest& request = native_.request;
  if ((events_ & (redis::possible_events(request.op) | redis::kEvictedEvents)) == 0 &&
      ((events_ & redis::kExpiredEvents) == 0 || !sets_expiry())) {
    return {};
  }
  return {.bytes = body_bytes_ - static_cast<std::uint32_t>(request.value.size()) + kEventBytes};
}

std::uint32_t Request::long_value_bytes() const {
  if (body_bytes_ <= kOrdinaryValueBytes || service_ != services_.kv) return 0;
  std::size_t longest = native_.request.value.size();
  for (const statemachine::kv::Bytes item : native_.request.items)
    longest = std::max(longest, item.size());
  return longest > kOrdinaryValueBytes ? static_cast<std::uint32_t>(longest) : 0;
}

std::uint32_t Request::reply_bytes_likely() const {
  std::uint64_t values = 0;
  if (shape_ == native_shape(NativeShape::kBulk) || shape_ == native_shape(NativeShape::kOldValue))
    values = 1;
  if (shape_ == native_shape(NativeShape::kValues)) values = native_.request.items.size();
  const bool keys =
      shape_ == native_shape(NativeShape::kScan) || shape_ == native_shape(NativeShape::kKeys);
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
  write_part(services_.kv, native_.request, parts);
  write_part(services_.btree, btree_, parts + part_bytes(native_.request));
}

void Request::encode(std::span<std::byte> body) const {
  if (shape_ == ReplyShape::kResp || shape_ == ReplyShape::kScriptUsage) {
    statemachine::kv::redis::encode(redis_, native_.arguments(), body);
  } else if (shape_ == ReplyShape::kLimit) {
    std::memcpy(body.data(), &limit_, sizeof(limit_));
  } else if (service_ == statemachine::kSystemService) {
    encode_clear_all(body);
  } else if (service_ == services_.kv) {
    statemachine::kv::encode(native_.request, body);
    if (has_native_events_) redis::set_native_events(body, events_);
  } else if (service_ == services_.btree) {
    statemachine::btree::encode(btree_, body);
  } else {
    own_.encode(body);
  }
  if (marks_uses_ && flags_ != 0 && service_ == services_.kv) mark_use(body);
}

/// TOUCH counts as a use even after CLIENT NO-TOUCH, and EXISTS never does.
void Request::mark_use(std::span<std::byte> body) const {
  if (redis::is_redis_body(body)) {
    auto& head = *reinterpret_cast<redis::BodyHead*>(body.data());
    if (is_no_touch_) head.event_classes = redis::BodyHead::kNoUse;
  } else if (native_.request.op == KvOp::kExist ? native_.command().name == "touch"
                                                : is_no_touch_) {
    reinterpret_cast<statemachine::kv::KvHead*>(body.data())->wide |= statemachine::kv::kUseMark;
  }
}

}  // namespace annulus::proxy
