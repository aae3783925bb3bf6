#include "services/kv/kv_journal.h"

#include <algorithm>
#include <array>

#include "services/kv/collections/collection.h"
#include "services/kv/collections/tree_move.h"
#include "services/kv/joined_text.h"
#include "services/kv/kv_key_space.h"

namespace annulus::statemachine::kv {
namespace {

/// The engine would copy classes with more effects than this anyway.
constexpr std::size_t kJournalBytesMax = std::size_t{32} << 20U;

enum class JournalKind : std::uint8_t {
  kPut = KvJournal::kFirstKind,  // The value follows the key.
  kRemove,
  kEdit,        // Splices follow the key.
  kClear,       // It has a ClearRecord in place of a JournalHead.
  kRenameTree,  // The new key follows the old one.
};

/// The key follows.
struct JournalHead {
  JournalKind kind;
  KvType type;
  u16le key_bytes;
  u64le expiry;
};
static_assert(sizeof(JournalHead) == 12);

struct ClearRecord {
  JournalKind kind;
  u32le kept;  // a SpaceMask
};
static_assert(sizeof(ClearRecord) == 5);

/// It erases items from `rank` on, and may then insert one there, whose key and value follow.
struct SpliceHead {
  static constexpr std::uint32_t kNoItem = 0xffffffff;

  u64le rank;
  u64le erased;
  u32le key_bytes;
  u32le value_bytes;
};
static_assert(sizeof(SpliceHead) == 24);

JournalHead journal_head(JournalKind kind, KvType type, std::size_t key_bytes, Expiry expiry) {
  return {kind, type, static_cast<std::uint16_t>(key_bytes), expiry};
}

/// Calls `visit(head, item)` for each splice, and returns false as soon as one is malformed or does
/// not fit a collection that had `size` items.
template <typename Visit>
bool for_each_splice(std::string_view splices, std::uint64_t size, const Visit& visit) {
  while (!splices.empty()) {
    if (splices.size() < sizeof(SpliceHead)) return false;
    const auto& head = *reinterpret_cast<const SpliceHead*>(splices.data());
    splices.remove_prefix(sizeof(head));
    if (head.rank > size || head.erased > size - head.rank) return false;
    size -= head.erased;
    if (head.key_bytes == SpliceHead::kNoItem) {
      visit(head, nullptr);
      continue;
    }
    const std::size_t bytes = std::size_t{head.key_bytes} + head.value_bytes;
    if (splices.size() < bytes || head.erased > 1) return false;
    const Item item{splices.substr(0, head.key_bytes),
                    splices.substr(head.key_bytes, head.value_bytes)};
    visit(head, &item);
    splices.remove_prefix(bytes);
    ++size;
  }
  return true;
}

bool apply_splices(Collection& collection, std::string_view splices) {
  const std::uint64_t size = collection.size();
  return for_each_splice(splices, size, [](const SpliceHead&, const Item*) {}) &&
         for_each_splice(splices, size, [&collection](const SpliceHead& head, const Item* item) {
           if (item == nullptr) return collection.erase(head.rank, head.erased);
           if (head.erased == 0) return collection.insert(head.rank, *item);
           collection.replace(head.rank, *item);
         });
}

bool apply_rename(KvTable& table, KvTable::Owner& owner, const KvTable::Probe& probe, Bytes from,
                  Bytes to) {
  const KvEntry* const entry = table.find(probe, from);
  if (entry == nullptr || entry->tree() == nullptr || to.empty() || to.size() > kKeyBytesMax) {
    return false;
  }
  const std::uint64_t hash = table.place_hash(to);
  if (class_of(hash) != class_of(probe.hash) || table.find(table.locate(hash), to) != nullptr) {
    return false;
  }
  move_tree(table, owner, from, probe.hash, to);
  return true;
}

}  // namespace

void KvJournal::clear() {
  records_.clear();
  bytes_.clear();
  if (bytes_.capacity() > kJournalBytesMax / 8) bytes_.shrink_to_fit();
  copied_.reset();
}

/// Returns the `more_bytes` that follow the fields, or nothing if the class is to be copied.
std::span<std::byte> KvJournal::add(std::uint32_t key_class, std::initializer_list<Bytes> fields,
                                    std::size_t more_bytes) {
  std::size_t bytes = more_bytes;
  for (const Bytes field : fields) bytes += field.size();
  if (bytes_.size() + bytes > kJournalBytesMax) copy_class(key_class);
  if (copied_.test(key_class)) return {};
  records_.push_back({key_class, static_cast<std::uint32_t>(bytes)});
  for (const Bytes field : fields) bytes_.insert(bytes_.end(), field.begin(), field.end());
  bytes_.resize(bytes_.size() + more_bytes);
  return std::span{bytes_}.last(more_bytes);
}

void KvJournal::copy_class_if_dominated(const KvTable& table, std::uint32_t key_class,
                                        std::uint64_t weight) {
  constexpr std::uint64_t kLargeWeight = std::uint64_t{1} << 20U;
  constexpr std::int64_t kClassWeightFactorMax = 4;
  if (weight >= kLargeWeight && table.directory().total_weight({key_class, key_class}) <=
                                    kClassWeightFactorMax * static_cast<std::int64_t>(weight)) {
    copy_class(key_class);
  }
}

void KvJournal::put(std::uint32_t key_class, const KvEntry& entry, const KvValue& value) {
  const JournalHead head =
      journal_head(JournalKind::kPut, KvType::kString, entry.key_bytes(), entry.expiry());
  value.copy(0, add(key_class, {object_bytes(head), entry.key_span()}, value.size()));
}

void KvJournal::write(std::uint32_t key_class, Bytes body) {
  add(key_class, {body});
  if (!copied_.test(key_class)) records_.back().is_write = true;
}

void KvJournal::set_counts(std::uint32_t key_class, Bytes key, const KvWatches::Counts& counts) {
  const std::array<u32le, 2> wire = {counts.shared, counts.exact};
  add(key_class, {object_bytes(kSetCountsKind), object_bytes(wire), key});
}

void KvJournal::remove(std::uint32_t key_class, Bytes key) {
  const JournalHead head = journal_head(JournalKind::kRemove, {}, key.size(), kNoExpiry);
  add(key_class, {object_bytes(head), key});
}

void KvJournal::rename_tree(std::uint32_t key_class, Bytes from, Bytes to) {
  const JournalHead head = journal_head(JournalKind::kRenameTree, {}, from.size(), kNoExpiry);
  add(key_class, {object_bytes(head), from, to});
}

void KvJournal::clear_class(std::uint32_t key_class, SpaceMask kept) {
  const ClearRecord record{JournalKind::kClear, kept};
  add(key_class, {object_bytes(record)});
}

void KvJournal::edit(std::uint32_t key_class, std::string_view key, KvType type, Expiry expiry,
                     std::string_view splices) {
  const JournalHead head = journal_head(JournalKind::kEdit, type, key.size(), expiry);
  add(key_class, {object_bytes(head), as_bytes(key), as_bytes(splices)});
}

void KvJournal::add_splice(std::string& splices, std::uint64_t rank, std::uint64_t erased,
                           const Item* inserted) {
  if (splices.size() > kJournalBytesMax) return;  // edit() will not use them
  SpliceHead head{rank, erased, SpliceHead::kNoItem, 0};
  if (inserted != nullptr) {
    head.key_bytes = static_cast<std::uint32_t>(inserted->key.size());
    head.value_bytes = static_cast<std::uint32_t>(inserted->value.size());
  }
  const Item item = inserted != nullptr ? *inserted : Item{};
  append_joined(splices, as_text(object_bytes(head)), item.key, item.value);
}

void KvJournal::write_to(EffectSink& effects) const {
  const std::byte* next = bytes_.data();
  for (const Record& record : records_) {
    const Bytes bytes{next, record.bytes};
    next += record.bytes;
    if (copied_.test(record.key_class)) continue;
    if (record.is_write) {
      CHECK(effects.add_write(record.key_class, bytes));
      continue;
    }
    const std::span<std::byte> room = effects.add(record.key_class, record.bytes);
    std::copy_n(bytes.begin(), room.size(), room.begin());
  }
  for (std::uint32_t c = 0; copied_.any() && c < kKeyClasses; ++c) {
    if (copied_.test(c)) CHECK(effects.copy_instead(c));
  }
}

bool KvJournal::apply(KvTable& table, KvTable::Owner& owner, std::uint32_t key_class,
                      Bytes record) {
  if (record.size() == sizeof(ClearRecord)) {
    const auto& clearing = *reinterpret_cast<const ClearRecord*>(record.data());
    if (clearing.kind != JournalKind::kClear || clearing.kept > kAllSpaces) return false;
    table.clear(owner, {key_class, key_class}, clearing.kept);
    return true;
  }
  if (record.size() < sizeof(JournalHead)) return false;
  const auto& head = *reinterpret_cast<const JournalHead*>(record.data());
  if (head.key_bytes == 0 || head.key_bytes > kKeyBytesMax || head.expiry > kExpiryMax ||
      record.size() - sizeof(head) < head.key_bytes) {
    return false;
  }
  const Bytes key = record.subspan(sizeof(head), head.key_bytes);
  const Bytes rest = record.subspan(sizeof(head) + key.size());
  const KvTable::Probe probe = table.locate(table.place_hash(key));
  if (class_of(probe.hash) != key_class) return false;
  owner.weight_max = KvTable::kNoLimit;
  if (head.kind == JournalKind::kPut) {
    return rest.size() <= kValueBytesMax && table.store(owner, probe, key, rest, head.expiry);
  }
  if (head.kind == JournalKind::kRemove && rest.empty()) {
    table.remove(owner, probe, key);
    return true;
  }
  if (head.kind == JournalKind::kRenameTree) return apply_rename(table, owner, probe, key, rest);
  if (head.kind != JournalKind::kEdit || head.type == KvType::kString || head.type > kLastType) {
    return false;
  }
  const KvEntry* const entry = table.find(probe, key);
  if (entry != nullptr && entry->type() != head.type) return false;
  Collection collection;
  collection.open(table, owner, as_text(key), probe.hash, head.type, entry);
  if (!apply_splices(collection, as_text(rest))) return false;
  collection.set_expiry(head.expiry);
  return collection.commit();
}

}  // namespace annulus::statemachine::kv
