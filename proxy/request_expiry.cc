// Commands that say when a key expires, or ask it.
#include <algorithm>
#include <cstdio>

#include "proxy/request.h"
#include "proxy/request_texts.h"

namespace annulus::proxy {
namespace {

using statemachine::kv::KvOp;

struct TimeName {
  std::string_view name;
  TimeForm form;
};
constexpr TimeName kTimeNames[] = {
    {"EX", {true, false}}, {"PX", {false, false}}, {"EXAT", {true, true}}, {"PXAT", {false, true}}};

/// What may follow a key and its value (SET), or a key (GETEX).
struct Options {
  bool nx = false;
  bool xx = false;
  bool get = false;
  bool keep_ttl = false;
  bool persist = false;
  const TimeName* time = nullptr;
  std::string_view amount;
};

bool parse_options(std::span<const std::string_view> arguments, bool sets, Options& options) {
  for (std::size_t i = 0; i < arguments.size(); ++i) {
    const std::string_view option = arguments[i];
    const auto is = [option](std::string_view name) { return equals_ignoring_case(option, name); };
    const auto* const time = std::find_if(std::begin(kTimeNames), std::end(kTimeNames),
                                          [&](const TimeName& each) { return is(each.name); });
    const bool ends = options.time != nullptr;
    if (time != std::end(kTimeNames)) {
      // The same one twice is allowed; the last counts.
      const bool other = options.keep_ttl || options.persist || (ends && options.time != time);
      if (other || i + 1 == arguments.size()) return false;
      options.time = time;
      options.amount = arguments[++i];
    } else if (!sets) {
      if (!is("PERSIST") || ends) return false;
      options.persist = true;
    } else if (is("NX") && !options.xx) {
      options.nx = true;
    } else if (is("XX") && !options.nx) {
      options.xx = true;
    } else if (is("GET")) {
      options.get = true;
    } else if (is("KEEPTTL") && !ends) {
      options.keep_ttl = true;
    } else {
      return false;
    }
  }
  return true;
}

}  // namespace

/// Reads when the entry ends. What is past is an error for commands that set a value, and allowed
/// (`any`) for those that only say when it ends.
std::string_view Request::read_time(const CommandInfo& command, TimeForm form,
                                    std::string_view amount, bool any) {
  std::int64_t ms = 0;
  if (!parse_integer(amount, ms)) return kNotInteger;
  kv_.first = time_.now_ms();
  const bool overflows = (form.seconds && __builtin_mul_overflow(ms, 1'000, &ms)) ||
                         (!form.absolute && ms > INT64_MAX - kv_.first);
  if (overflows || (!any && ms <= 0)) {
    const int length =
        std::snprintf(error_.data(), error_.size(), "ERR invalid expire time in '%.*s' command",
                      static_cast<int>(command.name.size()), command.name.data());
    return {error_.data(), static_cast<std::size_t>(length)};
  }
  const std::int64_t from =
      form.absolute ? std::max<std::int64_t>(time_.offset_ms(), 0) : kv_.first;
  if (ms > statemachine::kv::kTimeMax - from) {
    unsupported_ = true;
    static_assert(statemachine::kv::kTimeMax == 72'057'594'037'927'935);
    return "ERR invalid expire time: a key expires at most 72057594037927935 ms after 1970";
  }
  if (form.absolute && time_.cluster_is_wrong()) {
    unsupported_ = true;
    return "ERR the cluster's clock disagrees with those of its machines, so the key would expire "
           "at the wrong time; check the machines' clocks, then run CONFIG SET cluster-time now";
  }
  kv_.last = form.absolute ? std::max<std::int64_t>(ms, 1) : ms;
  if (form.absolute) kv_.flags |= statemachine::kv::kAbsolute;
  return {};
}

bool Request::sets_expiry() const {
  if (service_ != services_.kv) return false;
  return kv_.op == KvOp::kPutTimed || kv_.op == KvOp::kExpire || kv_.op == KvOp::kReadAndExpire ||
         kv_.op == KvOp::kCompareAndExpire;
}

/// Whatever deals with expiry, from SETEX on.
std::string_view Request::prepare_timed(const CommandInfo& command, Strings arguments) {
  switch (command.id) {
    case CommandId::kSetEx:
    case CommandId::kPsetEx:
      return prepare_set(command, arguments);
    case CommandId::kGetEx:
      return prepare_getex(command, arguments);
    case CommandId::kExpire:
    case CommandId::kPexpire:
    case CommandId::kExpireAt:
    case CommandId::kPexpireAt:
      return prepare_expire(command, arguments);
    default:
      return prepare_expiry(command.id, arguments);
  }
}

/// SET, SETEX, PSETEX.
std::string_view Request::prepare_set(const CommandInfo& command, Strings arguments) {
  namespace kv = statemachine::kv;
  kv_.op = KvOp::kPut;
  kv_.key = bytes_of(arguments[1]);
  if (command.id != CommandId::kSet) {
    kv_.op = KvOp::kPutTimed;
    kv_.value = bytes_of(arguments[3]);
    shape_ = ReplyShape::kOk;
    const TimeForm form{command.id == CommandId::kSetEx, false};
    const std::string_view error = read_time(command, form, arguments[2], false);
    return error.empty() ? finish_kv() : error;
  }
  kv_.value = bytes_of(arguments[2]);
  shape_ = ReplyShape::kOk;
  if (arguments.size() == 3) return finish_kv();
  Options options;
  if (!parse_options(arguments.subspan(3), true, options)) return kSyntaxError;
  kv_.flags = static_cast<std::uint8_t>(
      (options.nx ? kv::kNotExists : 0) | (options.xx ? kv::kExists : 0) |
      (options.get ? kv::kReturnOld : 0) | (options.keep_ttl ? kv::kKeepExpiry : 0));
  if (options.get) {
    shape_ = ReplyShape::kOldValue;
  } else if (options.nx || options.xx) {
    shape_ = ReplyShape::kOkOrNull;
  }
  if (options.keep_ttl || options.time != nullptr) kv_.op = KvOp::kPutTimed;
  if (options.time != nullptr) {
    const std::string_view error = read_time(command, options.time->form, options.amount, false);
    if (!error.empty()) return error;
  }
  return finish_kv();
}

std::string_view Request::prepare_getex(const CommandInfo& command, Strings arguments) {
  Options options;
  if (!parse_options(arguments.subspan(2), false, options)) return kSyntaxError;
  kv_.key = bytes_of(arguments[1]);
  kv_.op = KvOp::kRead;
  shape_ = ReplyShape::kBulk;
  if (options.persist) {
    kv_.op = KvOp::kReadAndExpire;
    kv_.flags = statemachine::kv::kAbsolute;
  } else if (options.time != nullptr) {
    kv_.op = KvOp::kReadAndExpire;
    const std::string_view error = read_time(command, options.time->form, options.amount, false);
    if (!error.empty()) return error;
  }
  return finish_kv();
}

/// EXPIRE, PEXPIRE, EXPIREAT, PEXPIREAT.
std::string_view Request::prepare_expire(const CommandInfo& command, Strings arguments) {
  namespace kv = statemachine::kv;
  constexpr std::pair<std::string_view, kv::KvFlag> kConditions[] = {
      {"NX", kv::kNotExists}, {"XX", kv::kExists}, {"GT", kv::kLater}, {"LT", kv::kSooner}};
  kv_.op = KvOp::kExpire;
  kv_.key = bytes_of(arguments[1]);
  shape_ = ReplyShape::kOneOrZero;
  for (const std::string_view option : arguments.subspan(3)) {
    const auto* const known =
        std::find_if(std::begin(kConditions), std::end(kConditions),
                     [&](const auto& each) { return equals_ignoring_case(option, each.first); });
    if (known == std::end(kConditions)) {
      const int length =
          std::snprintf(error_.data(), error_.size(), "ERR Unsupported option %.*s",
                        static_cast<int>(std::min<std::size_t>(option.size(), 128)), option.data());
      return {error_.data(), static_cast<std::size_t>(length)};
    }
    kv_.flags |= known->second;
  }
  const auto wants = [this](int flags) { return (kv_.flags & flags) != 0; };
  if (wants(kv::kNotExists) && wants(kv::kExists | kv::kLater | kv::kSooner)) {
    return "ERR NX and XX, GT or LT options at the same time are not compatible";
  }
  if (wants(kv::kLater) && wants(kv::kSooner)) {
    return "ERR GT and LT options at the same time are not compatible";
  }
  const bool seconds = command.id == CommandId::kExpire || command.id == CommandId::kExpireAt;
  const bool absolute = command.id == CommandId::kExpireAt || command.id == CommandId::kPexpireAt;
  const std::string_view error = read_time(command, {seconds, absolute}, arguments[2], true);
  return error.empty() ? finish_kv() : error;
}

/// PERSIST, TTL, PTTL, EXPIRETIME, PEXPIRETIME, TYPE.
std::string_view Request::prepare_expiry(CommandId id, Strings arguments) {
  kv_.key = bytes_of(arguments[1]);
  kv_.first = time_.now_ms();
  if (id == CommandId::kPersist) {
    kv_.op = KvOp::kExpire;
    kv_.flags = statemachine::kv::kAbsolute | statemachine::kv::kExists;
    shape_ = ReplyShape::kOneOrZero;
    return finish_kv();
  }
  kv_.op = KvOp::kExpiry;
  shape_ = id == CommandId::kTtl          ? ReplyShape::kTtl
           : id == CommandId::kPttl       ? ReplyShape::kPttl
           : id == CommandId::kExpireTime ? ReplyShape::kExpireTime
           : id == CommandId::kType       ? ReplyShape::kType
                                          : ReplyShape::kPexpireTime;
  return finish_kv();
}

}  // namespace annulus::proxy
