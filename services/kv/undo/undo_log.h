// Records the inverse of every change that one owner makes to the table, and applies the records in
// reverse. Speculation, atomic groups and scripts all take their writes back in this way. The table
// and its collections call the methods that begin with "before" while KvTable::Owner::undo is set.
//
// The records never leave the process. The tree of a removed key is not copied: its pages stay
// where they are until the records are released.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "services/kv/collections/item_run.h"
#include "services/kv/table/kv_table.h"

namespace annulus::statemachine::kv {

class UndoLog {
 public:
  /// Collects what takes back the changes of one collection, until the collection is committed.
  class Splices {
   public:
    void before_insert(std::uint64_t rank) { add(rank, Action::kErase, {}); }
    void before_replace(std::uint64_t rank, const Item& old) { add(rank, Action::kReplace, old); }
    /// The items of a range are passed in ascending order, each with the range's first rank.
    void before_erase(std::uint64_t rank, const Item& old) { add(rank, Action::kInsert, old); }
    void clear() {
      bytes_.clear();
      if (bytes_.capacity() > kSegmentBytes) bytes_.shrink_to_fit();
    }

   private:
    friend class UndoLog;
    enum class Action : std::uint8_t { kErase, kReplace, kInsert };
    struct Trailer;

    void add(std::uint64_t rank, Action action, const Item& item);

    std::string bytes_;
  };

  UndoLog(KvTable& table, KvTable::Owner& owner) : table_(table), owner_(owner) {}

  /// The owner's changes are appended to `records` until stop() is called.
  void start(std::vector<std::byte>& records) {
    records_ = &records;
    owner_.undo = this;
  }
  void stop() { owner_.undo = nullptr; }
  /// It is null unless changes are being recorded.
  std::vector<std::byte>* records() const { return owner_.undo != nullptr ? records_ : nullptr; }

  // Every record must be passed to exactly one of these two.
  /// Takes back the changes, which are the owner's latest. It ignores the limit and the journal.
  void roll_back(Bytes records);
  /// Makes the changes final.
  void release(Bytes records) {
    if (retained_weight_ != 0) release_trees(records);
  }
  /// The weight of the removed trees that records still refer to.
  std::int64_t retained_weight() const { return retained_weight_; }

  /// The arguments are those of KvTable::store().
  void before_store(const KvTable::Probe& probe, Bytes key, Bytes value, std::uint32_t pieces_kept);
  void before_remove(std::uint64_t hash, const KvEntry& entry);
  void before_patch(const KvEntry& entry, std::size_t offset, std::size_t bytes);
  /// `expiry` is that of the collection's entry, if it has one.
  void before_commit(std::uint64_t hash, Bytes key, KvType type, std::optional<Expiry> expiry,
                     const Splices& splices);
  void before_tree_move(Bytes from, Bytes to);
  void before_counts_restart(std::uint32_t key_class);
  /// Takes the place of ClassTrees::discard().
  void retain(std::uint32_t key_class, const TreeHead& tree);

 private:
  enum class Kind : std::uint8_t;
  struct Trailer;
  struct Record;

  static Record take_last(Bytes& records);
  std::span<std::byte> add(Trailer trailer, Bytes key, std::size_t payload_bytes);
  void save_entry(std::uint64_t hash, const KvEntry& entry, std::uint32_t same_front,
                  std::uint32_t same_back);
  void apply(const Record& record);
  void restore_entry(const Record& record, std::uint64_t hash);
  void restore_items(const Record& record, std::uint64_t hash);
  void release_trees(Bytes records);

  KvTable& table_;
  KvTable::Owner& owner_;
  std::vector<std::byte>* records_ = nullptr;
  std::int64_t retained_weight_ = 0;
};

}  // namespace annulus::statemachine::kv
