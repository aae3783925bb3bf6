#include "services/kv/collections/collection.h"

#include <bit>
#include <cstring>

#include "services/kv/kv_journal.h"
#include "services/kv/kv_key_space.h"
#include "services/kv/work_meter.h"

namespace annulus::statemachine::kv {
namespace {

constexpr std::uint64_t kItemWork = 200;
constexpr std::uint64_t kChangeWork = 1'000;
/// Reading a long item copies it, and so counts as several accesses.
constexpr std::size_t kBytesPerAccess = 1'024;

/// The root's number and the count of the run.
constexpr std::size_t kEmptyPackedBytes = sizeof(u32le) + sizeof(u16le);

/// It follows the number of items, because the depth of a tree differs between replicas.
void count_descent(std::uint64_t items, std::size_t key_bytes = 0) {
  count_work((50 + key_bytes / 4) * std::bit_width(items));
}

}  // namespace

void Collection::open(KvTable& table, KvTable::Owner& owner, std::string_view key,
                      std::uint64_t hash, KvType type, const KvEntry* entry) {
  table_ = &table;
  owner_ = &owner;
  if (key_.size() == key.size()) {
    std::memmove(key_.data(), key.data(), key.size());
  } else {
    key_ = key;
  }
  hash_ = hash;
  type_ = type;
  expiry_ = entry == nullptr ? kNoExpiry : entry->expiry();
  stored_expiry_ = expiry_;
  has_entry_ = entry != nullptr;
  has_field_times_ = entry != nullptr && entry->has_field_times();
  is_changed_ = false;
  tree_.reset();
  if (long_items_read_ != 0) {
    for (std::string& item : long_items_) std::string().swap(item);
    long_items_read_ = 0;
  }
  make_room(kEmptyPackedBytes);
  if (entry == nullptr) {
    std::memset(value_.data(), 0, kEmptyPackedBytes);
  } else if (const TreeHead* const head = entry->tree()) {
    open_tree(*head);
  } else {
    make_room(entry->tail_bytes);
    count_work(entry->tail_bytes / 4U);
    std::memcpy(value_.data(), entry->tail(), entry->tail_bytes);
  }
}

bool Collection::commit(const KvTable::Probe& probe) {
  if (!is_changed_) return false;
  is_changed_ = false;
  if (owner_->journal != nullptr) {
    owner_->journal->edit(class_of(hash_), key_, type_, expiry_, splices_);
    splices_.clear();
    if (splices_.capacity() > kSegmentBytes) splices_.shrink_to_fit();
  }
  if (owner_->undo != nullptr) {
    const auto expiry = has_entry_ ? std::optional(stored_expiry_) : std::nullopt;
    owner_->undo->before_commit(hash_, as_bytes(key_), type_, expiry, inverse_splices_);
  }
  inverse_splices_.clear();
  stored_expiry_ = expiry_;
  has_entry_ = !empty();
  count_work(kChangeWork);
  const bool had_pages = tree_.has_value();
  if (had_pages && weight() <= kPackedWeightMax) pack();
  Bytes value;
  if (tree_) {
    value = std::as_bytes(std::span{&tree_->head(), 1});
  } else if (!empty()) {
    value = std::as_bytes(std::span{value_}).first(sizeof(u32le) + packed().bytes());
  }
  Expiry end = expiry_;
  if (has_field_times_) [[unlikely]] {
    end = store_with_field_times(probe, value);
  } else {
    table_->store_collection(*owner_, probe, as_bytes(key_), value, extension_of(type_, expiry_));
  }
  if (had_pages) table_->trees()[class_of(hash_)].heap().tidy();
  // The table frees the tree of a key that has expired, so further changes begin from nothing.
  if (end != kNoExpiry && end <= table_->clocks()[class_of(hash_)].now) {
    open(*table_, *owner_, std::string(key_), hash_, type_, nullptr);
  }
  return true;
}

/// Returns the entry's KvEntry::end().
[[gnu::noinline]] Expiry Collection::store_with_field_times(const KvTable::Probe& probe,
                                                            Bytes value) {
  const TimedTreeHead head{tree_ ? tree_->head() : TreeHead{}, field_times()};
  table_->store_collection(*owner_, probe, as_bytes(key_), tree_ ? object_bytes(head) : value,
                           extension_of(type_, expiry_) | kHasFieldTimes);
  return earlier_expiry(expiry_, head.times.end);
}

FieldTimes Collection::field_times() const {
  const Item item = at(0);
  CHECK(FieldTimes::is_in(item));
  return *reinterpret_cast<const FieldTimes*>(item.value.data());
}

void Collection::set_expiry(Expiry expiry) {
  expiry_ = expiry;
  is_changed_ = true;
}

void Collection::make_room(std::size_t bytes) {
  if (value_.size() < bytes) value_.resize(bytes);
}

RunEditor Collection::edit_packed() {
  make_room(kEmptyPackedBytes + kPackedWeightMax);
  return RunEditor(&value_[sizeof(u32le)]);
}

inline void Collection::open_tree(const TreeHead& head) {
  tree_.emplace(table_->trees()[class_of(hash_)].heap(), head, type_ == KvType::kList, rules());
}

void Collection::unpack() {
  open_tree({});
  const RunView run = packed();
  count_work(kChangeWork * run.count());
  for (std::uint32_t i = 0; i < run.count(); ++i) tree_->insert(i, decode_item(run[i]));
}

void Collection::pack() {
  std::memset(value_.data(), 0, kEmptyPackedBytes);
  std::string scratch;
  const auto count = static_cast<std::uint32_t>(size());
  count_work(kChangeWork * count);
  for (std::uint32_t i = 0; i < count; ++i) {
    const Item item = tree_->at(i, scratch);
    encode_item(item, edit_packed().insert(i, encoded_bytes(item.key.size(), item.value.size())));
  }
  tree_->erase(0, count);
  tree_.reset();
}

inline void Collection::note(std::uint64_t rank, std::uint64_t erased, const Item* inserted) {
  is_changed_ = true;
  ++owner_->item_accesses;
  count_work(kChangeWork + kItemWork * erased / 2);
  count_descent(size());
  if (inserted != nullptr) count_bytes(inserted->key.size() + inserted->value.size());
  if (owner_->journal != nullptr) KvJournal::add_splice(splices_, rank, erased, inserted);
  if (owner_->undo != nullptr) save_for_undo(rank, erased, inserted != nullptr);
}

void Collection::save_for_undo(std::uint64_t rank, std::uint64_t erased, bool inserts) {
  if (erased == 0) return inverse_splices_.before_insert(rank);
  std::string scratch;
  if (inserts) return inverse_splices_.before_replace(rank, peek(rank, scratch));
  for (std::uint64_t i = 0; i < erased; ++i) {
    inverse_splices_.before_erase(rank, peek(rank + i, scratch));
  }
}

[[gnu::flatten]] Item Collection::at(std::uint64_t rank) const {
  ++owner_->item_accesses;
  CHECK(rank < size());
  const Item item = peek(rank, long_items_[long_items_read_ % long_items_.size()]);
  count_work(kItemWork);
  count_bytes(item.key.size() + item.value.size());
  if (!tree_) return item;
  if (item.key.size() + item.value.size() > kPageContentBytesMax) ++long_items_read_;
  owner_->item_accesses += (item.key.size() + item.value.size()) / kBytesPerAccess;
  return item;
}

std::string_view Collection::key_at(std::uint64_t rank, std::size_t bytes_max) const {
  CHECK(rank < size());
  const std::optional<std::string_view> whole = tree_ ? tree_->short_key_at(rank) : std::nullopt;
  if (!whole) return read_key(rank, bytes_max);
  const std::string_view key = whole->substr(0, bytes_max);
  ++owner_->item_accesses;
  count_work(kItemWork);
  count_bytes(key.size());
  return key;
}

std::string_view Collection::read_key(std::uint64_t rank, std::size_t bytes_max) const {
  if (!tree_) return at(rank).key.substr(0, bytes_max);
  const std::string_view key =
      tree_->key_at(rank, bytes_max, long_items_[long_items_read_ % long_items_.size()]);
  if (key.size() > kPageContentBytesMax) ++long_items_read_;
  owner_->item_accesses += 1 + key.size() / kBytesPerAccess;
  count_work(kItemWork);
  count_bytes(key.size());
  return key;
}

void Collection::insert(std::uint64_t rank, const Item& item) {
  CHECK(rank <= size());
  note(rank, 0, &item);
  if (FieldTimes::is_in(item) && type_ == KvType::kHash) [[unlikely]] {
    has_field_times_ = true;
  }
  if (!tree_ && weight() + item_weight(item) > kPackedWeightMax) unpack();
  if (tree_) return tree_->insert(rank, item);
  encode_item(item, edit_packed().insert(static_cast<std::uint32_t>(rank),
                                         encoded_bytes(item.key.size(), item.value.size())));
}

void Collection::replace(std::uint64_t rank, const Item& item) {
  CHECK(rank < size());
  DCHECK(rank != 0 || !has_field_times_ || FieldTimes::is_in(item));
  note(rank, 1, &item);
  const auto index = static_cast<std::uint32_t>(rank);
  const std::size_t bytes = encoded_bytes(item.key.size(), item.value.size());
  if (!tree_ && weight() - packed()[index].size() + bytes > kPackedWeightMax) unpack();
  if (tree_) return tree_->replace(rank, item);
  encode_item(item, edit_packed().resize(index, bytes));
}

void Collection::erase(std::uint64_t first, std::uint64_t count) {
  CHECK(first <= size() && count <= size() - first);
  if (count == 0) return;
  note(first, count, nullptr);
  has_field_times_ &= first != 0;
  const std::uint64_t weight_before = weight();
  if (tree_) {
    tree_->erase(first, count);
  } else {
    edit_packed().erase(static_cast<std::uint32_t>(first), static_cast<std::uint32_t>(count));
  }
  count_work(weight_before - weight());
}

/// Does what note() does for the insertion of each item.
template <typename ItemAt>
[[gnu::flatten]] void Collection::note_assignment(std::uint64_t count, std::uint64_t weight,
                                                  const ItemAt& item_at) {
  CHECK(empty());
  is_changed_ = true;
  count_work(kChangeWork + 2 * kItemWork * count);
  count_bytes(2 * weight);
  if (KvJournal* const journal = owner_->journal) {
    journal->copy_class_if_dominated(*table_, class_of(hash_), weight);
    for (std::uint64_t rank = 0; rank < count && !journal->copies_class(class_of(hash_)); ++rank) {
      const Item item = item_at(rank);
      KvJournal::add_splice(splices_, rank, 0, &item);
    }
  }
  if (owner_->undo != nullptr) {
    for (std::uint64_t rank = 0; rank < count; ++rank) inverse_splices_.before_insert(rank);
  }
}

void Collection::assign(const ItemBuffer& items) {
  if (!rules().changes_in_bulk() || items.empty()) {
    for (std::size_t rank = 0; rank < items.size(); ++rank) insert(rank, items[rank]);
    return;
  }
  note_assignment(items.size(), items.weight(), [&](std::uint64_t rank) { return items[rank]; });
  if (tree_ || items.weight() > kPackedWeightMax) {
    open_tree({});
    return tree_->assign(items);
  }
  edit_packed().assign(static_cast<std::uint32_t>(items.size()), [&](std::uint32_t i, char* to) {
    encode_item(items[i], to);
    return item_weight(items[i]) - sizeof(u16le);
  });
}

void Collection::assign(const Collection& source) {
  if (!rules().changes_in_bulk() || source.empty() || tree_) {
    for (std::uint64_t rank = 0; rank < source.size(); ++rank) insert(rank, source.at(rank));
    return;
  }
  std::string scratch;
  note_assignment(source.size(), source.weight(),
                  [&](std::uint64_t rank) { return source.peek(rank, scratch); });
  has_field_times_ = source.has_field_times_;
  if (source.tree_) {
    open_tree({});
    return tree_->assign(*source.tree_);
  }
  const std::size_t bytes = sizeof(u32le) + source.packed().bytes();
  make_room(bytes);
  std::memcpy(value_.data(), source.value_.data(), bytes);
}

Position Collection::search_unsorted(std::string_view key) const {
  const RunView run = packed();
  count_work(kItemWork + (40 + key.size() / 16) * run.count());
  for (std::uint32_t i = 0; i < run.count(); ++i) {
    const std::string_view its_key = decode_item(run[i]).key;
    if (its_key.size() == key.size() && its_key.starts_with(key[0]) && its_key == key)
      return {i, true};
  }
  return {run.count(), false};
}

bool Collection::has_packed(const Item& item) const {
  if (tree_) return false;
  const RunView run = packed();
  const std::size_t bytes = encoded_bytes(item.key.size(), item.value.size());
  for (std::uint32_t i = 0; i < run.count(); ++i) {
    if (run[i].size() != bytes) continue;
    const Item other = decode_item(run[i]);
    if (other.key == item.key && other.value == item.value) return true;
  }
  return false;
}

Position Collection::search(std::string_view key) const {
  ++owner_->item_accesses;
  count_work(kItemWork);
  count_descent(size(), key.size());
  if (tree_) return tree_->search(key);
  return packed().search(leading_word_of(key), [key](std::string_view encoded) {
    return decode_item(encoded).key.compare(key);
  });
}

std::optional<std::string_view> Collection::find(std::string_view key) const {
  const Position position = search(key);
  if (!position.found) return std::nullopt;
  return at(position.rank).value;
}

bool Collection::put(std::string_view key, std::string_view value) {
  const Position position = search(key);
  if (position.found) {
    replace(position.rank, {key, value});
  } else {
    insert(position.rank, {key, value});
  }
  return !position.found;
}

bool Collection::remove(std::string_view key) {
  const Position position = search(key);
  if (position.found) erase(position.rank);
  return position.found;
}

}  // namespace annulus::statemachine::kv
