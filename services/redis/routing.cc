#include "services/redis/routing.h"

#include <algorithm>

#include "services/lua/script_usage.h"
#include "services/native/kv_answers.h"
#include "services/redis/command_table.h"
#include "services/redis/script_guess.h"

namespace annulus::statemachine::kv::redis {
namespace {

constexpr KeyClasses kAllClasses{0, kKeyClasses - 1};

KeyClasses classes_of_keys(const KvTable& table, const ParsedBody& parsed) {
  KeyClasses classes{kKeyClasses, 0};
  for_each_key_hash(table, parsed, [&classes](std::uint64_t hash) {
    classes = {std::min(classes.first, class_of(hash)), std::max(classes.last, class_of(hash))};
  });
  return {std::min(classes.first, classes.last), classes.last};
}

lua::ScriptUsage sum_of_script_usage(std::span<const PartAnswer> parts) {
  lua::ScriptUsage sum{};
  for (const PartAnswer& part : parts) {
    const auto usage = decode_as<lua::ScriptUsage>(part.bytes);
    sum = {sum.count + usage.count, sum.bytes + usage.bytes, sum.evicted + usage.evicted};
  }
  return sum;
}

/// The replies to SCRIPT EXISTS differ only in their digits 0 and 1.
std::vector<std::byte> scripts_of_all_groups(std::span<const PartAnswer> parts) {
  std::vector<std::byte> all(parts[0].bytes.begin(), parts[0].bytes.end());
  for (const PartAnswer& part : parts) {
    std::ranges::transform(all, part.bytes, all.begin(), std::ranges::min);
  }
  return all;
}

std::string array_of_replies(std::span<const PartAnswer> parts) {
  std::string array = "*" + std::to_string(parts.size()) + "\r\n";
  for (const PartAnswer& part : parts) array += as_text(part.bytes);
  return array;
}

}  // namespace

std::uint64_t hash_of_marked_key(const KvTable& table, std::uint8_t space, std::string_view name) {
  return table.place_hash(StoredKey(space, name).bytes());
}

Route route_of(const KvTable& table, Bytes body) {
  const ParsedBody parsed(body);
  if (!parsed.valid()) return {};
  if (parsed.has_one_key()) [[likely]] {
    const std::uint32_t key_class =
        class_of(hash_of_key(table, parsed.head().database, parsed.arguments()[1]));
    return {key_class, key_class, parsed.growth(), parsed.has_outputs()};
  }
  const KeyClasses classes =
      parsed.may_touch_any_key() ? kAllClasses : classes_of_keys(table, parsed);
  return {classes.first, classes.last, parsed.notifies() ? kUnboundedGrowth : parsed.growth(),
          parsed.has_outputs()};
}

void add_footprint(const KvTable& table, Bytes body, Footprint& footprint) {
  const ParsedBody parsed(body);
  if (!parsed.valid()) return;
  const bool writes = parsed.command().has(kWrites);
  if (parsed.may_touch_any_key()) return footprint.add({0, ~std::uint64_t{0}, writes});
  bool has_keys = false;
  for_each_key_hash(table, parsed, [&](std::uint64_t hash) {
    footprint.add({hash, hash, writes});
    has_keys = true;
  });
  if (!has_keys) footprint.add({0, 0, writes});  // It may read the clock of class 0.
}

bool list_classes(const KvTable& table, Bytes body, std::vector<std::uint32_t>& classes) {
  const ParsedBody parsed(body);
  if (!parsed.valid() || parsed.may_touch_any_key()) return false;
  for_each_key_hash(table, parsed, [&](std::uint64_t hash) { classes.push_back(class_of(hash)); });
  return true;
}

std::optional<RouteGuess> guess_route(const KvTable& table, Bytes body,
                                      std::vector<std::uint32_t>& classes) {
  const ParsedBody parsed(body);
  if (!parsed.valid() || !ScriptGuess::applies_to(parsed)) return std::nullopt;
  for (const std::string_view name : counted_keys(parsed.arguments(), 2)) {
    classes.push_back(class_of(hash_of_key(table, parsed.head().database, name)));
  }
  return RouteGuess{.kind = dataplane::hash_bytes(as_bytes(parsed.arguments()[1])),
                    .growth = ScriptGuess::growth_of(parsed)};
}

KeyClasses needed_classes(const KvTable& table, Bytes body) {
  const ParsedBody parsed(body);
  if (!parsed.valid()) return {0, 0};
  return parsed.command().has(kAllPartitions) ? kAllClasses : classes_of_keys(table, parsed);
}

bool spreads(Bytes body) {
  const ParsedBody parsed(body);
  return parsed.valid() && parsed.command().has(kAllPartitions);
}

/// Most commands get the first error, or else the first answer.
void merge(Bytes body, std::span<const PartAnswer> parts, Replies& replies) {
  const ParsedBody parsed(body);
  if (parsed.valid() && parsed.command().name == lua::kScriptUsageCommand) {
    return answer_with(replies, sum_of_script_usage(parts));
  }
  const auto error = std::ranges::find_if(
      parts, [](const PartAnswer& part) { return as_text(part.bytes).starts_with('-'); });
  if (error == parts.end() && parsed.valid() && parsed.command().name == "script|exists") {
    return answer(replies, CommandStatus::kOk, scripts_of_all_groups(parts));
  }
  if (error == parts.end() && parsed.valid() && is_snapshot_command(parsed.command())) {
    return answer(replies, CommandStatus::kOk, as_bytes(array_of_replies(parts)));
  }
  answer(replies, CommandStatus::kOk, error == parts.end() ? parts[0].bytes : error->bytes);
}

}  // namespace annulus::statemachine::kv::redis
