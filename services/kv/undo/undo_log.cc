#include "services/kv/undo/undo_log.h"

#include <algorithm>
#include <cstring>
#include <utility>

#include "services/kv/collections/collection.h"
#include "services/kv/collections/tree_move.h"
#include "services/kv/kv_key_space.h"
#include "services/kv/work_meter.h"

namespace annulus::statemachine::kv {

/// Each says what the payload of the record is.
enum class UndoLog::Kind : std::uint8_t {
  kAbsent,    // Nothing. The key had no entry.
  kEntry,     // The old value, without the bytes that the new one shares with it.
  kPatch,     // The old bytes at `same_front`.
  kItems,     // Splices.
  kTreeMove,  // The key that the tree came from.
  kTree,      // A RetainedTree.
  kClock,     // A SavedClock.
};

/// A record is a key, a payload and this, so that the log can be read from its end.
struct UndoLog::Trailer {
  Kind kind{};
  std::uint16_t key_bytes = 0;
  std::uint32_t same_front = 0;
  std::uint32_t same_back = 0;
  KvWatches::Counts counts{};  // of the key
  Extension extension = 0;
  std::uint64_t payload_bytes = 0;
};

struct UndoLog::Record : Trailer {
  Bytes key;
  Bytes payload;
};

/// It follows the key and the value of an item.
struct UndoLog::Splices::Trailer {
  std::uint64_t rank : 56;
  Action action : 8;
  std::uint32_t key_bytes;
  std::uint32_t value_bytes;
};

namespace {

constexpr std::uint64_t kUndoRecordWork = 200;
/// Values are compared in blocks of this size, to find what an update leaves as it is.
constexpr std::size_t kComparedBytes = 128;

struct RetainedTree {
  std::uint32_t key_class;
  TreeHead head;
};

struct SavedClock {
  KvClassClock clock;
  KvSharedCounts counts;
  std::uint32_t key_class;
};

template <typename Object>
Object read_unaligned(Bytes bytes) {
  Object object;
  std::memcpy(static_cast<void*>(&object), bytes.data(), sizeof(object));
  return object;
}

template <typename Object>
Object take_back(Bytes& bytes) {
  const auto object = read_unaligned<Object>(bytes.last(sizeof(Object)));
  bytes = bytes.first(bytes.size() - sizeof(Object));
  return object;
}

Bytes take_back(Bytes& bytes, std::size_t count) {
  const Bytes taken = bytes.last(count);
  bytes = bytes.first(bytes.size() - count);
  return taken;
}

/// Takes equal blocks off one end of both values, and returns how many bytes that were.
std::uint32_t drop_same_blocks(Bytes& old, Bytes& value, bool from_back) {
  std::uint32_t same = 0;
  for (; std::min(old.size(), value.size()) >= kComparedBytes; same += kComparedBytes) {
    const auto block = [from_back](Bytes bytes) {
      return from_back ? bytes.last(kComparedBytes).data() : bytes.data();
    };
    if (std::memcmp(block(old), block(value), kComparedBytes) != 0) break;
    old = old.subspan(from_back ? 0 : kComparedBytes, old.size() - kComparedBytes);
    value = value.subspan(from_back ? 0 : kComparedBytes, value.size() - kComparedBytes);
  }
  return same;
}

}  // namespace

void UndoLog::Splices::add(std::uint64_t rank, Action action, const Item& item) {
  const Trailer trailer{rank, action, static_cast<std::uint32_t>(item.key.size()),
                        static_cast<std::uint32_t>(item.value.size())};
  count_work(kUndoRecordWork + item.key.size() + item.value.size());
  if (action != Action::kErase) bytes_.append(item.key).append(item.value);
  bytes_.append(as_text(object_bytes(trailer)));
}

/// Returns where the payload goes.
std::span<std::byte> UndoLog::add(Trailer trailer, Bytes key, std::size_t payload_bytes) {
  count_work(kUndoRecordWork + key.size() + payload_bytes);
  trailer.key_bytes = static_cast<std::uint16_t>(key.size());
  trailer.payload_bytes = payload_bytes;
  const std::size_t begin = records_->size();
  records_->resize(begin + key.size() + payload_bytes + sizeof(trailer));
  const std::span<std::byte> record = std::span{*records_}.subspan(begin);
  std::ranges::copy(key, record.begin());
  std::memcpy(record.last(sizeof(trailer)).data(), &trailer, sizeof(trailer));
  return record.subspan(key.size(), payload_bytes);
}

UndoLog::Record UndoLog::take_last(Bytes& records) {
  Record record{take_back<Trailer>(records), {}, {}};
  record.payload = take_back(records, record.payload_bytes);
  record.key = take_back(records, record.key_bytes);
  return record;
}

void UndoLog::save_entry(std::uint64_t hash, const KvEntry& entry, std::uint32_t same_front,
                         std::uint32_t same_back) {
  const Trailer trailer{.kind = Kind::kEntry,
                        .same_front = same_front,
                        .same_back = same_back,
                        .counts = table_.watches().counts(hash),
                        .extension = entry.extension()};
  const KvValue value = table_.value_of(&entry);
  value.copy(same_front, add(trailer, entry.key_span(), value.size() - same_front - same_back));
}

/// An expired entry still counts towards the hash and the weight, so it is saved too. Saving only
/// what differs keeps the records short for a loop over one bitmap or HyperLogLog.
[[gnu::noinline]] void UndoLog::before_store(const KvTable::Probe& probe, Bytes key, Bytes value,
                                             std::uint32_t pieces_kept) {
  const KvEntry* const entry = table_.find_even_expired(probe, key);
  if (entry == nullptr) {
    add({.kind = Kind::kAbsent, .counts = table_.watches().counts(probe.hash)}, key, 0);
    return;
  }
  // The store will hash the kept pieces' hashes, one after the other. It is charged here because
  // every write of a script comes this way, and an ordinary one does not.
  if (pieces_kept != 0 && owner_.rules.prices_kept_values()) {
    count_work(std::uint64_t{pieces_kept} * 256);
  }
  std::uint32_t same_front = pieces_kept * kPieceBytes;
  std::uint32_t same_back = 0;
  if (entry->tail_bytes >= kComparedBytes && entry->pieces() == pieces_kept &&
      !entry->is_collection()) {
    Bytes old = entry->tail_span();
    same_front += drop_same_blocks(old, value, false);
    same_back = drop_same_blocks(old, value, true);
  }
  save_entry(probe.hash, *entry, same_front, same_back);
}

void UndoLog::before_remove(std::uint64_t hash, const KvEntry& entry) {
  save_entry(hash, entry, 0, 0);
}

void UndoLog::before_patch(const KvEntry& entry, std::size_t offset, std::size_t bytes) {
  const Trailer trailer{.kind = Kind::kPatch, .same_front = static_cast<std::uint32_t>(offset)};
  table_.value_of(&entry).copy(offset, add(trailer, entry.key_span(), bytes));
}

void UndoLog::before_commit(std::uint64_t hash, Bytes key, KvType type,
                            std::optional<Expiry> expiry, const Splices& splices) {
  if (!expiry) {
    const KvEntry* const expired = table_.find_even_expired(table_.locate(hash), key);
    if (expired != nullptr) save_entry(hash, *expired, 0, 0);
  }
  const Trailer trailer{.kind = Kind::kItems,
                        .counts = table_.watches().counts(hash),
                        .extension = extension_of(type, expiry.value_or(kNoExpiry))};
  std::ranges::copy(as_bytes(splices.bytes_), add(trailer, key, splices.bytes_.size()).begin());
}

/// The counts of the source are in a record of their own, which is applied after the move back.
void UndoLog::before_tree_move(Bytes from, Bytes to) {
  const auto counts = [this](Bytes key) { return table_.watches().counts(table_.place_hash(key)); };
  add({.kind = Kind::kTreeMove, .counts = counts(from)}, from, 0);
  std::ranges::copy(from,
                    add({.kind = Kind::kTreeMove, .counts = counts(to)}, to, from.size()).begin());
}

void UndoLog::before_counts_restart(std::uint32_t key_class) {
  const KvClocks& clocks = table_.clocks();
  const SavedClock saved{clocks[key_class], clocks.shared_counts(key_class), key_class};
  std::ranges::copy(object_bytes(saved), add({.kind = Kind::kClock}, {}, sizeof(saved)).begin());
}

[[gnu::noinline]] void UndoLog::retain(std::uint32_t key_class, const TreeHead& tree) {
  // Freeing it will cost this, after the script that is charged for it has ended.
  count_work(std::min<std::uint64_t>(tree.weight.get(), 2 * kSegmentBytes));
  const RetainedTree retained{key_class, tree};
  std::ranges::copy(object_bytes(retained),
                    add({.kind = Kind::kTree}, {}, sizeof(retained)).begin());
  retained_weight_ += tree_weight(&tree);
}

void UndoLog::release_trees(Bytes records) {
  while (!records.empty() && retained_weight_ != 0) {
    const Record record = take_last(records);
    if (record.kind != Kind::kTree) continue;
    const auto tree = read_unaligned<RetainedTree>(record.payload);
    retained_weight_ -= tree_weight(&tree.head);
    owner_.discarded += table_.trees()[tree.key_class].discard(tree.head);
  }
}

void UndoLog::roll_back(Bytes records) {
  UndoLog* const undo = std::exchange(owner_.undo, nullptr);
  KvJournal* const journal = std::exchange(owner_.journal, nullptr);
  owner_.is_undoing = true;
  owner_.weight_max = KvTable::kNoLimit;
  while (!records.empty()) apply(take_last(records));
  owner_.is_undoing = false;
  owner_.journal = journal;
  owner_.undo = undo;
}

void UndoLog::apply(const Record& record) {
  const std::uint64_t hash = table_.place_hash(record.key);
  switch (record.kind) {
    case Kind::kAbsent:
      table_.remove(owner_, table_.locate(hash), record.key);
      break;
    case Kind::kEntry:
      restore_entry(record, hash);
      break;
    case Kind::kItems:
      restore_items(record, hash);
      break;
    case Kind::kTreeMove:
      if (!record.payload.empty()) move_tree(table_, owner_, record.key, hash, record.payload);
      break;
    case Kind::kPatch:
      return table_.patch_pieces(owner_, hash, record.key, record.same_front, record.payload);
    case Kind::kTree:
      retained_weight_ -=
          static_cast<std::int64_t>(read_unaligned<RetainedTree>(record.payload).head.weight.get());
      return;
    case Kind::kClock: {
      const auto saved = read_unaligned<SavedClock>(record.payload);
      return table_.clocks().load(saved.key_class, saved.clock, saved.counts);
    }
  }
  table_.watches().set_counts(hash, record.counts);
}

void UndoLog::restore_entry(const Record& record, std::uint64_t hash) {
  const Expiry expiry = record.extension & kExpiryMax;
  if (type_in(record.extension) != KvType::kString) {
    return table_.store_collection(owner_, table_.locate(hash), record.key, record.payload,
                                   record.extension);
  }
  const KvTable::Probe probe = table_.locate(hash);
  const std::uint32_t pieces_kept = record.same_front / kPieceBytes;
  const std::size_t front = record.same_front % kPieceBytes;
  Bytes value = record.payload;
  std::vector<std::byte> joined;
  if (front + record.same_back != 0) {
    const KvValue present = table_.value_of(table_.find_even_expired(probe, record.key));
    joined.resize(front + value.size() + record.same_back);
    present.copy(record.same_front - front, std::span{joined}.first(front));
    std::ranges::copy(value, std::span{joined}.subspan(front).begin());
    present.copy(present.size() - record.same_back, std::span{joined}.last(record.same_back));
    value = joined;
  }
  CHECK(table_.store(owner_, probe, record.key, value, expiry, pieces_kept));
}

void UndoLog::restore_items(const Record& record, std::uint64_t hash) {
  Collection collection;
  collection.open(table_, owner_, as_text(record.key), hash, type_in(record.extension),
                  table_.find_even_expired(table_.locate(hash), record.key));
  for (Bytes rest = record.payload; !rest.empty();) {
    const auto splice = take_back<Splices::Trailer>(rest);
    const std::string_view value = as_text(take_back(rest, splice.value_bytes));
    const Item item{as_text(take_back(rest, splice.key_bytes)), value};
    if (splice.action == Splices::Action::kErase) {
      collection.erase(splice.rank);
    } else if (splice.action == Splices::Action::kInsert) {
      collection.insert(splice.rank, item);
    } else {
      collection.replace(splice.rank, item);
    }
  }
  collection.set_expiry(record.extension & kExpiryMax);
  collection.commit();
}

}  // namespace annulus::statemachine::kv
