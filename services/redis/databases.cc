// The commands about all keys of a database.
#include "services/redis/databases.h"

#include <algorithm>
#include <charconv>
#include <string>
#include <vector>

#include "consensus/membership/partitions.h"
#include "services/kv/table/kv_scan.h"
#include "services/kv/work_meter.h"
#include "services/redis/call.h"
#include "services/redis/families.h"
#include "services/redis/keys/key_transfer.h"
#include "services/redis/translation.h"

namespace annulus::statemachine::kv::redis {
namespace {

static_assert(kTypeNames.size() == static_cast<std::size_t>(kLastType) + 1);

std::string_view translate_dbsize(Translation& t) {
  return t.finish_scope(KvOp::kCount, NativeShape::kInteger, {t.database()});
}

template <bool kFlushesAll>
std::string_view translate_flush(Translation& t) {
  if (t.size() > 2 || (t.size() == 2 && !t.is(1, "ASYNC") && !t.is(1, "SYNC"))) return kSyntaxError;
  return t.finish_scope(KvOp::kClear, NativeShape::kOk,
                        {kFlushesAll ? KvScope::kEvery : t.database()});
}

/// To the store an empty pattern means all keys. Without kStrictPattern, an empty one
/// therefore becomes a set without members.
void set_pattern(Translation& t, std::string_view pattern) {
  if (pattern.empty() && !t.rules().compares_values()) pattern = "[]";
  t.request.flags = pattern.empty() ? kStrictPattern : 0;
  t.request.value = pattern == "*" ? Bytes{} : as_bytes(pattern);
}

/// Narrows `scope` to a type. Returns false if no key can have that type.
bool select_type(std::string_view name, KvScope& scope) {
  const auto* const known = std::ranges::find_if(
      kTypeNames, [name](std::string_view type) { return equals_ignoring_case(type, name); });
  if (known == kTypeNames.end()) return false;
  scope.type = static_cast<std::uint8_t>(known - kTypeNames.begin());
  return true;
}

std::string_view translate_scan(Translation& t) {
  constexpr std::uint64_t kBehindAllKeys = INT64_MAX;
  const std::string_view text = t[1];
  std::uint64_t cursor = 0;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), cursor);
  if (error != std::errc{} || end != text.data() + text.size()) return "ERR invalid cursor";
  KvScope scope{t.database()};
  bool may_match = true;
  std::int64_t count = 10;
  for (std::size_t i = 2; i < t.size(); i += 2) {
    if (i + 1 == t.size()) return kSyntaxError;
    if (t.is(i, "COUNT")) {
      if (!parse_integer(t[i + 1], count)) return kNotInteger;
      if (count < 1) return kSyntaxError;
    } else if (t.is(i, "MATCH")) {
      set_pattern(t, t[i + 1]);
    } else if (t.is(i, "TYPE")) {
      may_match = select_type(t[i + 1], scope);
    } else {
      return kSyntaxError;
    }
  }
  t.request.first =
      static_cast<std::int64_t>(may_match ? std::min(cursor, kBehindAllKeys) : kBehindAllKeys);
  t.request.last = std::min(count, kAllKeys - 1);
  return t.finish_scope(KvOp::kScan, NativeShape::kScan, scope);
}

std::string_view translate_keys(Translation& t) {
  set_pattern(t, t[1]);
  t.request.last = kAllKeys;
  return t.finish_scope(KvOp::kScan, NativeShape::kKeys, {t.database()});
}

/// It takes the first key behind a random cursor, which has 40 bits.
std::string_view translate_randomkey(Translation& t) {
  t.request.flags = kAround;
  t.request.first = static_cast<std::int64_t>(t.random() >> 24U);
  t.request.last = 1;
  return t.finish_scope(KvOp::kScan, NativeShape::kRandomKey, {t.database()});
}

/// The names that exist in either of two databases, sorted and each once.
std::vector<std::string> names_in(const KvTable& table, SpaceMask databases) {
  std::vector<std::string> names;
  std::vector<const KvEntry*> entries;
  count_work(kKeyClasses * kSegmentWalkWork);
  count_sorting(table.directory().count());
  for (std::uint64_t at = 0; at < kScanEnd;) {
    at = scan_entries(table, at, SIZE_MAX, entries);
    for (const KvEntry* const entry : entries) {
      const std::string_view stored = as_text(entry->key_span());
      if ((databases & mask_of_space(space_of(stored))) != 0) names.emplace_back(name_of(stored));
    }
  }
  std::ranges::sort(names);
  names.erase(std::unique(names.begin(), names.end()), names.end());
  return names;
}

void swap_keys(Keyspace& keys, const Key& one, const Key& other) {
  if (!keys.type_of(one)) return move_key(keys, other, one);
  if (!keys.type_of(other)) return move_key(keys, one, other);
  const Key parked(kInternalSpace, "swapdb");
  move_key(keys, one, parked);
  move_key(keys, other, one);
  move_key(keys, parked, other);
}

/// A key's database is part of its stored name, so every key is moved.
void swapdb(Call& call) {
  std::uint8_t one = 0;
  std::uint8_t other = 0;
  const std::string_view first_error = parse_database(call[1], one);
  const std::string_view second_error = parse_database(call[2], other);
  if (!first_error.empty() && first_error != kNoSuchDatabase) {
    return call.error("ERR invalid first DB index");
  }
  if (!second_error.empty() && second_error != kNoSuchDatabase) {
    return call.error("ERR invalid second DB index");
  }
  if (!first_error.empty() || !second_error.empty()) return call.error(kNoSuchDatabase);
  Keyspace& keys = call.keys();
  const bool holds_all = keys.classes().all() && keys.rules().can_grow();
  if (keys.table().placement().is_partitioned && !holds_all) {
    return call.error("ERR SWAPDB is not allowed in a cluster with partitions");
  }
  if (one == other) return call.reply().ok();
  const std::vector<std::string> names =
      names_in(keys.table(), mask_of_space(one) | mask_of_space(other));
  const std::uint8_t marked = std::max(one, other);
  for (const std::string& name : names) {
    if (keys.is_too_long({marked, name})) return call.error(long_key_error(marked, name));
  }
  const bool adds_marks = one == 0 || other == 0;
  if (adds_marks && !call.reserve(names.size() * kGranuleBytes)) return;
  for (const std::string& name : names) swap_keys(keys, {one, name}, {other, name});
  call.reply().ok();
}

// clang-format off
constexpr auto kDatabaseCommands = std::to_array<CommandInfo>({
    translated(translate_dbsize,
     {"dbsize", 1, kReads | kFast | kAnyKey, kNoKeys, nullptr, "1.0.0", "server",
     "Count the keys of the selected database"}),
    translated(translate_flush<true>,
     {"flushall", -1, kWrites | kDangerous | kAnyKey, kNoKeys, nullptr, "1.0.0", "server",
     "Delete the keys of all databases"}),
    translated(translate_flush<false>,
     {"flushdb", -1, kWrites | kDangerous | kAnyKey, kNoKeys, nullptr, "1.0.0", "server",
     "Delete the keys of the selected database"}),
    translated(translate_scan, {"scan", -2, kReads | kAnyKey, kNoKeys, nullptr, "2.8.0", "generic",
     "List the keys a few at a time, continuing from a cursor"}),
    translated(translate_keys,
     {"keys", 2, kReads | kDangerous | kAnyKey, kNoKeys, nullptr, "1.0.0", "generic",
     "List every key that a glob pattern matches"}),
    translated(translate_randomkey,
     {"randomkey", 1, kReads | kAnyKey, kNoKeys, nullptr, "1.0.0", "generic",
     "Return the name of an arbitrary key"}),
    {"swapdb", 3, kWrites | kFast | kDangerous | kAnyKey, kNoKeys, swapdb, "4.0.0", "server",
     "Exchange the keys of two databases, one key at a time", unbounded_growth},
});
// clang-format on

}  // namespace

std::string_view parse_database(std::string_view text, std::uint8_t& database) {
  std::int64_t index = 0;
  if (!parse_integer(text, index)) return kNotInteger;
  if (index > INT32_MAX || index < INT32_MIN) {
    return "ERR value is out of range, value must between -2147483648 and 2147483647";
  }
  if (index < 0 || index >= kDatabases) return kNoSuchDatabase;
  database = static_cast<std::uint8_t>(index);
  return {};
}

std::span<const CommandInfo> database_commands() { return kDatabaseCommands; }

}  // namespace annulus::statemachine::kv::redis
