// The replicated state of scripts, as keys of kInternalSpace: the hash "{N}scripts" from digests to
// texts, and the string "{N}budgets" of two u64. A partition uses the lowest N whose key it holds.
// Budgets are written, and scripts are removed, under the lowest N of every class, so that neither
// depends on where the borders of partitions are. It serves commands with kAnyKey.
#pragma once

#include <optional>
#include <string_view>

#include "statemachine/services/kv/redis/call.h"
#include "statemachine/services/kv/redis/lua/budgets.h"

namespace annulus::statemachine::kv::redis::lua {

class ScriptStore {
 public:
  explicit ScriptStore(Keyspace& keys) : keys_(keys) {}

  bool has(std::string_view digest);
  /// The text is valid until any key is written.
  std::optional<std::string_view> find(std::string_view digest);
  /// By how much add() can let the state grow.
  static std::uint64_t growth_of(std::string_view digest, std::string_view text);
  void add(std::string_view digest, std::string_view text);
  void clear();

  Budgets budgets();
  static constexpr std::uint64_t kBudgetsGrowth = kKeyClasses * 128;
  void set_budgets(const Budgets& budgets);

 private:
  Keyspace& keys_;
};

}  // namespace annulus::statemachine::kv::redis::lua
