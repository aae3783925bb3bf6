#include "services/redis/keyspace.h"

#include <algorithm>
#include <string>

#include "services/kv/kv_journal.h"
#include "services/kv/work_meter.h"
#include "services/redis/routing.h"

namespace annulus::statemachine::kv::redis {
namespace {

/// This many open collections are searched one by one, and their memory is kept.
constexpr std::size_t kFewCollections = 8;

}  // namespace

void Keyspace::begin(const ClassSet& classes, std::uint32_t home, std::uint8_t database,
                     std::uint64_t sender_time) {
  expected_ = {.space = Key::kSelectedDatabase};
  classes_ = classes;
  home_ = home;
  database_ = database;
  sender_time_ = sender_time;
}

void Keyspace::commit() {
  for (std::size_t i = 0; i < open_count_; ++i) {
    Collection& open = *collections_[i];
    is_expected(open.key_hash()) ? open.commit(expected_.probe) : open.commit();
  }
  if (open_count_ > kFewCollections) {
    collections_.resize(kFewCollections);
    // Assigning {} would keep the buckets, and each later command would clear them all again.
    many_open_ = decltype(many_open_)();
  }
  open_count_ = 0;
}

bool Keyspace::is_too_long(const Key& key) const {
  return stored_key_bytes(space_for(key, database_), key.name) > kKeyBytesMax;
}

bool Keyspace::may_access(const Key& key) const {
  if (is_too_long(key)) return false;
  return classes_.all() || classes_.test(class_of_key(key));
}

std::uint32_t Keyspace::class_of_key(const Key& key) const {
  return class_of(table_.place_hash(StoredKey(space_for(key, database_), key.name).bytes()));
}

std::uint64_t Keyspace::now() const { return std::max(table_.clocks()[home_].now, sender_time_); }

std::uint64_t Keyspace::calendar_time() const {
  const std::int64_t time = static_cast<std::int64_t>(now()) - clock_offset();
  return static_cast<std::uint64_t>(std::max<std::int64_t>(time, 0));
}

Keyspace::Located::Located(const Keyspace& keys, const Key& named)
    : key(space_for(named, keys.database_), named.name), hash(keys.expected_.probe.hash) {
  count_work(300 + named.name.size());
  const Expected& expected = keys.expected_;
  if (named.name.data() != expected.name.data() || named.name.size() != expected.name.size() ||
      space_for(named, keys.database_) != expected.space) {
    hash = keys.table_.place_hash(key.bytes());
  }
  CHECK(key.text().size() <= kKeyBytesMax && keys.classes_.test(class_of(hash)));
  CHECK(!keys.load_bounds_.missing()[class_of(hash)]);
}

const KvEntry* Keyspace::entry_of(const Located& located) const {
  return table_.find(is_expected(located.hash) ? expected_.probe : table_.locate(located.hash),
                     located.key.bytes());
}

Collection* Keyspace::find_open(const Located& located) const {
  for (std::size_t i = 0; i < std::min(open_count_, kFewCollections); ++i) {
    Collection& open = *collections_[i];
    if (open.key_hash() == located.hash && open.stored_key() == located.key.text()) return &open;
  }
  if (open_count_ <= kFewCollections) return nullptr;
  for (auto [at, end] = many_open_.equal_range(located.hash); at != end; ++at) {
    if (at->second->stored_key() == located.key.text()) return at->second;
  }
  return nullptr;
}

/// Makes a collection stand for an absent key.
void Keyspace::reopen(Collection& collection, KvType type) {
  const std::string key(collection.stored_key());
  collection.open(table_, owner_, key, collection.key_hash(), type, nullptr);
}

/// Brings the table up to date for one key. Returns its collection if that is open.
Collection* Keyspace::settle(const Located& located) {
  Collection* const collection = find_open(located);
  if (collection != nullptr) collection->commit();
  return collection;
}

Collection* Keyspace::open(const Key& key, KvType type) {
  const Located located = locate(key);
  Collection* collection = find_open(located);
  if (collection != nullptr && collection->type() == type && !collection->empty())
    return collection;
  if (collection != nullptr) collection->commit();
  const KvEntry* const entry = entry_of(located);
  if (entry != nullptr && entry->type() != type) return nullptr;
  if (collection == nullptr) {
    if (open_count_ == collections_.size()) collections_.push_back(std::make_unique<Collection>());
    collection = collections_[open_count_++].get();
    if (open_count_ > kFewCollections) many_open_.emplace(located.hash, collection);
  }
  collection->open(table_, owner_, located.key.text(), located.hash, type, entry);
  return collection;
}

Collection& Keyspace::overwrite(const Key& key, KvType type) {
  remove(key);
  return *open(key, type);
}

std::optional<KvType> Keyspace::type_of(const Key& key) {
  const Located located = locate(key);
  settle(located);
  const KvEntry* const entry = entry_of(located);
  if (entry == nullptr) return std::nullopt;
  return entry->type();
}

Expiry Keyspace::expiry_of(const Key& key) {
  const Located located = locate(key);
  settle(located);
  const KvEntry* const entry = entry_of(located);
  return entry == nullptr ? kNoExpiry : entry->expiry();
}

bool Keyspace::remove(const Key& key) {
  const Located located = locate(key);
  if (Collection* const collection = settle(located)) reopen(*collection, collection->type());
  return table_.remove(owner_, table_.locate(located.hash), located.key.bytes());
}

KvValue Keyspace::string(const Key& key) {
  const KvEntry* const entry = entry_of(locate(key));
  CHECK(entry == nullptr || entry->type() == KvType::kString);
  return table_.value_of(entry);
}

std::string Keyspace::copy_of_string(const Key& key) {
  const KvValue value = string(key);
  std::string copy;
  copy.reserve(value.size());
  value.for_each_part(0, value.size(), [&copy](Bytes part) { copy += as_text(part); });
  return copy;
}

void Keyspace::set_string(const Key& key, std::string_view value, Expiry expiry) {
  const Located located = locate(key);
  if (Collection* const collection = settle(located)) reopen(*collection, collection->type());
  CHECK(value.size() <= kValueBytesMax);
  owner_.weight_max = KvTable::kNoLimit;
  table_.store(owner_, table_.locate(located.hash), located.key.bytes(), as_bytes(value), expiry);
}

void Keyspace::amend_string(const Key& key, std::uint32_t offset, std::string_view bytes) {
  const Located located = locate(key);
  const Bytes stored_key = located.key.bytes();
  table_.patch_pieces(owner_, located.hash, stored_key, offset, as_bytes(bytes));
  if (owner_.journal == nullptr) return;
  const KvRequest request{
      .op = KvOp::kWriteRange, .key = stored_key, .value = as_bytes(bytes), .first = offset};
  std::vector<std::byte> body(kv::body_bytes(request));
  kv::encode(request, body);
  owner_.journal->write(class_of(located.hash), body);
  // The replay of that write counts a change, which is taken back.
  owner_.journal->set_counts(class_of(located.hash), stored_key,
                             table_.watches().counts(located.hash));
}

}  // namespace annulus::statemachine::kv::redis
