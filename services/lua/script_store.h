// The replicated state of scripts, as keys of kInternalSpace: the hash "{N}scripts" from digests to
// texts, the hash "{N}script-uses" that orders those which may be evicted, and the string
// "{N}budgets" of two u64. A partition uses the lowest N whose key it holds. Budgets are written,
// and scripts are removed, under the lowest N of every class, so that neither depends on where the
// borders of partitions are. It serves commands with kAnyKey.
#pragma once

#include <optional>
#include <string_view>

#include "services/lua/budgets.h"
#include "services/lua/script_usage.h"
#include "services/redis/call.h"

namespace annulus::statemachine::kv::redis::lua {

class ScriptStore {
 public:
  static constexpr std::uint64_t kEvictableScriptsMax = 500;
  /// They also take at most this share of the memory limit, unless there is only one.
  static constexpr std::uint64_t kEvictableShareOfLimit = 16;

  explicit ScriptStore(Keyspace& keys) : keys_(keys) {}

  /// Whether any scripts lie in the class. Nobody may be changing it.
  static bool has_scripts_in(const KvTable& table, std::uint32_t key_class);
  /// Requires all that the methods other than clear() and set_budgets() may touch.
  void require_classes(LoadBounds& bounds);

  bool has(std::string_view digest);
  /// The text is valid until any key is written.
  std::optional<std::string_view> find(std::string_view digest);
  /// By how much add() can let the state grow.
  static std::uint64_t growth_of(std::string_view digest, std::string_view text);
  /// The script is new. It stays until clear().
  void add(std::string_view digest, std::string_view text);
  void clear();
  ScriptUsage usage();

  /// Moves all scripts to where a group with the `kept` classes looks first. It ignores the
  /// memory limit, since it removes what it adds. Returns false if they were all there.
  bool gather_in(const ClassSet& kept);
  /// A merge leaves the scripts of both groups where they are, because their classes are loaded
  /// later. Lookups search all of them, and this unites them before a script is added.
  void unite();

  /// Evicts the least recently used scripts, until one with this text is within the bounds.
  void evict_for(std::string_view text);
  static std::uint64_t evictable_growth_of(std::string_view digest, std::string_view text);
  /// The script is new, and evict_for() has been called for it.
  void add_evictable(std::string_view digest, std::string_view text);
  /// These do nothing unless the script may be evicted, and never let the state grow.
  void note_use(std::string_view digest);
  void keep(std::string_view digest);

  Budgets budgets();
  static constexpr std::uint64_t kBudgetsGrowth = kKeyClasses * 128;
  void set_budgets(const Budgets& budgets);

 private:
  bool may_be_scattered() const;
  const Collection* scripts_with(std::string_view digest);

  Keyspace& keys_;
};

}  // namespace annulus::statemachine::kv::redis::lua
