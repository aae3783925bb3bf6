// What is known about one Redis command: a row of the command table. Proxies, routing, execution
// and scripts all go by it.
#pragma once

#include <cstdint>
#include <span>
#include <string_view>
#include <vector>

#include "statemachine/batch.h"

namespace annulus::statemachine::kv::redis {

class Call;
class Translation;
enum class CommandId : std::uint8_t;  // see command_id.h

/// The command's name comes first.
using Arguments = std::span<const std::string_view>;

/// A key as a command names it.
struct Key {
  static constexpr std::uint8_t kSelectedDatabase = 0xff;

  Key(std::string_view its_name) : name(its_name) {}  // NOLINT(google-explicit-constructor)
  Key(std::uint8_t its_space, std::string_view its_name) : space(its_space), name(its_name) {}

  std::uint8_t space = kSelectedDatabase;  // see kv_key_space.h
  std::string_view name;
};

enum Trait : std::uint32_t {
  kWrites = 1U << 0U,
  kReads = 1U << 1U,
  /// It is refused at the memory limit. Other writes may use the headroom above it.
  kDenyOom = 1U << 2U,
  kFast = 1U << 3U,
  kBlocking = 1U << 4U,
  kNotInScripts = 1U << 5U,
  /// It may touch any key of its partition, and so meets all of that partition's workers.
  kAnyKey = 1U << 6U,
  /// Every partition executes it. It also has kAnyKey.
  kAllPartitions = 1U << 7U,
  /// Consumers need it to work off a backlog. From level 3 on it may use the
  /// headroom, although it has kDenyOom as in Redis.
  kForConsumers = 1U << 8U,
  /// It can remove any number of items without returning them, and its inverse has them all.
  kRemovesRanges = 1U << 9U,
  // These four say which rights a user needs for the keys. Without them, a read needs the right to
  // read and a write the right to write.
  /// It shows only whether a key exists, or its type or size, so either right will do.
  kHidesContent = 1U << 10U,
  /// It is a write that also shows or moves what its keys held, so it needs both rights.
  kRevealsContent = 1U << 11U,
  /// It only reads the keys after the first.
  kStoresInFirstKey = 1U << 12U,
  /// It only reads the first key, unless it has kRevealsContent, and only writes the second.
  kStoresInLastKey = 1U << 13U,
  /// Below feature level 3, scripts do not know it and nobody may send it as a write.
  kSinceLevel3 = 1U << 14U,
  /// Only proxies send it. To clients it is unknown.
  kInternal = 1U << 15U,
  kNotInMulti = 1U << 16U,
  kAdmin = 1U << 17U,
  kDangerous = 1U << 18U,
  /// A client may send it before it has logged in.
  kNoAuth = 1U << 19U,
  /// It has subcommands although it is a command by itself, too.
  kHasSubcommands = 1U << 20U,
  // These say what a proxy does with a command that has a CommandId, if it does not just answer it.
  /// It makes a command of its own for the cluster.
  kOrdered = 1U << 21U,
  /// It executes the command at once, also after MULTI.
  kControlsTransaction = 1U << 22U,
  /// Its answer depends on the users, so the proxy may have to read them first.
  kAboutUsers = 1U << 23U,
  /// It has kAnyKey, but is expected to touch only keys near those that it names (script_guess.h).
  kUsuallyKeepsToKeys = 1U << 24U,
  /// Below level 4, neither scripts nor replicas know it, and no proxy sends it.
  kSinceLevel4 = 1U << 25U,
  /// Below that level, it behaves as if it had kNotInScripts.
  kInScriptsSinceLevel4 = 1U << 26U,
  /// Below that level, it takes only the least number of arguments that its arity allows.
  kOptionsSinceLevel4 = 1U << 27U,
  /// It reads a key in full each time that the key is named (keys/repeated_keys.h).
  kCombinesKeys = 1U << 28U,
  /// It is not translated, and can give keys or the fields of a hash expiry times.
  kSetsExpiry = 1U << 30U,
};

/// The growth of a command that cannot tell it from its arguments. It must call Call::reserve().
constexpr std::uint32_t kUnboundedGrowth = 0xffffffff;
inline std::uint32_t unbounded_growth(Arguments /*arguments*/) { return kUnboundedGrowth; }

/// Which arguments are keys. `first` is 0 if none is, and a negative `last` counts from the end.
struct KeyRange {
  std::int8_t first = 0;
  std::int8_t last = 0;
  std::int8_t step = 0;
};
constexpr KeyRange kNoKeys{};
constexpr KeyRange kFirstKey{1, 1, 1};
constexpr KeyRange kFirstTwoKeys{1, 2, 1};
constexpr KeyRange kOnlyKeys{1, -1, 1};

using KeyRights = std::uint8_t;
constexpr KeyRights kReadRight = 1;
constexpr KeyRights kWriteRight = 2;

/// Returns the error for the client, or nothing. See translation.h.
using Translate = std::string_view (*)(Translation& translation);

struct CommandInfo {
  std::string_view name;  // in lower case; a subcommand is "container|name"
  std::int8_t arity;      // including the name; negative: at least
  std::uint32_t traits;
  KeyRange keys;
  /// Executes it on a replica. A row without this, `translate` and `id` contains subcommands.
  void (*execute)(Call& call);
  std::string_view since;
  std::string_view group;
  std::string_view summary;
  /// By how many bytes the command can let the state grow at most. Without this function it is
  /// ordinary_growth() of its body for a command with kDenyOom, and otherwise 0. That covers one
  /// new collection, and for each argument an item of up to twice its size and 4 bytes more.
  std::uint32_t (*growth)(Arguments arguments) = nullptr;
  /// Takes the place of `keys`. The number of arguments fits the arity, but they may be wrong in
  /// any other way. `execute` must touch no key that this leaves out.
  void (*find_keys)(Arguments arguments, std::vector<Key>& keys) = nullptr;
  /// For a command that behaves as if it had kAnyKey only with certain arguments. It must ask
  /// Keyspace::may_access() about each key that it does not name.
  bool (*needs_any_key)(Arguments arguments) = nullptr;
  /// Makes a native request of it. A command has either this or `execute`.
  Translate translate = nullptr;
  /// If it is set, a proxy implements the command itself, and `execute` is for scripts.
  CommandId id{};
  /// For a command whose traits cannot say which rights it needs for its keys.
  KeyRights (*key_rights)(Arguments arguments) = nullptr;

  bool runs_on_replicas() const { return execute != nullptr || translate != nullptr; }
  bool is_container() const {
    return has(kHasSubcommands) || (!runs_on_replicas() && id == CommandId{});
  }
  bool is_subcommand() const { return name.find('|') != std::string_view::npos; }
  bool has(Trait trait) const { return (traits & trait) != 0; }
  bool may_use_headroom(Rules rules) const {
    return !has(kDenyOom) || (has(kForConsumers) && rules.consumers_use_headroom());
  }
  bool may_touch_any_key(Arguments arguments) const {
    return has(kAnyKey) || (needs_any_key != nullptr && needs_any_key(arguments));
  }
  /// Whether earlier releases know no such command with this number of arguments.
  bool needs_level_4(std::size_t arguments) const {
    return (traits & (kSinceLevel4 | kOptionsSinceLevel4)) != 0 &&
           (has(kSinceLevel4) || arguments > static_cast<std::size_t>(-arity));
  }
  bool accepts(std::size_t arguments) const {
    return arity >= 0 ? arguments == static_cast<std::size_t>(arity)
                      : arguments >= static_cast<std::size_t>(-arity);
  }
};

constexpr CommandInfo translated(Translate translate, CommandInfo row) {
  row.translate = translate;
  return row;
}

constexpr CommandInfo with_rights(KeyRights (*key_rights)(Arguments), CommandInfo row) {
  row.key_rights = key_rights;
  return row;
}

/// Calls `visit(key)` for each key of a command whose number of arguments fits its arity.
template <typename Visit>
void for_each_key(const CommandInfo& command, Arguments arguments, const Visit& visit) {
  if (command.find_keys != nullptr) {
    std::vector<Key> keys;
    command.find_keys(arguments, keys);
    for (const Key& key : keys) visit(key);
    return;
  }
  const auto size = static_cast<std::ptrdiff_t>(arguments.size());
  const std::ptrdiff_t last = command.keys.last < 0 ? size + command.keys.last : command.keys.last;
  for (std::ptrdiff_t i = command.keys.first; i != 0 && i <= last && i < size;
       i += command.keys.step) {
    visit(Key(arguments[static_cast<std::size_t>(i)]));
  }
}

/// Returns the keys that follow their number, which is argument `index`. There are none if that is
/// not a number of keys that are there.
Arguments counted_keys(Arguments arguments, std::size_t index);
/// For CommandInfo::find_keys: adds the counted_keys().
void add_counted_keys(Arguments arguments, std::size_t index, std::vector<Key>& keys);

/// Compares ASCII text, as Redis compares names and options.
bool equals_ignoring_case(std::string_view a, std::string_view b);

}  // namespace annulus::statemachine::kv::redis
