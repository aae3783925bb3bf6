#include "statemachine/services/kv/redis/lua/script_store.h"

#include <algorithm>
#include <string>

namespace annulus::statemachine::kv::redis::lua {
namespace {

struct StoredBudgets {
  u64le instructions;
  u64le memory_bytes;
};

std::string tagged_name(std::uint32_t tag, std::string_view name) {
  return std::string("{").append(std::to_string(tag)).append("}").append(name);
}

Key internal_key(std::string_view name) { return {kInternalSpace, name}; }

std::string first_held_name(const Keyspace& keys, std::string_view name) {
  for (std::uint32_t tag = 0;; ++tag) {
    std::string tagged = tagged_name(tag, name);
    if (keys.may_access(internal_key(tagged))) return tagged;
  }
}

/// Calls `visit(key)` with the first key of this name in each class that is held.
template <typename Visit>
void for_each_held_class(Keyspace& keys, std::string_view name, const Visit& visit) {
  ClassSet seen;
  for (std::uint32_t tag = 0; !seen.all(); ++tag) {
    const std::string tagged = tagged_name(tag, name);
    const std::uint32_t key_class =
        class_of(keys.table().place_hash(StoredKey(kInternalSpace, tagged).bytes()));
    if (!seen.test(key_class) && keys.may_access(internal_key(tagged))) visit(internal_key(tagged));
    seen.set(key_class);
  }
}

/// Returns null if a program that embeds the service has stored a string under that key.
Collection* open_scripts(Keyspace& keys) {
  return keys.open(internal_key(first_held_name(keys, "scripts")), KvType::kHash);
}

}  // namespace

bool ScriptStore::has(std::string_view digest) {
  const Collection* const scripts = open_scripts(keys_);
  return scripts != nullptr && scripts->search(digest).found;
}

std::optional<std::string_view> ScriptStore::find(std::string_view digest) {
  const Collection* const scripts = open_scripts(keys_);
  return scripts != nullptr ? scripts->find(digest) : std::nullopt;
}

std::uint64_t ScriptStore::growth_of(std::string_view digest, std::string_view text) {
  return Call::kNewKeyGrowth + item_weight(digest.size(), text.size());
}

void ScriptStore::add(std::string_view digest, std::string_view text) {
  if (Collection* const scripts = open_scripts(keys_)) scripts->put(digest, text);
  keys_.commit();  // The script's commands must find the weight up to date.
}

void ScriptStore::clear() {
  for_each_held_class(keys_, "scripts", [this](const Key& key) { keys_.remove(key); });
}

Budgets ScriptStore::budgets() {
  const std::string name = first_held_name(keys_, "budgets");
  if (keys_.type_of(internal_key(name)) != KvType::kString) return {};
  const KvValue value = keys_.string(internal_key(name));
  StoredBudgets stored{};
  if (value.size() != sizeof(stored)) return {};
  value.copy(0, std::as_writable_bytes(std::span{&stored, 1}));
  return {std::min(stored.instructions.get(), kLargestBudgets.instructions),
          std::min(stored.memory_bytes.get(), kLargestBudgets.memory_bytes)};
}

void ScriptStore::set_budgets(const Budgets& budgets) {
  const StoredBudgets stored{budgets.instructions, budgets.memory_bytes};
  for_each_held_class(keys_, "budgets", [&](const Key& key) {
    keys_.set_string(key, as_text(std::as_bytes(std::span{&stored, 1})));
  });
}

}  // namespace annulus::statemachine::kv::redis::lua
