// The commands for strings. Nearly all of them are translated into native requests.
#include <algorithm>
#include <array>
#include <cmath>
#include <string>

#include "services/redis/call.h"
#include "services/redis/extended_precision.h"
#include "services/redis/families.h"
#include "services/redis/keyspace_clock.h"
#include "services/redis/strings/lcs.h"
#include "services/redis/translation.h"

namespace annulus::statemachine::kv::redis {
namespace {

struct TimeOption {
  std::string_view name;
  TimeForm form;
};
constexpr auto kTimeOptions = std::to_array<TimeOption>({{"EX", {true, false}},
                                                         {"PX", {false, false}},
                                                         {"EXAT", {true, true}},
                                                         {"PXAT", {false, true}}});

/// What may follow the value of SET, the values of MSETEX, or the key of GETEX.
struct StringOptions {
  std::uint8_t flags = 0;  // of KvFlag
  bool persists = false;
  const TimeOption* time = nullptr;
  std::string_view amount;
  std::string_view expected;

  bool has(KvFlag flag) const { return (flags & flag) != 0; }
};

bool parse_string_options(Arguments arguments, bool is_set, StringOptions& options) {
  for (std::size_t i = 0; i < arguments.size(); ++i) {
    const std::string_view option = arguments[i];
    const auto is = [option](std::string_view name) { return equals_ignoring_case(option, name); };
    const auto* const time = std::ranges::find_if(kTimeOptions, is, &TimeOption::name);
    const bool has_time = options.time != nullptr;
    if (time != kTimeOptions.end()) {
      // One option may be repeated, and then the last one counts.
      const bool conflicts =
          options.has(kKeepExpiry) || options.persists || (has_time && options.time != time);
      if (conflicts || i + 1 == arguments.size()) return false;
      options.time = time;
      options.amount = arguments[++i];
    } else if (!is_set) {
      if (!is("PERSIST") || has_time) return false;
      options.persists = true;
    } else if (is("NX") && !options.has(kExists) && !options.has(kIfEqual)) {
      options.flags |= kNotExists;
    } else if (is("XX") && !options.has(kNotExists) && !options.has(kIfEqual)) {
      options.flags |= kExists;
    } else if (is("IFEQ") && (options.flags & (kExists | kNotExists | kIfEqual)) == 0) {
      if (++i == arguments.size()) return false;
      options.flags |= kIfEqual;
      options.expected = arguments[i];
    } else if (is("GET")) {
      options.flags |= kReturnOld;
    } else if (is("KEEPTTL") && !has_time) {
      options.flags |= kKeepExpiry;
    } else {
      return false;
    }
  }
  return true;
}

std::string_view translate_get(Translation& t) { return t.finish(KvOp::kRead, NativeShape::kBulk); }

[[gnu::noinline]] std::string_view set_with_options(Translation& t) {
  StringOptions options;
  if (!parse_string_options(t.arguments().subspan(3), true, options)) return kSyntaxError;
  if (options.has(kIfEqual) && !t.rules().compares_values()) return kSyntaxError;
  t.request.flags = options.flags;
  t.request.expected = as_bytes(options.expected);
  if (options.time != nullptr) {
    const std::string_view error = t.read_time(options.time->form, options.amount, false);
    if (!error.empty()) return error;
  }
  const bool is_timed = options.time != nullptr || options.has(kKeepExpiry);
  return t.finish(is_timed ? KvOp::kPutTimed : KvOp::kPut,
                  options.has(kReturnOld) ? NativeShape::kOldValue : NativeShape::kOkOrNull);
}

std::string_view translate_set(Translation& t) {
  t.request.value = as_bytes(t[2]);
  return t.size() == 3 ? t.finish(KvOp::kPut, NativeShape::kOk) : set_with_options(t);
}

KeyRights set_rights(Arguments arguments) {
  const auto is_get = [](std::string_view option) { return equals_ignoring_case(option, "GET"); };
  return kWriteRight | (std::ranges::any_of(arguments.subspan(3), is_get) ? kReadRight : 0);
}

template <bool kInSeconds>
std::string_view translate_setex(Translation& t) {
  t.request.value = as_bytes(t[3]);
  const std::string_view error = t.read_time({kInSeconds, false}, t[2], false);
  return error.empty() ? t.finish(KvOp::kPutTimed, NativeShape::kOk) : error;
}

/// For a command that has a key and a value.
template <KvOp kOp, NativeShape kShape, std::uint8_t kFlags = 0>
std::string_view translate_write(Translation& t) {
  t.request.flags = kFlags;
  t.request.value = as_bytes(t[2]);
  return t.finish(kOp, kShape);
}

std::string_view translate_getdel(Translation& t) {
  return t.finish(KvOp::kReadAndRemove, NativeShape::kBulk);
}

std::string_view translate_delifeq(Translation& t) {
  t.request.expected = as_bytes(t[2]);
  return t.finish(KvOp::kCompareAndRemove, NativeShape::kOneOrZero);
}

std::string_view translate_strlen(Translation& t) {
  return t.finish(KvOp::kLength, NativeShape::kInteger);
}

std::string_view translate_getex(Translation& t) {
  StringOptions options;
  if (!parse_string_options(t.arguments().subspan(2), false, options)) return kSyntaxError;
  if (!options.persists && options.time == nullptr) return translate_get(t);
  t.request.flags = kUsesHeadroom | (options.persists ? kAbsolute : 0);
  if (options.time != nullptr) {
    const std::string_view error = t.read_time(options.time->form, options.amount, false);
    if (!error.empty()) return error;
  }
  return t.finish(KvOp::kReadAndExpire, NativeShape::kBulk);
}

template <bool kSubtracts>
std::string_view translate_incr(Translation& t) {
  std::int64_t amount = 1;
  if (t.size() == 3 && !parse_integer(t[2], amount)) return kNotInteger;
  if (kSubtracts && amount == INT64_MIN) return "ERR decrement would overflow";
  t.request.first = kSubtracts ? -amount : amount;
  return t.finish(KvOp::kIncrement, NativeShape::kIncrement);
}

std::string_view translate_getrange(Translation& t) {
  if (!parse_integer(t[2], t.request.first) || !parse_integer(t[3], t.request.last)) {
    return kNotInteger;
  }
  return t.finish(KvOp::kReadRange, NativeShape::kBulk);
}

std::string_view translate_setrange(Translation& t) {
  constexpr std::uint64_t kStringBytesOfRedis = std::uint64_t{512} << 20U;
  if (!parse_integer(t[2], t.request.first)) return kNotInteger;
  if (t.request.first < 0) return "ERR offset is out of range";
  t.request.value = as_bytes(t[3]);
  const std::uint64_t end =
      t[3].empty() ? 0 : static_cast<std::uint64_t>(t.request.first) + t[3].size();
  if (end > kStringBytesOfRedis) {
    return "ERR string exceeds maximum allowed size (proto-max-bulk-len)";
  }
  if (t.is_too_long(end)) return t.value_error(end);
  return t.finish(KvOp::kWriteRange, NativeShape::kInteger);
}

std::string_view translate_mget(Translation& t) {
  return t.finish_items(KvOp::kReadMany, NativeShape::kValues, t.arguments().subspan(1));
}

template <NativeShape kShape, std::uint8_t kFlags>
std::string_view translate_mset(Translation& t) {
  if (t.size() % 2 == 0) {
    return t.error("ERR wrong number of arguments for '" + std::string(t.command().name) +
                   "' command");
  }
  t.request.flags = kFlags;
  return t.finish_items(KvOp::kPutMany, kShape, t.arguments().subspan(1));
}

/// Returns the keys and values of MSETEX, or none if their number is wrong.
Arguments counted_pairs(Arguments arguments) {
  const std::size_t words = 2 * counted_keys(arguments, 1).size();
  return words + 2 <= arguments.size() ? arguments.subspan(2, words) : Arguments();
}

void keys_of_msetex(Arguments arguments, std::vector<Key>& keys) {
  const Arguments pairs = counted_pairs(arguments);
  for (std::size_t i = 0; i < pairs.size(); i += 2) keys.emplace_back(pairs[i]);
}

std::uint32_t msetex_growth(Arguments arguments) {
  const Arguments pairs = counted_pairs(arguments);
  std::uint64_t sum = 0;
  for (std::size_t i = 0; i < pairs.size(); i += 2) {
    sum += entry_weight(kMarkedPrefixBytes + pairs[i].size(),
                        pairs[i + 1].size() + KvEntry::kExtensionBytes);
  }
  return static_cast<std::uint32_t>(std::min<std::uint64_t>(sum, kUnboundedGrowth - 1));
}

/// Checks the time and the values as SET does. Returns false after an error.
bool check_msetex(Call& call, Arguments pairs, const StringOptions& options, Expiry& expiry) {
  KeyspaceClock clock(call.keys());
  Translation t(clock);
  t.begin(call.command(), call.arguments());
  std::string_view error;
  if (options.time != nullptr) error = t.read_time(options.time->form, options.amount, false);
  for (std::size_t i = 1; i < pairs.size() && error.empty(); i += 2) {
    if (t.is_too_long(pairs[i].size())) error = t.value_error(pairs[i].size());
  }
  if (!error.empty()) {
    t.is_beyond_limits() ? call.limit_error(error) : call.error(error);
  } else if (options.time != nullptr) {
    const std::int64_t from = options.time->form.absolute ? clock.offset_ms() : clock.now_ms();
    expiry = static_cast<Expiry>(std::max<std::int64_t>(from + t.request.last, 1));
  }
  return error.empty();
}

void msetex(Call& call) {
  std::int64_t count = 0;
  if (!parse_integer(call[1], count) || count < 1 || count > INT32_MAX) {
    return call.error("ERR invalid numkeys value or out of range");
  }
  const Arguments pairs = counted_pairs(call.arguments());
  StringOptions options;
  if (pairs.empty() ||
      !parse_string_options(call.arguments().subspan(2 + pairs.size()), true, options) ||
      options.has(kReturnOld) || options.has(kIfEqual)) {
    return call.error(kSyntaxError);
  }
  Expiry expiry = kNoExpiry;
  if (!check_msetex(call, pairs, options, expiry)) return;
  Keyspace& keys = call.keys();
  const bool has_condition = options.has(kExists) || options.has(kNotExists);
  for (std::size_t i = 0; has_condition && i < pairs.size(); i += 2) {
    if (keys.type_of(pairs[i]).has_value() != options.has(kExists)) return call.reply().integer(0);
  }
  for (std::size_t i = 0; i < pairs.size(); i += 2) {
    const Key key(pairs[i]);
    if (expiry != kNoExpiry && expiry <= keys.now()) {
      keys.remove(key);
    } else {
      keys.set_string(key, pairs[i + 1], options.has(kKeepExpiry) ? keys.expiry_of(key) : expiry);
    }
    call.notify(kStringEvents, "set", key, EventStyle::kResult);
    if (expiry != kNoExpiry) call.notify(kGenericEvents, "expire", key, EventStyle::kResult);
  }
  call.reply().integer(1);
}

void incrbyfloat(Call& call) {
  Keyspace& keys = call.keys();
  const std::optional<KvType> type = keys.type_of(call[1]);
  if (type && *type != KvType::kString) return call.error(kWrongTypeError);
  // No number is this long, so the value need not be copied.
  if (keys.string(call[1]).size() >= kPieceBytes) return call.error(kNotFloat);
  long double sum = 0;
  long double summand = 0;
  if ((type && !parse_long_double(keys.copy_of_string(call[1]), sum)) ||
      !parse_long_double(call[2], summand)) {
    return call.error(kNotFloat);
  }
  sum = add_extended(sum, summand);
  if (!std::isfinite(sum)) return call.error("ERR increment would produce NaN or Infinity");
  const std::string text = format_long_double(sum);
  call.reply().bulk(text);
  if (call.reply().overflowed()) return;
  keys.set_string(call[1], text, keys.expiry_of(call[1]));
  call.notify(kStringEvents, "incrbyfloat", call[1]);
}

/// A short number with an exponent can give a sum of nearly 5,000 digits.
std::uint32_t incrbyfloat_growth(Arguments arguments) {
  return static_cast<std::uint32_t>(arguments[1].size() + 5'200);
}

constexpr std::uint32_t kStores = kWrites | kDenyOom;
constexpr KeyRange kKeysAndValues{1, -1, 2};

// clang-format off
constexpr auto kStringCommands = std::to_array<CommandInfo>({
    translated(translate_get, {"get", 2, kReads | kFast, kFirstKey, nullptr, "1.0.0", "string",
     "Return a key's value"}),
    translated(translate_set, with_rights(set_rights,
     {"set", -3, kStores, kFirstKey, nullptr, "1.0.0", "string",
     "Store a value under a key, optionally with a condition and an expiry time"})),
    translated(translate_write<KvOp::kPut, NativeShape::kOneOrZero, kNotExists>,
     {"setnx", 3, kStores | kFast, kFirstKey, nullptr, "1.0.0", "string",
     "Store a value unless the key exists"}),
    translated(translate_setex<true>, {"setex", 4, kStores, kFirstKey, nullptr, "2.0.0", "string",
     "Store a value that expires after a number of seconds"}),
    translated(translate_setex<false>, {"psetex", 4, kStores, kFirstKey, nullptr, "2.6.0", "string",
     "Store a value that expires after a number of milliseconds"}),
    translated(translate_write<KvOp::kPut, NativeShape::kOldValue, kReturnOld>,
     {"getset", 3, kStores | kFast | kRevealsContent, kFirstKey, nullptr, "1.0.0", "string",
     "Replace a key's value, and return the previous one"}),
    translated(translate_getdel,
     {"getdel", 2, kWrites | kFast | kRevealsContent, kFirstKey, nullptr, "6.2.0", "string",
     "Remove a key, and return the value that it had"}),
    translated(translate_delifeq,
     {"delifeq", 3, kWrites | kFast | kSinceLevel4, kFirstKey, nullptr, "9.0.0",
     "string", "Remove a key if it has a certain value"}),
    translated(translate_getex,
     {"getex", -2, kWrites | kFast | kRevealsContent, kFirstKey, nullptr, "6.2.0", "string",
     "Return a key's value, and optionally change when it expires"}),
    translated(translate_mget, {"mget", -2, kReads | kFast, kOnlyKeys, nullptr, "1.0.0", "string",
     "Return the values of several keys"}),
    translated(translate_mset<NativeShape::kOk, 0>,
     {"mset", -3, kStores, kKeysAndValues, nullptr, "1.0.1", "string",
     "Store several keys and values in one step"}),
    translated(translate_mset<NativeShape::kOneOrZero, kNotExists>,
     {"msetnx", -3, kStores, kKeysAndValues, nullptr, "1.0.1", "string",
     "Store several keys and values, unless any of the keys exists"}),
    {"msetex", -4, kStores | kSetsExpiry | kSinceLevel4, kNoKeys, msetex, "8.4.0", "string",
     "Store several keys and values, optionally with a condition and an expiry time",
     msetex_growth, keys_of_msetex},
    translated(translate_incr<false>,
     {"incr", 2, kStores | kFast | kRevealsContent, kFirstKey, nullptr, "1.0.0", "string",
     "Add 1 to the integer in a key"}),
    translated(translate_incr<true>,
     {"decr", 2, kStores | kFast | kRevealsContent, kFirstKey, nullptr, "1.0.0", "string",
     "Subtract 1 from the integer in a key"}),
    translated(translate_incr<false>,
     {"incrby", 3, kStores | kFast | kRevealsContent, kFirstKey, nullptr, "1.0.0", "string",
     "Add a number to the integer in a key"}),
    translated(translate_incr<true>,
     {"decrby", 3, kStores | kFast | kRevealsContent, kFirstKey, nullptr, "1.0.0", "string",
     "Subtract a number from the integer in a key"}),
    {"incrbyfloat", 3, kStores | kFast | kRevealsContent, kFirstKey, incrbyfloat, "2.6.0",
     "string", "Add a floating-point number to the number in a key", incrbyfloat_growth},
    translated(translate_write<KvOp::kAppend, NativeShape::kInteger>,
     {"append", 3, kStores | kFast, kFirstKey, nullptr, "2.0.0", "string",
     "Add bytes to the end of a key's value"}),
    translated(translate_strlen,
     {"strlen", 2, kReads | kFast | kHidesContent, kFirstKey, nullptr, "2.2.0", "string",
     "Return the size of a key's value in bytes"}),
    translated(translate_setrange, {"setrange", 4, kStores, kFirstKey, nullptr, "2.2.0", "string",
     "Write bytes into a key's value at an offset"}),
    translated(translate_getrange, {"getrange", 4, kReads, kFirstKey, nullptr, "2.4.0", "string",
     "Return the bytes of a key's value between two offsets"}),
    translated(translate_getrange, {"substr", 4, kReads, kFirstKey, nullptr, "1.0.0", "string",
     "Return the bytes of a key's value between two offsets, as GETRANGE does"}),
    {"lcs", -3, kReads, kFirstTwoKeys, lcs, "7.0.0", "string",
     "Return the longest sequence of bytes that two values have in the same order"},
});
// clang-format on

}  // namespace

std::span<const CommandInfo> string_commands() { return kStringCommands; }

}  // namespace annulus::statemachine::kv::redis
