// The keys as one Redis command sees them. It opens each collection once, and commits all of them
// when the command ends. It ignores the memory limit, which is checked before a command starts.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <unordered_map>
#include <vector>

#include "services/kv/collections/collection.h"
#include "services/kv/kv_key_space.h"
#include "services/kv/table/kv_table.h"
#include "services/redis/command.h"
#include "services/redis/load_bounds.h"

namespace annulus::statemachine::kv::redis {

/// A key that is passed to it must be one for which may_access() is true. That holds for the keys
/// that the command's row names.
class Keyspace {
 public:
  Keyspace(KvTable& table, KvTable::Owner& owner) : table_(table), owner_(owner) {}

  /// Starts a command that owns `classes`, of which `home` is the first.
  void begin(const ClassSet& classes, std::uint32_t home, std::uint8_t database,
             std::uint64_t sender_time);
  /// Saves hashing and locating the key in this argument again, until the next begin().
  void expect(std::string_view name, const KvTable::Probe& probe) {
    expected_ = {name, database_, probe, owner_.version};
  }
  /// Writes the changes of all open collections, and closes them.
  void commit();

  Rules rules() const { return owner_.rules; }
  std::uint8_t database() const { return database_; }
  void select(std::uint8_t database) { database_ = database; }
  bool is_too_long(const Key& key) const;
  bool may_access(const Key& key) const;
  /// The key must not be too long.
  std::uint32_t class_of_key(const Key& key) const;

  /// The ordered clock, or the sender's time if that is later. Expiry times are on this clock.
  std::uint64_t now() const;
  /// The ordered clock minus calendar time.
  std::int64_t clock_offset() const { return table_.clocks()[home_].offset; }
  /// In milliseconds since 1970.
  std::uint64_t calendar_time() const;

  /// Returns null if the key has another type. The collection of an absent key is empty, and is
  /// stored only if it gets items. One key gives the same collection until commit().
  Collection* open(const Key& key, KvType type);
  /// Removes the key, whatever its type, and opens it as an empty collection without an expiry
  /// time.
  Collection& overwrite(const Key& key, KvType type);

  // These see the changes of open collections, too.
  /// Returns nothing if the key is absent.
  std::optional<KvType> type_of(const Key& key);
  Expiry expiry_of(const Key& key);
  /// Returns false if the key was absent. An open collection of the key becomes empty.
  bool remove(const Key& key);

  /// The key is absent or a string. The value is valid until any key is written or removed.
  KvValue string(const Key& key);
  std::string copy_of_string(const Key& key);
  /// Replaces whatever the key has. `value` has at most kValueBytesMax bytes, and does not lie in
  /// the table. The key's collection must not be used afterwards.
  void set_string(const Key& key, std::string_view value, Expiry expiry = kNoExpiry);
  /// Overwrites bytes of a string that end at least kPieceBytes before it does. The command has
  /// just written that string, and this counts as part of the same change.
  void amend_string(const Key& key, std::uint32_t offset, std::string_view bytes);

  /// For commands about whole key spaces.
  KvTable& table() { return table_; }
  KvTable::Owner& owner() { return owner_; }
  const ClassSet& classes() const { return classes_; }
  std::uint32_t home_class() const { return home_; }
  /// They say which of classes() the command must not touch yet.
  LoadBounds& load_bounds() { return load_bounds_; }

 private:
  struct Located {
    Located(const Keyspace& keys, const Key& named);

    StoredKey key;
    std::uint64_t hash;
  };

  struct Expected {
    std::string_view name;
    std::uint8_t space = 0;
    KvTable::Probe probe;
    std::uint64_t version = 0;  // of the owner, for which the probe holds
  };

  Located locate(const Key& key) const { return {*this, key}; }
  /// Whether the probe of the expected key still holds, and is for this hash.
  bool is_expected(std::uint64_t hash) const {
    return expected_.probe.segment != nullptr && hash == expected_.probe.hash &&
           owner_.version == expected_.version;
  }
  const KvEntry* entry_of(const Located& located) const;
  Collection* find_open(const Located& located) const;
  void reopen(Collection& collection, KvType type);
  Collection* settle(const Located& located);

  KvTable& table_;
  KvTable::Owner& owner_;
  ClassSet classes_;
  std::uint32_t home_ = 0;
  std::uint8_t database_ = 0;
  std::uint64_t sender_time_ = 0;
  Expected expected_;
  LoadBounds load_bounds_;
  std::vector<std::unique_ptr<Collection>> collections_;  // The first `open_count_` are open.
  std::size_t open_count_ = 0;
  /// By key hash, those that are open beyond the first few. It is never iterated.
  std::unordered_multimap<std::uint64_t, Collection*> many_open_;
};

}  // namespace annulus::statemachine::kv::redis
