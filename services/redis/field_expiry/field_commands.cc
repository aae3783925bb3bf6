// The commands that set or return when the fields of a hash expire, and HGETDEL.
#include <algorithm>
#include <array>
#include <set>

#include "services/kv/collections/fields.h"
#include "services/kv/work_meter.h"
#include "services/redis/call.h"
#include "services/redis/command_table.h"
#include "services/redis/families.h"
#include "services/redis/field_expiry/field_arguments.h"

namespace annulus::statemachine::kv::redis {
namespace {

/// What these commands answer for one field.
enum FieldAnswer : std::int8_t {
  kFieldIsAbsent = -2,
  kFieldIsPersistent = -1,
  kFieldIsUnchanged = 0,
  kFieldIsChanged = 1,
  kFieldIsDeleted = 2,
};

/// One execution of a command whose arguments are valid.
class FieldCall {
 public:
  template <void (FieldCall::*kMethod)()>
  static void run(Call& call);

  void expire();
  void persist();
  template <std::int64_t kUnitMs, bool kIsAbsolute>
  void write_times();
  void get_and_expire();
  void get_and_delete() {
    deletes_ = true;
    get_and_expire();
  }
  void set_and_expire();

 private:
  using enum FieldArguments::Option;

  FieldCall(Call& call, Collection& hash, const FieldArguments& arguments)
      : call_(call), arguments_(arguments), hash_(hash), fields_(hash), had_key_(!hash.empty()) {}

  bool resolve_time();
  bool meets_condition(Expiry before) const;
  bool may_set();
  void apply_time(std::string_view field);
  void finish();

  Call& call_;
  const FieldArguments& arguments_;
  Collection& hash_;
  Fields fields_;
  bool had_key_;
  Expiry expiry_ = kNoExpiry;
  bool deletes_ = false;  // The time has passed.
  bool has_set_values_ = false;
  std::uint64_t applied_ = 0;  // the number of fields that have got `expiry_`, or were deleted
};

template <void (FieldCall::*kMethod)()>
void FieldCall::run(Call& call) {
  const FieldArguments arguments = FieldArguments::parse(call.command(), call.arguments());
  // Redis checks the key's type first, except in HSETEX.
  if (!arguments.error.empty() && call.command().name == "hsetex") {
    return call.error(arguments.error);
  }
  Collection* const hash = call.open(1, KvType::kHash);
  if (hash == nullptr) return;
  if (!arguments.error.empty()) return call.error(arguments.error);
  FieldCall field_call(call, *hash, arguments);
  if (arguments.has_time() && !field_call.resolve_time()) {
    return call.error(FieldArguments::invalid_time_error(call.command()));
  }
  (field_call.*kMethod)();
  field_call.finish();
}

/// Returns false if the time is beyond the ordered clock's range.
bool FieldCall::resolve_time() {
  const auto now = static_cast<std::int64_t>(call_.keys().now());
  const std::int64_t time =
      arguments_.time_ms + (arguments_.is_absolute ? call_.keys().clock_offset() : now);
  expiry_ = static_cast<Expiry>(std::max<std::int64_t>(time, 1));
  deletes_ = time <= now;
  return time <= kTimeMax;
}

bool FieldCall::meets_condition(Expiry before) const {
  if (before == kNoExpiry) return !arguments_.has(kXx | kGt);
  return !arguments_.has(kNx) && (!arguments_.has(kGt) || expiry_ > before) &&
         (!arguments_.has(kLt) || expiry_ < before);
}

void FieldCall::apply_time(std::string_view field) {
  applied_ += (deletes_ ? fields_.remove(field) : fields_.set_expiry(field, expiry_)) ? 1 : 0;
}

void FieldCall::finish() {
  const bool has_new_times = expiry_ != kNoExpiry && !deletes_;
  // Ticks alone could fall behind the writers of one huge hash.
  if (has_new_times) fields_.remove_expired(2 * applied_);
  if (fields_.has_removed_expired()) call_.notify(kHashEvents, "hexpired", call_[1]);
  if (has_set_values_) call_.notify(kHashEvents, "hset", call_[1]);
  if (applied_ == 0) return;
  if (deletes_ && expiry_ != kNoExpiry) hash_.count_expired_fields(applied_);
  call_.notify(kHashEvents, deletes_ ? "hdel" : has_new_times ? "hexpire" : "hpersist", call_[1]);
}

void FieldCall::expire() {
  call_.reply().array(arguments_.fields.size());
  for (const std::string_view field : arguments_.fields) {
    const std::optional<Expiry> before = fields_.expiry_of(field);
    if (!before || !meets_condition(*before)) {
      call_.reply().integer(before ? kFieldIsUnchanged : kFieldIsAbsent);
      continue;
    }
    apply_time(field);
    call_.reply().integer(deletes_ ? kFieldIsDeleted : kFieldIsChanged);
  }
}

void FieldCall::persist() {
  call_.reply().array(arguments_.fields.size());
  for (const std::string_view field : arguments_.fields) {
    const std::optional<Expiry> before = fields_.expiry_of(field);
    if (!before || *before == kNoExpiry) {
      call_.reply().integer(before ? kFieldIsPersistent : kFieldIsAbsent);
      continue;
    }
    apply_time(field);
    call_.reply().integer(kFieldIsChanged);
  }
}

/// As in Redis, seconds are rounded up.
template <std::int64_t kUnitMs, bool kIsAbsolute>
void FieldCall::write_times() {
  const Keyspace& keys = call_.keys();
  const auto origin = kIsAbsolute ? keys.clock_offset() : static_cast<std::int64_t>(keys.now());
  call_.reply().array(arguments_.fields.size());
  for (const std::string_view field : arguments_.fields) {
    const std::optional<Expiry> expiry = fields_.expiry_of(field);
    if (!expiry || *expiry == kNoExpiry) {
      call_.reply().integer(expiry ? kFieldIsPersistent : kFieldIsAbsent);
      continue;
    }
    const auto ms = std::max<std::int64_t>(static_cast<std::int64_t>(*expiry) - origin, 0);
    call_.reply().integer((ms + kUnitMs - 1) / kUnitMs);
  }
}

/// The reply comes first, because nothing may change if it is too long.
void FieldCall::get_and_expire() {
  Output& reply = call_.reply();
  std::set<std::string_view> deleted;
  reply.array(arguments_.fields.size());
  for (const std::string_view field : arguments_.fields) {
    const std::optional<std::string_view> value = fields_.find(field);
    value && (!deletes_ || deleted.insert(field).second) ? reply.bulk(*value) : reply.null();
    if (reply.overflowed()) return;
  }
  count_sorting(deleted.size());
  if (!deletes_ && !arguments_.has_time() && !arguments_.has(kPersist)) return;
  for (const std::string_view field : arguments_.fields) apply_time(field);
}

bool FieldCall::may_set() {
  if (arguments_.has(had_key_ ? kNx : kXx)) return false;
  for (std::size_t i = 0; i < arguments_.fields.size() && arguments_.has(kFnx | kFxx); i += 2) {
    if (fields_.contains(arguments_.fields[i]) != arguments_.has(kFxx)) return false;
  }
  return true;
}

void FieldCall::set_and_expire() {
  if (!may_set()) return call_.reply().integer(0);
  const Arguments words = arguments_.fields;
  for (std::size_t i = 0; i < words.size(); i += 2) {
    if (deletes_) {
      apply_time(words[i]);
      continue;
    }
    fields_.put(words[i], words[i + 1], arguments_.has(kKeepTtl) ? Fields::kSameExpiry : expiry_);
    applied_ += arguments_.has_time() ? 1 : 0;
  }
  has_set_values_ = !deletes_;
  call_.reply().integer(1);
}

/// For one field this stays within ordinary_growth(), so the command can declare its key class.
template <bool kSetsValues>
std::uint32_t field_expiry_growth(Arguments arguments) {
  const FieldArguments parsed = FieldArguments::parse(*find_command(arguments), arguments);
  if (!parsed.error.empty() || (!kSetsValues && !parsed.has_time())) return 0;
  constexpr std::size_t kValueBytes = KvEntry::kExtensionBytes + sizeof(TimedTreeHead);
  std::uint64_t bytes =
      FieldTimers::kHeadWeight + kGranuleBytes +
      (kSetsValues ? entry_weight(0, kValueBytes) + kMarkedPrefixBytes + arguments[1].size()
                   : kValueBytes);
  for (std::size_t i = 0; i < parsed.fields.size(); i += kSetsValues ? 2 : 1) {
    const std::size_t name_bytes = parsed.fields[i].size();
    if (parsed.has_time()) bytes += FieldTimers::timer_weight(name_bytes);
    if (kSetsValues)
      bytes += item_weight(kElementHashBytes + name_bytes, parsed.fields[i + 1].size());
  }
  return static_cast<std::uint32_t>(std::min<std::uint64_t>(bytes, kUnboundedGrowth - 1));
}

constexpr std::uint32_t kFieldWrite = kWrites | kFast | kSinceLevel4;

/// Like EXPIRE, these may use the headroom of a full store.
constexpr CommandInfo field_expire_row(std::string_view name, std::string_view summary) {
  return {name,
          -6,
          kFieldWrite | kSetsExpiry,
          kFirstKey,
          FieldCall::run<&FieldCall::expire>,
          "7.4.0",
          "hash",
          summary,
          field_expiry_growth<false>};
}

template <std::int64_t kUnitMs, bool kIsAbsolute>
constexpr CommandInfo field_time_row(std::string_view name, std::string_view summary) {
  return {name,
          -5,
          kReads | kFast | kSinceLevel4,
          kFirstKey,
          FieldCall::run<&FieldCall::write_times<kUnitMs, kIsAbsolute>>,
          "7.4.0",
          "hash",
          summary};
}

// clang-format off
constexpr auto kFieldExpiryCommands = std::to_array<CommandInfo>({
    field_expire_row("hexpire", "Make fields expire after a number of seconds"),
    field_expire_row("hpexpire", "Make fields expire after a number of milliseconds"),
    field_expire_row("hexpireat", "Make fields expire at a Unix time in seconds"),
    field_expire_row("hpexpireat", "Make fields expire at a Unix time in milliseconds"),
    field_time_row<1'000, false>("httl", "Return the seconds until fields expire"),
    field_time_row<1, false>("hpttl", "Return the milliseconds until fields expire"),
    field_time_row<1'000, true>("hexpiretime",
     "Return the Unix times in seconds at which fields expire"),
    field_time_row<1, true>("hpexpiretime",
     "Return the Unix times in milliseconds at which fields expire"),
    {"hpersist", -5, kFieldWrite, kFirstKey, FieldCall::run<&FieldCall::persist>, "7.4.0", "hash",
     "Keep fields from expiring"},
    {"hgetdel", -5, kFieldWrite | kRevealsContent, kFirstKey,
     FieldCall::run<&FieldCall::get_and_delete>, "8.0.0", "hash",
     "Return the values of fields, and remove the fields"},
    {"hgetex", -5, kFieldWrite | kRevealsContent | kSetsExpiry, kFirstKey,
     FieldCall::run<&FieldCall::get_and_expire>, "8.0.0", "hash",
     "Return the values of fields, and change when they expire", field_expiry_growth<false>},
    {"hsetex", -6, kFieldWrite | kDenyOom | kSetsExpiry, kFirstKey,
     FieldCall::run<&FieldCall::set_and_expire>, "8.0.0", "hash",
     "Store fields in a hash, with a condition or an expiry time", field_expiry_growth<true>},
});
// clang-format on

}  // namespace

std::span<const CommandInfo> field_expiry_commands() { return kFieldExpiryCommands; }

}  // namespace annulus::statemachine::kv::redis
