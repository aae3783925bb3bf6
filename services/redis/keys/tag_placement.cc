#include "services/redis/keys/tag_placement.h"

#include <string>
#include <vector>

#include "services/kv/table/kv_garbage.h"
#include "services/lua/function_store.h"
#include "services/lua/script_store.h"
#include "services/redis/command.h"
#include "services/redis/keys/key_transfer.h"
#include "services/redis/script_guess.h"

namespace annulus::statemachine::kv::redis {
namespace {

/// scan_entries() would leave out the expired keys, which must not stay in the wrong class either.
std::vector<std::string> misplaced_keys(KvTable& table, std::uint32_t key_class) {
  std::vector<std::string> found;
  for (const SegmentId id : table.segments().segments_of(key_class)) {
    const auto& segment = *reinterpret_cast<const KvSegment*>(table.segments().at(id));
    if (segment.kind != KvSegmentKind::kEntries) continue;
    segment.for_each([&](const KvEntry& entry, std::uint16_t /*tag*/) {
      if (class_of(table.place_hash(entry.key_span())) == key_class) return;
      found.emplace_back(as_text(entry.key_span()));
    });
  }
  return found;
}

void move_to_class_of_tag(KvTable& table, KvTable::Owner& owner, const std::string& stored_key) {
  const Bytes key = as_bytes(stored_key);
  const std::uint64_t from = KvTable::hash_of(key);
  const std::uint64_t to = table.place_hash(key);
  const KvEntry* const entry = table.find(table.locate(from), key);
  if (entry != nullptr && entry->is_collection()) {
    Collection source;
    Collection target;
    source.open(table, owner, stored_key, from, entry->type(), entry);
    target.open(table, owner, stored_key, to, entry->type(), nullptr);
    move_items(source, target);
  } else if (entry != nullptr) {
    const KvValue present = table.value_of(entry);
    std::vector<std::byte> value(present.size());
    present.copy(0, value);
    CHECK(table.store(owner, table.locate(to), key, value, entry->expiry()));
  }
  table.remove(owner, table.locate(from), key);
  const KeyClasses left{class_of(from), class_of(from)};
  while (table.trees()[left.first].garbage_weight() != 0) table.trees().collect(left);
}

}  // namespace

void place_keys_by_tag(KvTable& table, KvTable::Owner& owner) {
  if (table.placement().by_tag) return;
  // Flushed entries must not stay in the wrong class either.
  free_all_flushed(table, owner, ~ClassSet());
  if (table.directory().count() == 0) return table.place_by_tag();
  owner.weight_max = KvTable::kNoLimit;
  Keyspace keys(table, owner);
  keys.begin(ClassSet().set(), 0, 0, 0);
  const lua::Budgets budgets = lua::ScriptStore(keys).budgets();
  table.place_by_tag();
  for (std::uint32_t key_class = 0; key_class < kKeyClasses; ++key_class) {
    for (const std::string& key : misplaced_keys(table, key_class)) {
      move_to_class_of_tag(table, owner, key);
    }
  }
  lua::ScriptStore(keys).set_budgets(budgets);
  keys.commit();
}

void prepare_for_partitions(KvTable& table, KvTable::Owner& owner) {
  if (table.placement().is_partitioned) return;
  place_keys_by_tag(table, owner);
  table.place_by_tag(/*is_partitioned=*/true);
}

bool copy_scripts_for_split(KvTable& table, KvTable::Owner& owner, const KeyClasses& held,
                            const KeyClasses& kept) {
  const bool is_first_split = !table.placement().is_partitioned;
  prepare_for_partitions(table, owner);
  if (class_set_of(kept).none()) return false;
  owner.weight_max = KvTable::kNoLimit;
  // The level of the last command that this owner has executed may differ between replicas.
  owner.rules = {first_level_with(&Rules::has_redis_7_2)};
  Keyspace keys(table, owner);
  keys.begin(class_set_of(held), held.first, 0, 0);
  if (is_first_split) lua::FunctionStore(keys).fill_other_copies();
  keys.commit();
  return lua::ScriptStore(keys).gather_in(class_set_of(kept)) || is_first_split;
}

}  // namespace annulus::statemachine::kv::redis
