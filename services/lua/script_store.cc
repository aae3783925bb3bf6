#include "services/lua/script_store.h"

#include <algorithm>
#include <array>
#include <string>
#include <vector>

#include "consensus/membership/partitions.h"
#include "services/kv/kv_tag.h"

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
  if (keys.classes().all()) return std::string("{0}").append(name);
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

struct ClassTag {
  std::uint32_t tag = 0;
  std::uint32_t key_class = 0;
};

/// The lowest tag of each class, in ascending order, for a table that places keys by their tags.
const std::array<ClassTag, kKeyClasses>& lowest_tags() {
  static const auto kTags = [] {
    std::array<ClassTag, kKeyClasses> tags;
    ClassSet seen;
    for (std::uint32_t tag = 0; !seen.all(); ++tag) {
      const std::uint32_t key_class = class_of(place_hash(as_bytes(tagged_name(tag, "")), true));
      if (!seen.test(key_class)) tags[seen.count()] = {tag, key_class};
      seen.set(key_class);
    }
    return tags;
  }();
  return kTags;
}

std::vector<std::uint32_t> tags_with_scripts(Keyspace& keys) {
  std::vector<std::uint32_t> tags;
  for (const auto [tag, key_class] : lowest_tags()) {
    if (keys.classes().test(key_class) && !keys.load_bounds().missing()[key_class] &&
        keys.table().directory().count({key_class, key_class}, mask_of_space(kInternalSpace)) !=
            0 &&
        keys.type_of(internal_key(tagged_name(tag, "scripts"))) == KvType::kHash) {
      tags.push_back(tag);
    }
  }
  return tags;
}

/// Returns null if a program that embeds the service has stored a string under that key.
Collection* open_scripts(Keyspace& keys) {
  return keys.open(internal_key(first_held_name(keys, "scripts")), KvType::kHash);
}

/// The scripts that may be evicted, in the order of their last use. Time is counted in additions of
/// such scripts, so that using the same ones again and again writes nothing. Its items are
///
///   ""                  Totals
///   'a' time digest     the length of the text, as a u64le; the time is a big-endian u64
///   'd' digest          the key of that item
class ScriptUses {
 public:
  struct Totals {
    u64le added;
    u64le evicted;
    u64le text_bytes;  // of those that are there
  };

  /// If a program that embeds the service has stored a string under its key, it stays empty.
  explicit ScriptUses(Keyspace& keys) : ScriptUses(keys, first_held_name(keys, "script-uses")) {}
  ScriptUses(Keyspace& keys, std::string_view name)
      : items_(keys.open(internal_key(name), KvType::kHash)) {
    if (items_ != nullptr) totals_ = stored_as<Totals>(items_->find("").value_or(""));
  }

  const Totals& totals() const { return totals_; }
  std::uint64_t count() const { return items_ == nullptr ? 0 : items_->size() / 2; }
  std::uint64_t weight() const { return items_ == nullptr ? 0 : items_->weight(); }
  /// By how much add() can let the state grow.
  static std::uint64_t growth_of(std::string_view digest) {
    return Call::kNewKeyGrowth + item_weight(0, sizeof(Totals)) +
           2 * item_weight(kOrderPrefixBytes + digest.size(), kOrderPrefixBytes + digest.size());
  }

  void add(std::string_view digest, std::uint64_t text_bytes) {
    if (items_ == nullptr) return;
    totals_.added = totals_.added + 1;
    totals_.text_bytes = totals_.text_bytes + text_bytes;
    items_->put("", as_text(object_bytes(totals_)));
    put(digest, text_bytes);
  }
  void use(std::string_view digest) {
    const std::string place = place_of(digest);
    if (!place.empty() && place != present_place(digest)) put(digest, take(place));
  }
  void remove(std::string_view digest) {
    const std::string place = place_of(digest);
    if (place.empty()) return;
    totals_.text_bytes = totals_.text_bytes - take(place);
    items_->remove(digest_key(digest));
    items_->put("", as_text(object_bytes(totals_)));
  }
  /// Removes the least recently used script, and returns its digest. There is one.
  std::string evict() {
    const std::string_view place = items_->key_at(1);
    std::string digest(place.substr(std::min(kOrderPrefixBytes, place.size())));
    totals_.evicted = totals_.evicted + 1;
    remove(digest);
    return digest;
  }

 private:
  static constexpr std::size_t kOrderPrefixBytes = 1 + sizeof(std::uint64_t);

  template <typename Stored>
  static Stored stored_as(std::string_view text) {
    return text.size() == sizeof(Stored) ? decode_as<Stored>(as_bytes(text)) : Stored{};
  }
  static std::string digest_key(std::string_view digest) { return std::string("d").append(digest); }

  /// It is empty if the script may not be evicted.
  std::string place_of(std::string_view digest) const {
    return std::string(count() == 0 ? "" : items_->find(digest_key(digest)).value_or(""));
  }
  std::string present_place(std::string_view digest) const {
    std::string place = "a";
    for (int shift = 56; shift >= 0; shift -= 8) {
      place.push_back(static_cast<char>(totals_.added.get() >> shift));
    }
    return place.append(digest);
  }
  void put(std::string_view digest, u64le text_bytes) {
    const std::string place = present_place(digest);
    items_->put(place, as_text(object_bytes(text_bytes)));
    items_->put(digest_key(digest), place);
  }
  /// Returns the length of the text.
  std::uint64_t take(std::string_view place) {
    const auto text_bytes = stored_as<u64le>(items_->find(place).value_or(""));
    items_->remove(place);
    return text_bytes;
  }

  Collection* const items_;
  Totals totals_{};
};

/// A script may be evicted afterwards only if that was so wherever it was stored.
void move_scripts(Keyspace& keys, std::uint32_t from, std::uint32_t to) {
  Collection& source = *keys.open(internal_key(tagged_name(from, "scripts")), KvType::kHash);
  Collection* const target = keys.open(internal_key(tagged_name(to, "scripts")), KvType::kHash);
  if (target == nullptr) return;
  const std::string uses_name = tagged_name(from, "script-uses");
  ScriptUses source_uses(keys, uses_name);
  ScriptUses target_uses(keys, tagged_name(to, "script-uses"));
  for (std::uint64_t left = source_uses.count(); left != 0; --left) {
    const std::string digest = source_uses.evict();
    const std::string text(source.find(digest).value_or(""));
    if (source.remove(digest) && target->put(digest, text)) target_uses.add(digest, text.size());
  }
  while (!source.empty()) {
    const std::string digest(source.key_at(0));
    const std::string text(source.at(0).value);
    source.erase(0);
    target->put(digest, text);
    target_uses.remove(digest);
  }
  keys.remove(internal_key(uses_name));
}

}  // namespace

bool ScriptStore::may_be_scattered() const {
  return keys_.table().placement().is_partitioned && keys_.rules().can_grow();
}

bool ScriptStore::has_scripts_in(const KvTable& table, std::uint32_t key_class) {
  if (table.directory().count({key_class, key_class}, mask_of_space(kInternalSpace)) == 0) {
    return false;
  }
  const std::uint32_t tag = std::ranges::find(lowest_tags(), key_class, &ClassTag::key_class)->tag;
  const StoredKey key(kInternalSpace, tagged_name(tag, "scripts"));
  const std::uint64_t hash = table.place_hash(key.bytes());
  return class_of(hash) == key_class &&
         table.find_even_expired(table.locate(hash), key.bytes()) != nullptr;
}

void ScriptStore::require_classes(LoadBounds& bounds) {
  for (const std::string_view name : {"scripts", "script-uses", "budgets"}) {
    bounds.require(keys_.class_of_key(internal_key(first_held_name(keys_, name))));
  }
  for (std::uint32_t c = 0; c < kKeyClasses && may_be_scattered(); ++c) {
    if (keys_.classes()[c] && !bounds.is_plain(c)) bounds.require(c);
  }
}

/// Returns null if the script is not stored.
const Collection* ScriptStore::scripts_with(std::string_view digest) {
  const Collection* scripts = open_scripts(keys_);
  if (scripts != nullptr && scripts->search(digest).found) return scripts;
  if (!may_be_scattered()) return nullptr;
  for (const std::uint32_t tag : tags_with_scripts(keys_)) {
    scripts = keys_.open(internal_key(tagged_name(tag, "scripts")), KvType::kHash);
    if (scripts->search(digest).found) return scripts;
  }
  return nullptr;
}

bool ScriptStore::gather_in(const ClassSet& kept) {
  const auto is_kept = [&kept](const ClassTag& each) { return kept.test(each.key_class); };
  const std::uint32_t home = std::ranges::find_if(lowest_tags(), is_kept)->tag;
  std::vector<std::uint32_t> others = tags_with_scripts(keys_);
  std::erase(others, home);
  for (const std::uint32_t tag : others) {
    move_scripts(keys_, tag, home);
    keys_.commit();
  }
  return !others.empty();
}

void ScriptStore::unite() {
  if (may_be_scattered()) gather_in(keys_.classes());
}

bool ScriptStore::has(std::string_view digest) { return scripts_with(digest) != nullptr; }

std::optional<std::string_view> ScriptStore::find(std::string_view digest) {
  const Collection* const scripts = scripts_with(digest);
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
  for (const std::string_view name : {"scripts", "script-uses"}) {
    for_each_held_class(keys_, name, [this](const Key& key) { keys_.remove(key); });
  }
}

ScriptUsage ScriptStore::usage() {
  const Collection* const scripts = open_scripts(keys_);
  if (scripts == nullptr) return {};
  const ScriptUses uses(keys_);
  return {scripts->size(), scripts->weight() + uses.weight(), uses.totals().evicted};
}

/// The limit is replicated, so all replicas evict the same scripts.
void ScriptStore::evict_for(std::string_view text) {
  const auto bytes_max = static_cast<std::uint64_t>(keys_.table().limit()) / kEvictableShareOfLimit;
  Collection* const scripts = open_scripts(keys_);
  ScriptUses uses(keys_);
  for (std::uint64_t left = uses.count(); left != 0 && scripts != nullptr; --left) {
    if (left < kEvictableScriptsMax && uses.totals().text_bytes + text.size() <= bytes_max) break;
    scripts->remove(uses.evict());
  }
  keys_.commit();
}

std::uint64_t ScriptStore::evictable_growth_of(std::string_view digest, std::string_view text) {
  return growth_of(digest, text) + ScriptUses::growth_of(digest);
}

void ScriptStore::add_evictable(std::string_view digest, std::string_view text) {
  if (open_scripts(keys_) == nullptr) return;
  ScriptUses(keys_).add(digest, text.size());
  add(digest, text);
}

void ScriptStore::note_use(std::string_view digest) {
  if (!keys_.type_of(internal_key(first_held_name(keys_, "script-uses")))) return;
  ScriptUses(keys_).use(digest);
  keys_.commit();
}

void ScriptStore::keep(std::string_view digest) { ScriptUses(keys_).remove(digest); }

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
    keys_.set_string(key, as_text(object_bytes(stored)));
  });
}

}  // namespace annulus::statemachine::kv::redis::lua
