#include "proxy/commands/request.h"

#include <algorithm>
#include <charconv>
#include <cstring>
#include <random>

#include "proxy/administration/settings.h"
#include "proxy/debugging/hit_counts.h"
#include "services/kv/kv_removals.h"
#include "services/lua/budgets.h"
#include "services/lua/internal_commands.h"
#include "services/redis/field_expiry/field_arguments.h"
#include "services/redis/keys/restore.h"

namespace annulus::proxy {
namespace {

using redis::kNotInteger;
using redis::kSyntaxError;
using redis::NativeShape;
using statemachine::btree::BtreeOp;
using statemachine::kv::KvOp;

/// Each key has a few events, in two channels whose names are longer than the key.
constexpr std::uint32_t kEventBytes = 256;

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

Request::Request(ServiceIds services, ClusterTime& time) : services_(services), time_(time) {
  std::random_device entropy;
  redis_.seed = entropy();
  native_.set_seed(entropy());
}

inline void Request::begin(const CommandInfo& command, redis::Arguments arguments) {
  unsupported_ = has_native_events_ = false;
  level_use_ = redis::LevelUse::kNone;
  service_ = services_.kv;
  native_.begin(command, arguments);
}

/// Takes over what was translated, unless that has ended with `error`.
std::string_view Request::finish_kv(std::string_view error) {
  if (!error.empty()) return error;
  shape_ = native_shape(native_.shape);
  flags_ = statemachine::kv::read_only(native_.request.op) ? statemachine::kReadOnly : 0;
  body_bytes_ = statemachine::kv::body_bytes(native_.request);
  return {};
}

std::string_view Request::prepare_watch(redis::Arguments arguments) {
  begin(*find_command("watch"), arguments);
  const std::string_view error =
      finish_kv(native_.finish_items(KvOp::kWatchKeys, {}, arguments.subspan(1)));
  shape_ = ReplyShape::kWatch;
  return error;
}

void Request::prepare_key_count() {
  using statemachine::kv::KvScope;
  begin(*find_command("info"), {});
  const KvScope scope = at_redis_level_ ? KvScope{KvScope::kEvery} : KvScope{};
  finish_kv(native_.finish_scope(KvOp::kCount, {}, scope));
  shape_ = ReplyShape::kKeyCount;
}

void Request::prepare_status() {
  begin(*find_command("info"), {});
  native_.request.op = KvOp::kStatus;
  finish_kv();
  shape_ = ReplyShape::kStatus;
}

void Request::prepare_removals() {
  prepare_status();
  native_.request.flags = statemachine::kv::kRemovalsFlag;
}

std::uint32_t Request::lookups() const {
  return count_lookups(native_.command(), native_.arguments().size());
}

void Request::prepare_redis(const CommandInfo& command, redis::Arguments arguments) {
  level_use_ = command.needs_level_4(arguments.size()) ? redis::LevelUse::kRequiresLevel4
                                                       : redis::LevelUse::kRequires;
  redis_.seed = redis_.seed + 1;
  redis_.time = static_cast<std::uint64_t>(time_.now_ms());
  redis_.flags = resp3_ ? redis::kResp3 : 0;
  redis_.event_classes = 0;
  if (redis::carries_events(command, events_)) redis::set_events(redis_, events_);
  shape_ = ReplyShape::kResp;
  flags_ = command.has(redis::kWrites) ? 0 : statemachine::kReadOnly;
  body_bytes_ = static_cast<std::uint32_t>(redis::body_bytes(arguments));
}

void Request::prepare_script_usage() {
  static constexpr std::array kArguments = {redis::lua::kScriptUsageCommand};
  begin(*find_command(kArguments[0]), kArguments);
  prepare_redis(native_.command(), kArguments);
  shape_ = ReplyShape::kScriptUsage;
}

std::string_view Request::prepare(const CommandInfo& command, redis::Arguments arguments) {
  begin(command, arguments);
  if (command.translate != nullptr && (command.execute == nullptr || !at_redis_level_)) [[likely]] {
    if (command.execute != nullptr) level_use_ = redis::LevelUse::kDepends;
    const std::string_view error = finish_kv(command.translate(native_));
    if (native_.request.op == KvOp::kClear && command.name == "flushall") add_btree_clear();
    if (redis::carries_events(command, events_) && error.empty()) {
      has_native_events_ = (events_ & redis::kAsOutputs) != 0;
      // At feature level 3 a native request cannot publish, so the replicas translate it again.
      if (!has_native_events_) prepare_redis(command, arguments);
    }
    return error;
  }
  if (command.id != CommandId::kNone) return prepare_own(command, arguments);
  if (command.has(redis::kSetsExpiry)) return prepare_with_expiry(command, arguments);
  command.group == "scripting" ? prepare_script(command, arguments)
                               : prepare_redis(command, arguments);
  return {};
}

std::string_view Request::prepare_with_expiry(const CommandInfo& command,
                                              redis::Arguments arguments) {
  prepare_redis(command, arguments);
  if (command.name == "msetex") {
    for (auto i = 2 + 2 * redis::counted_keys(arguments, 1).size(); i < arguments.size(); ++i) {
      const bool is_absolute = native_.is(i, "EXAT") || native_.is(i, "PXAT");
      if (is_absolute && is_wrong()) return redis::kWrongClockError;
    }
    return {};
  }
  if (command.group == "hash") {
    const bool is_absolute = redis::FieldArguments::parse(command, arguments).is_absolute;
    return is_absolute && is_wrong() ? redis::kWrongClockError : std::string_view();
  }
  const std::string_view name = redis::name_for_timed_restore(command, arguments);
  if (name.empty()) return {};
  renamed_arguments_.assign(arguments.begin(), arguments.end());
  renamed_arguments_[0] = name;
  begin(*redis::find_command(name), renamed_arguments_);
  prepare_redis(native_.command(), renamed_arguments_);
  return {};
}

void Request::prepare_script(const CommandInfo& command, redis::Arguments arguments) {
  redis::Arguments sent = scripts_.rewrite(command, arguments);
  if (command.name == "function|restore") {
    renamed_arguments_.assign(sent.begin(), sent.end());
    renamed_arguments_[0] = redis::lua::kRestoreFunctionsCommand;
    sent = renamed_arguments_;
  }
  const bool is_restricted =
      user_ != nullptr && !user_->is_unrestricted && command.find_keys != nullptr;
  if (is_restricted) {
    restricted_arguments_.assign(sent.begin(), sent.end());
    restricted_arguments_.emplace_back(user_->encoded_permissions);
    sent = restricted_arguments_;
  }
  begin(*redis::find_command(sent), sent);
  prepare_redis(native_.command(), sent);
  if (is_restricted) redis_.flags |= redis::kRestricted;
  if (lists_reads_) redis_.flags |= redis::kListsReads;
}

/// For the commands with redis::kOrdered, and a CONFIG SET for the cluster.
std::string_view Request::prepare_own(const CommandInfo& command, redis::Arguments arguments) {
  if (configures_script_budget(command, arguments)) return prepare_script_budget(arguments);
  if (command.id == CommandId::kConfigSet) return prepare_config_set(arguments);
  if (command.id == CommandId::kFence) return prepare_fence(arguments);
  return prepare_btree(command.id, arguments);
}

std::string_view Request::prepare_fence(redis::Arguments arguments) {
  unsupported_ = true;  // A transaction must not run without its fence.
  if (arguments.size() % 2 == 0) return "ERR wrong number of arguments for 'import.fence' command";
  native_.request.flags = statemachine::kv::kByValue;
  return finish_kv(
      native_.finish_items(KvOp::kUnchanged, NativeShape::kOkOrNull, arguments.subspan(1)));
}

/// FLUSHALL empties both services in one atomic command.
void Request::add_btree_clear() {
  if (services_.btree == 0) return;
  service_ = statemachine::kSystemService;
  btree_ = {.op = BtreeOp::kClear};
  body_bytes_ = sizeof(statemachine::AtomicHead) + part_bytes(native_.request) + part_bytes(btree_);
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

std::string_view Request::prepare_btree(CommandId id, redis::Arguments arguments) {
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
    btree_.value = statemachine::kv::as_bytes(arguments[2]);
    if (btree_.value.size() > btree::kValueBytesMax) {
      return native_.value_error(btree_.value.size(), btree::kValueBytesMax);
    }
    shape_ = native_shape(NativeShape::kInteger);
  } else if (id == CommandId::kBtDelete) {
    btree_.op = BtreeOp::kDelete;
    shape_ = native_shape(NativeShape::kOneOrZero);
  } else {
    if (!parse_btree_key(arguments[2], btree_.last)) return kNotInteger;
    btree_.op = id == CommandId::kBtRange ? BtreeOp::kRange : BtreeOp::kCount;
    shape_ =
        id == CommandId::kBtRange ? ReplyShape::kBtreeRange : native_shape(NativeShape::kInteger);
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
  } else {
    statemachine::btree::encode(btree_, body);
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

bool configures_script_budget(const CommandInfo& command, redis::Arguments arguments) {
  return ((command.id == CommandId::kConfigGet && arguments.size() == 3) ||
          (command.id == CommandId::kConfigSet && arguments.size() == 4)) &&
         (equals_ignoring_case(arguments[2], redis::lua::kInstructionsParameter) ||
          equals_ignoring_case(arguments[2], redis::lua::kMemoryParameter));
}

std::string_view Request::prepare_script_budget(redis::Arguments arguments) {
  std::int64_t value = 0;
  const bool has_number = arguments.size() == 4 && parse_memory_value(arguments[3], value);
  budget_value_ = has_number ? std::to_string(value) : "";  // The replicas refuse an empty one.
  budget_arguments_ = {"script", "budget", arguments[2], budget_value_};
  const redis::Arguments sent(budget_arguments_.data(), arguments.size());
  begin(*redis::find_command(sent), sent);
  prepare_redis(native_.command(), sent);
  return {};
}

/// `arguments` have one parameter and its value; see Dispatcher::set_cluster_parameter().
std::string_view Request::prepare_config_set(redis::Arguments arguments) {
  const std::string_view name = arguments[2];
  if (equals_ignoring_case(name, "cluster-time")) {
    if (!equals_ignoring_case(arguments[3], "now")) {
      return "ERR cluster-time can only be set to 'now', which is the time on this proxy's machine";
    }
    native_.request = {.op = statemachine::kv::KvOp::kSetOffset,
                       .first = time_.offset_to_machine()};
    finish_kv();
    shape_ = ReplyShape::kOffset;
    return {};
  }
  const bool btree = equals_ignoring_case(name, "btree-maxmemory") && services_.btree != 0;
  if (!btree && !equals_ignoring_case(name, "maxmemory")) {
    return native_.error("ERR Unknown option or number of arguments for CONFIG SET - '" +
                         std::string(name.substr(0, 48)) + "'");
  }
  std::int64_t bytes = 0;
  if (!parse_memory_value(arguments[3], bytes)) {
    return "ERR CONFIG SET failed (possibly related to argument 'maxmemory') - argument must be a "
           "memory value";
  }
  service_ = statemachine::kSystemService;
  limit_ = {.action = statemachine::LimitAction::kRequest,
            .service = btree ? services_.btree : services_.kv,
            .bytes = static_cast<std::uint64_t>(bytes)};
  flags_ = 0;
  shape_ = ReplyShape::kLimit;
  body_bytes_ = sizeof(limit_);
  return {};
}

}  // namespace annulus::proxy
