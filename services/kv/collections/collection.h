// The content of one key that is not a string, while a command works on it: a sequence of items,
// each a key and a value of any bytes. A list uses ranks and empty keys. Every other type keeps its
// items sorted by key, except for a small hash, and builds its keys so that memcmp() gives the
// order that it needs.
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "services/kv/collections/page_tree.h"
#include "services/kv/table/kv_table.h"
#include "services/kv/undo/undo_log.h"

namespace annulus::statemachine::kv {

/// Finding, inserting and erasing take logarithmic time. An item that was read is valid until this
/// collection changes, until four more have been read from it, or until any key of the table is
/// written or removed. It may be passed to another collection, but never back to its own.
///
/// This is one class because every change must reach the journal, the undo log and the work meter
/// in the same way, whether the items are packed or in a tree.
class Collection {
 public:
  /// Starts on a key that is absent or has this type. `entry` is null if it is absent. With a
  /// journal or an undo log in `owner`, commit() records the changes.
  void open(KvTable& table, KvTable::Owner& owner, std::string_view key, std::uint64_t hash,
            KvType type, const KvEntry* entry);
  /// Writes the changes to the table, whatever the memory limit is. A key that
  /// has no items left is removed. Returns false if nothing was changed.
  bool commit() { return is_changed_ && commit(table_->locate(hash_)); }
  /// `probe` locates the key, and is not stale.
  bool commit(const KvTable::Probe& probe);

  std::string_view stored_key() const { return key_; }
  std::uint64_t key_hash() const { return hash_; }
  Rules rules() const { return owner_->rules; }
  KvType type() const { return type_; }
  Expiry expiry() const { return expiry_; }
  void set_expiry(Expiry expiry);
  /// See KvClocks::has_passed().
  bool has_passed(Expiry expiry) const {
    return table_->clocks().has_passed(expiry, class_of(hash_));
  }
  /// Whether it is a hash whose first item has FieldTimes.
  bool has_field_times() const { return has_field_times_; }
  FieldTimes field_times() const;
  /// Counts fields that are removed because their time has passed, for INFO.
  void count_expired_fields(std::uint64_t count) {
    table_->removals().count_expired_fields(class_of(hash_), count);
  }

  std::uint64_t size() const { return tree_ ? tree_->head().count.get() : packed().count(); }
  bool empty() const { return size() == 0; }
  /// The sum of item_weight() over all items.
  std::uint64_t weight() const {
    return tree_ ? tree_->head().weight.get() : packed().bytes() - sizeof(u16le);
  }
  bool is_packed() const { return !tree_; }

  /// Reading neighbouring ranks in either direction takes constant time for each.
  Item at(std::uint64_t rank) const;
  /// The first `bytes_max` bytes of an item's key. Unlike at(), it copies no more of a long item.
  std::string_view key_at(std::uint64_t rank, std::size_t bytes_max = SIZE_MAX) const;
  void insert(std::uint64_t rank, const Item& item);
  void replace(std::uint64_t rank, const Item& item);
  void erase(std::uint64_t first, std::uint64_t count = 1);
  /// These fill an empty collection with items in their order. `items` has no FieldTimes.
  void assign(const ItemBuffer& items);
  void assign(const Collection& source);

  /// For a packed collection in any order. The key is not empty. An absent one has the rank behind
  /// all items.
  Position search_unsorted(std::string_view key) const;

  /// Whether it is packed, and has an item with this key and this value. That is quicker than a
  /// search if there are few items, and counts no work.
  bool has_packed(const Item& item) const;

  // These are for sorted items.
  Position search(std::string_view key) const;
  /// The rank of the first item whose key is not below `key`.
  std::uint64_t lower_bound(std::string_view key) const { return search(key).rank; }
  std::optional<std::string_view> find(std::string_view key) const;
  /// Returns true if the key is new.
  bool put(std::string_view key, std::string_view value);
  /// Returns true if the key was there.
  bool remove(std::string_view key);

 private:
  RunView packed() const { return RunView(&value_[sizeof(u32le)]); }
  RunEditor edit_packed();
  std::string_view read_key(std::uint64_t rank, std::size_t bytes_max) const;
  void make_room(std::size_t bytes);
  void unpack();
  void pack();
  Expiry store_with_field_times(const KvTable::Probe& probe, Bytes value);
  void note(std::uint64_t rank, std::uint64_t erased, const Item* inserted);
  template <typename ItemAt>
  void note_assignment(std::uint64_t count, std::uint64_t weight, const ItemAt& item_at);
  void open_tree(const TreeHead& head);
  void save_for_undo(std::uint64_t rank, std::uint64_t erased, bool inserts);
  Item peek(std::uint64_t rank, std::string& scratch) const {
    return tree_ ? tree_->at(rank, scratch)
                 : decode_item(packed()[static_cast<std::uint32_t>(rank)]);
  }

  KvTable* table_ = nullptr;
  KvTable::Owner* owner_ = nullptr;
  std::string key_;
  std::uint64_t hash_ = 0;
  KvType type_{};
  Expiry expiry_ = kNoExpiry;
  Expiry stored_expiry_ = kNoExpiry;  // of the key's entry
  bool has_entry_ = false;
  bool is_changed_ = false;
  bool has_field_times_ = false;
  std::optional<PageTree> tree_;
  std::string splices_;  // for the journal
  UndoLog::Splices inverse_splices_;
  mutable std::array<std::string, 5> long_items_;
  mutable std::size_t long_items_read_ = 0;
  /// A copy of the entry's value while the collection is packed, because entries move. It gets its
  /// full size only for a change, because one command may open very many keys.
  std::vector<char> value_;
};

}  // namespace annulus::statemachine::kv
