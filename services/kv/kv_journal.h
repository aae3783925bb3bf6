// What one Redis command that spans several key classes did to each of them. The engine stores that
// in place of the command, so that every class can be rebuilt alone (class_storage.h). Repeating a
// record makes the same calls on the table, and so also repeats the counts of changes.
#pragma once

#include <bitset>
#include <cstdint>
#include <initializer_list>
#include <string>
#include <string_view>
#include <vector>

#include "services/kv/collections/item_run.h"
#include "services/kv/table/kv_table.h"
#include "statemachine/class_storage.h"

namespace annulus::statemachine::kv {

class KvJournal {
 public:
  /// The first byte of a record is at least this, which tells it from the service's other effects.
  static constexpr std::uint8_t kFirstKind = 0x80;
  /// The one kind of those other effects that a journal has too.
  static constexpr std::uint8_t kSetCountsKind = 9;

  struct Mark {
    std::size_t records = 0;
    std::size_t bytes = 0;
  };

  void clear();
  Mark mark() const { return {records_.size(), bytes_.size()}; }
  /// Forgets the records since `mark`, whose changes were taken back.
  void rewind(const Mark& mark) {
    records_.resize(mark.records);
    bytes_.resize(mark.bytes);
  }

  /// A string was stored, and `entry` has it now.
  void put(std::uint32_t key_class, const KvEntry& entry, const KvValue& value);
  /// A native command with one key was executed. Its body describes a small change of a long value
  /// in few bytes.
  void write(std::uint32_t key_class, Bytes body);
  void set_counts(std::uint32_t key_class, Bytes key, const KvWatches::Counts& counts);
  void remove(std::uint32_t key_class, Bytes key);
  /// move_tree() has renamed a collection within its class.
  void rename_tree(std::uint32_t key_class, Bytes from, Bytes to);
  /// See KvTable::clear().
  void clear_class(std::uint32_t key_class, SpaceMask kept);
  /// A collection was committed after the changes that add_splice() has collected in `splices`.
  void edit(std::uint32_t key_class, std::string_view key, KvType type, Expiry expiry,
            std::string_view splices);
  static void add_splice(std::string& splices, std::uint64_t rank, std::uint64_t erased,
                         const Item* inserted);
  /// The class has changed so much that it is to be copied whole.
  void copy_class(std::uint32_t key_class) { copied_.set(key_class); }
  /// A value of `weight` is being written whole. If it is large, and a large share of its class, a
  /// copy of the class costs less than the records, which are copied several times.
  void copy_class_if_dominated(const KvTable& table, std::uint32_t key_class, std::uint64_t weight);
  bool copies_class(std::uint32_t key_class) const { return copied_.test(key_class); }

  void write_to(EffectSink& effects) const;
  /// Repeats one record. Returns false if it is malformed.
  static bool apply(KvTable& table, KvTable::Owner& owner, std::uint32_t key_class, Bytes record);

 private:
  struct Record {
    std::uint32_t key_class;
    std::uint32_t bytes;
    bool is_write = false;
  };

  std::span<std::byte> add(std::uint32_t key_class, std::initializer_list<Bytes> fields,
                           std::size_t more_bytes = 0);

  std::vector<Record> records_;
  std::vector<std::byte> bytes_;
  std::bitset<kKeyClasses> copied_;
};

}  // namespace annulus::statemachine::kv
