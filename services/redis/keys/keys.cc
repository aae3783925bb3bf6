// The commands that find, remove, rename and copy keys of any type.
#include <array>
#include <vector>

#include "services/redis/call.h"
#include "services/redis/databases.h"
#include "services/redis/families.h"
#include "services/redis/keys/key_transfer.h"
#include "services/redis/translation.h"

namespace annulus::statemachine::kv::redis {
namespace {

constexpr std::string_view kSameObjects = "ERR source and destination objects are the same";

std::string_view translate_del(Translation& t) {
  if (t.size() == 2) return t.finish(KvOp::kRemove, NativeShape::kOneOrZero);
  return t.finish_items(KvOp::kRemoveMany, NativeShape::kInteger, t.arguments().subspan(1));
}

std::string_view translate_exists(Translation& t) {
  return t.finish_items(KvOp::kExist, NativeShape::kInteger, t.arguments().subspan(1));
}

void type_command(Call& call) {
  const std::optional<KvType> type = call.keys().type_of(call[1]);
  call.reply().simple(type ? kTypeNames[static_cast<std::size_t>(*type)] : "none");
}

/// Moves the key in argument 1, which exists.
void move_and_notify(Call& call, const Key& target) {
  move_key(call.keys(), call[1], target);
  const bool renames = target.space == Key::kSelectedDatabase;
  call.notify(kGenericEvents, renames ? "rename_from" : "move_from", call[1],
              EventStyle::kDeparture);
  call.notify(kGenericEvents, renames ? "rename_to" : "move_to", target, EventStyle::kArrival);
}

void rename_command(Call& call) {
  if (!call.keys().type_of(call[1])) return call.error(kNoSuchKey);
  if (call[1] != call[2]) move_and_notify(call, call[2]);
  call.reply().ok();
}

/// Moves the key in argument 1, unless `target` exists.
void move_to_absent_key(Call& call, const Key& target) {
  const bool moves = call.keys().type_of(call[1]) && !call.keys().type_of(target);
  if (moves) move_and_notify(call, target);
  call.reply().integer(moves ? 1 : 0);
}

void renamenx(Call& call) {
  if (!call.keys().type_of(call[1])) return call.error(kNoSuchKey);
  move_to_absent_key(call, call[2]);
}

std::uint32_t rename_growth(Arguments arguments) {
  return static_cast<std::uint32_t>(arguments[2].size()) + kMoveGrowth;
}

void move_command(Call& call) {
  std::uint8_t database = 0;
  const std::string_view error = parse_database(call[2], database);
  if (!error.empty()) return call.error(error);
  if (database == call.keys().database()) return call.error(kSameObjects);
  move_to_absent_key(call, {database, call[1]});
}

void keys_of_move(Arguments arguments, std::vector<Key>& keys) {
  keys.emplace_back(arguments[1]);
  std::uint8_t database = 0;
  if (parse_database(arguments[2], database).empty()) keys.emplace_back(database, arguments[1]);
}

std::uint32_t database_move_growth(Arguments /*arguments*/) { return kMoveGrowth; }

struct CopyOptions {
  std::uint8_t database = Key::kSelectedDatabase;
  bool replaces = false;

  std::string_view parse(Arguments arguments) {
    for (std::size_t i = 3; i < arguments.size(); ++i) {
      if (equals_ignoring_case(arguments[i], "REPLACE")) {
        replaces = true;
      } else if (equals_ignoring_case(arguments[i], "DB") && i + 1 < arguments.size()) {
        const std::string_view error = parse_database(arguments[++i], database);
        if (!error.empty()) return error;
      } else {
        return kSyntaxError;
      }
    }
    return {};
  }
};

void copy_command(Call& call) {
  Keyspace& keys = call.keys();
  CopyOptions options{.database = keys.database()};
  const std::string_view error = options.parse(call.arguments());
  if (!error.empty()) return call.error(error);
  if (options.database == keys.database() && call[1] == call[2]) return call.error(kSameObjects);
  const Key target(options.database, call[2]);
  const bool is_taken = !options.replaces && keys.type_of(target);
  const KvEntry* const source = find_entry(keys, call[1]);
  if (source == nullptr || is_taken) return call.reply().integer(0);
  const auto weight = static_cast<std::uint64_t>(counted_weight(*source, keys.rules()));
  if (!call.reserve(weight + rename_growth(call.arguments()))) return;
  copy_key(keys, call[1], target);
  call.notify(kGenericEvents, "copy_to", target, EventStyle::kArrival);
  call.reply().integer(1);
}

void keys_of_copy(Arguments arguments, std::vector<Key>& keys) {
  CopyOptions options;
  options.parse(arguments);
  keys.emplace_back(arguments[1]);
  keys.emplace_back(options.database, arguments[2]);
}

// clang-format off
constexpr auto kKeyCommands = std::to_array<CommandInfo>({
    translated(translate_del, {"del", -2, kWrites, kOnlyKeys, nullptr, "1.0.0", "generic",
     "Remove keys, and return how many existed"}),
    translated(translate_del,
     {"unlink", -2, kWrites | kFast, kOnlyKeys, nullptr, "4.0.0", "generic",
     "Remove keys, as DEL does"}),
    translated(translate_exists,
     {"exists", -2, kReads | kFast | kHidesContent, kOnlyKeys, nullptr, "1.0.0", "generic",
     "Count how many of the keys exist"}),
    translated(translate_exists,
     {"touch", -2, kReads | kFast | kHidesContent, kOnlyKeys, nullptr, "3.2.1", "generic",
     "Count how many of the keys exist, as EXISTS does"}),
    {"type", 2, kReads | kFast | kHidesContent, kFirstKey, type_command, "1.0.0", "generic",
     "Return the type of a key's value, or 'none'"},
    {"rename", 3, kWrites | kRevealsContent | kStoresInLastKey, kFirstTwoKeys, rename_command,
     "1.0.0", "generic", "Move a value to another key, replacing what that key held",
     rename_growth},
    {"renamenx", 3, kWrites | kFast | kRevealsContent | kStoresInLastKey, kFirstTwoKeys, renamenx,
     "1.0.0", "generic", "Move a value to another key, unless that key exists", rename_growth},
    {"copy", -3, kWrites | kDenyOom | kStoresInLastKey, kFirstTwoKeys, copy_command, "6.2.0",
     "generic", "Store a key's value under a second key too", unbounded_growth, keys_of_copy},
    {"move", 3, kWrites | kFast | kRevealsContent, kFirstKey, move_command, "1.0.0", "generic",
     "Move a key to another database, unless it exists there", database_move_growth, keys_of_move},
});
// clang-format on

}  // namespace

std::span<const CommandInfo> key_commands() { return kKeyCommands; }

}  // namespace annulus::statemachine::kv::redis
