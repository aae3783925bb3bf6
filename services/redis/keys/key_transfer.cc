#include "services/redis/keys/key_transfer.h"

#include <string>

#include "services/kv/collections/tree_move.h"
#include "services/kv/kv_journal.h"
#include "services/redis/routing.h"

namespace annulus::statemachine::kv::redis {
namespace {

/// A collection is moved in steps of this weight, so that it never needs its memory twice.
constexpr std::uint64_t kMovedWeightPerStep = std::uint64_t{256} << 10U;

StoredKey stored_key_of(const Keyspace& keys, const Key& key) {
  return {space_for(key, keys.database()), key.name};
}

/// Moving a tree can cost an image of the target's class if the command has a journal. A lighter
/// tree then moves item by item. That counts more changes of the keys, so it stays the way of
/// level 2.
constexpr std::uint64_t kJournaledWeightMax = std::uint64_t{64} << 10U;

/// Gives the tree of `from` to the absent key `to`. Returns false if its items have to be moved.
bool hand_over_tree(Keyspace& keys, const Key& from, const Key& to) {
  const TreeHead* const tree = find_entry(keys, from)->tree();
  if (tree == nullptr) return false;
  KvTable& table = keys.table();
  const StoredKey source = stored_key_of(keys, from);
  const StoredKey target = stored_key_of(keys, to);
  KvTable::Owner& owner = keys.owner();
  const std::uint64_t from_hash = table.place_hash(source.bytes());
  const std::uint32_t to_class = class_of(table.place_hash(target.bytes()));
  const bool keeps_class = class_of(from_hash) == to_class;
  const bool is_free = owner.journal == nullptr && keeps_class;
  if (!is_free && (!keys.rules().moves_whole_trees() || tree->weight <= kJournaledWeightMax)) {
    return false;
  }
  if (owner.undo != nullptr) owner.undo->before_tree_move(source.bytes(), target.bytes());
  if (owner.journal != nullptr && keeps_class && owner.rules.journals_renames()) {
    owner.journal->rename_tree(to_class, source.bytes(), target.bytes());
  } else if (owner.journal != nullptr) {
    owner.journal->remove(class_of(from_hash), source.bytes());
    owner.journal->copy_class(to_class);
  }
  move_tree(table, owner, source.bytes(), from_hash, target.bytes());
  return true;
}

bool has_pieces_to_move(Keyspace& keys, const Key& from) {
  return keys.rules().changes_in_bulk() && find_entry(keys, from)->pieces() != 0;
}

}  // namespace

void move_items(Collection& source, Collection& target) {
  target.set_expiry(source.expiry());
  while (!source.empty()) {
    const std::uint64_t step_end = target.weight() + kMovedWeightPerStep;
    std::uint64_t count = 0;
    if (target.empty() && source.weight() <= kMovedWeightPerStep) {
      target.assign(source);
      count = source.size();
    }
    for (; count < source.size() && target.weight() < step_end; ++count) {
      target.insert(target.size(), source.at(count));
    }
    source.erase(0, count);
    source.commit();
    target.commit();
  }
}

const KvEntry* find_entry(Keyspace& keys, const Key& key) {
  CHECK(keys.may_access(key));
  keys.commit();
  const KvTable& table = keys.table();
  const StoredKey stored = stored_key_of(keys, key);
  return table.find(table.locate(table.place_hash(stored.bytes())), stored.bytes());
}

void copy_key(Keyspace& keys, const Key& from, const Key& to) {
  const KvType type = *keys.type_of(from);
  if (type == KvType::kString) {
    keys.set_string(to, keys.copy_of_string(from), keys.expiry_of(from));
  } else {
    Collection& target = keys.overwrite(to, type);
    const Collection& source = *keys.open(from, type);
    target.assign(source);
    target.set_expiry(source.expiry());
  }
  keys.commit();
}

void move_key(Keyspace& keys, const Key& from, const Key& to) {
  const KvType type = *keys.type_of(from);
  if (type == KvType::kString && has_pieces_to_move(keys, from)) {
    keys.remove(to);
    keys.table().move_long_string(keys.owner(), stored_key_of(keys, from).bytes(),
                                  stored_key_of(keys, to).bytes());
  } else if (type == KvType::kString) {
    const std::string value = keys.copy_of_string(from);
    const Expiry expiry = keys.expiry_of(from);
    keys.remove(from);
    keys.set_string(to, value, expiry);
  } else {
    keys.remove(to);
    if (!hand_over_tree(keys, from, to)) {
      // Collections are committed in the order of opening, which must not be the compiler's choice.
      Collection& target = *keys.open(to, type);
      move_items(*keys.open(from, type), target);
    }
  }
  keys.commit();
}

}  // namespace annulus::statemachine::kv::redis
