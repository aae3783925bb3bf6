// The commands that set or return when a key of any type expires.
#include <algorithm>
#include <array>
#include <string>

#include "services/redis/families.h"
#include "services/redis/translation.h"

namespace annulus::statemachine::kv::redis {
namespace {

/// Reads the conditions of EXPIRE into the request's flags.
std::string_view read_expiry_conditions(Translation& t) {
  struct Condition {
    std::string_view name;
    KvFlag flag;
  };
  constexpr auto kConditions = std::to_array<Condition>(
      {{"NX", kNotExists}, {"XX", kExists}, {"GT", kLater}, {"LT", kSooner}});
  for (std::size_t i = 3; i < t.size(); ++i) {
    const auto* const known = std::ranges::find_if(
        kConditions, [&](const Condition& condition) { return t.is(i, condition.name); });
    if (known == kConditions.end()) {
      return t.error("ERR Unsupported option " +
                     std::string(t[i].substr(0, std::min<std::size_t>(t[i].find('\0'), 128))));
    }
    t.request.flags |= known->flag;
  }
  const auto wants = [&t](int flags) { return (t.request.flags & flags) != 0; };
  if (wants(kNotExists) && wants(kExists | kLater | kSooner)) {
    return "ERR NX and XX, GT or LT options at the same time are not compatible";
  }
  if (wants(kLater) && wants(kSooner)) {
    return "ERR GT and LT options at the same time are not compatible";
  }
  return {};
}

/// As in Redis, this works when the store is full, though it may take a few bytes.
template <bool kInSeconds, bool kIsAbsolute>
std::string_view translate_expire(Translation& t) {
  t.request.flags = kUsesHeadroom;
  std::string_view error = read_expiry_conditions(t);
  if (error.empty()) error = t.read_time({kInSeconds, kIsAbsolute}, t[2], true);
  return error.empty() ? t.finish(KvOp::kExpire, NativeShape::kOneOrZero) : error;
}

std::string_view translate_persist(Translation& t) {
  t.request.first = t.now_ms();
  t.request.flags = kUsesHeadroom | kAbsolute | kExists;
  return t.finish(KvOp::kExpire, NativeShape::kOneOrZero);
}

template <NativeShape kShape>
std::string_view translate_ttl(Translation& t) {
  t.request.first = t.now_ms();
  return t.finish(KvOp::kExpiry, kShape);
}

// clang-format off
constexpr auto kExpiryCommands = std::to_array<CommandInfo>({
    translated(translate_expire<true, false>,
     {"expire", -3, kWrites | kFast, kFirstKey, nullptr, "1.0.0", "generic",
     "Make a key expire after a number of seconds"}),
    translated(translate_expire<false, false>,
     {"pexpire", -3, kWrites | kFast, kFirstKey, nullptr, "2.6.0", "generic",
     "Make a key expire after a number of milliseconds"}),
    translated(translate_expire<true, true>,
     {"expireat", -3, kWrites | kFast, kFirstKey, nullptr, "1.2.0", "generic",
     "Make a key expire at a Unix time in seconds"}),
    translated(translate_expire<false, true>,
     {"pexpireat", -3, kWrites | kFast, kFirstKey, nullptr, "2.6.0", "generic",
     "Make a key expire at a Unix time in milliseconds"}),
    translated(translate_persist,
     {"persist", 2, kWrites | kFast, kFirstKey, nullptr, "2.2.0", "generic",
     "Keep a key from expiring"}),
    translated(translate_ttl<NativeShape::kTtl>,
     {"ttl", 2, kReads | kFast, kFirstKey, nullptr, "1.0.0", "generic",
     "Return the seconds until a key expires"}),
    translated(translate_ttl<NativeShape::kPttl>,
     {"pttl", 2, kReads | kFast, kFirstKey, nullptr, "2.6.0", "generic",
     "Return the milliseconds until a key expires"}),
    translated(translate_ttl<NativeShape::kExpireTime>,
     {"expiretime", 2, kReads | kFast, kFirstKey, nullptr, "7.0.0", "generic",
     "Return the Unix time in seconds at which a key expires"}),
    translated(translate_ttl<NativeShape::kPexpireTime>,
     {"pexpiretime", 2, kReads | kFast, kFirstKey, nullptr, "7.0.0", "generic",
     "Return the Unix time in milliseconds at which a key expires"}),
});
// clang-format on

}  // namespace

std::span<const CommandInfo> expiry_commands() { return kExpiryCommands; }

}  // namespace annulus::statemachine::kv::redis
