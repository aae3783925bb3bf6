#include "services/kv/table/kv_watch_table.h"

#include <algorithm>

#include "dataplane/hash.h"

namespace annulus::statemachine::kv {

namespace {

std::uint64_t hash_of_watch(const KvWatch& watch) {
  return dataplane::hash_bytes(std::as_bytes(std::span{&watch, 1}), 3);
}

std::uint64_t hash_of_counter(const u64le& counter) {
  return dataplane::hash_bytes(std::as_bytes(std::span{&counter, 1}), 4);
}

}  // namespace

KvWatchTable* KvWatchTable::create_in(std::byte* segment) {
  auto* const table = reinterpret_cast<KvWatchTable*>(segment);
  table->kind_ = KvSegmentKind::kWatches;
  table->resize(0);
  return table;
}

void KvWatchTable::resize(std::uint32_t count) {
  count_ = count;
  common_.used_bytes = kHeadBytes + count * std::uint32_t{sizeof(KvWatch)};
}

std::uint32_t KvWatchTable::lower_bound(std::uint64_t key_hash) const {
  const std::span<const KvWatch> all = watches();
  const auto at = std::partition_point(
      all.begin(), all.end(), [key_hash](const KvWatch& each) { return each.key_hash < key_hash; });
  return static_cast<std::uint32_t>(at - all.begin());
}

const KvWatch* KvWatchTable::find(std::uint64_t key_hash) const {
  const std::uint32_t index = lower_bound(key_hash);
  return index < count_ && watches_[index].key_hash == key_hash ? &watches_[index] : nullptr;
}

void KvWatchTable::watch(std::uint64_t key_hash, ContentHash& hash, std::uint64_t counter_min) {
  if (counter_ != 0) hash.remove(hash_of_counter(counter_));
  counter_ = std::max(counter_.get(), counter_min) + 1;
  hash.add(hash_of_counter(counter_));
  const bool is_new = find(key_hash) == nullptr;
  if (is_new && count_ == kCapacity) drop_older_half(hash);
  KvWatch* const watch = watches_.data() + lower_bound(key_hash);
  if (is_new) {
    KvWatch* const end = watches_.data() + count_;
    std::copy_backward(watch, end, end + 1);
    resize(count_ + 1);
    watch->key_hash = key_hash;
    watch->stamp = counter_;
    watch->changes = 0;
  } else {
    hash.remove(hash_of_watch(*watch));
  }
  watch->renewed = counter_;
  watch->age = 0;
  hash.add(hash_of_watch(*watch));
}

void KvWatchTable::restore(const KvWatch& earlier, ContentHash& hash, std::uint64_t counter_min) {
  watch(earlier.key_hash, hash, counter_min);
  KvWatch& restored = watches_[lower_bound(earlier.key_hash)];
  hash.remove(hash_of_watch(restored));
  restored.stamp = earlier.stamp;
  restored.changes = earlier.changes;
  hash.add(hash_of_watch(restored));
}

void KvWatchTable::clear(ContentHash& hash) {
  for (const KvWatch& watch : watches()) hash.remove(hash_of_watch(watch));
  resize(0);
}

void KvWatchTable::set_changes(const KvWatch& watch, std::uint32_t changes, ContentHash& hash) {
  hash.remove(hash_of_watch(watch));
  watches_[static_cast<std::size_t>(&watch - watches_.data())].changes = changes;
  hash.add(hash_of_watch(watch));
}

void KvWatchTable::drop_older_half(ContentHash& hash) {
  constexpr std::uint32_t kKept = kCapacity / 2;
  const std::span<KvWatch> all = watches();
  // No two keys were renewed at the same count, so the result is the same with every library.
  std::nth_element(all.begin(), all.begin() + kKept, all.end(),
                   [](const KvWatch& a, const KvWatch& b) { return a.renewed > b.renewed.get(); });
  for (const KvWatch& dropped : all.subspan(kKept)) hash.remove(hash_of_watch(dropped));
  std::sort(all.begin(), all.begin() + kKept,
            [](const KvWatch& a, const KvWatch& b) { return a.key_hash < b.key_hash.get(); });
  resize(kKept);
}

void KvWatchTable::begin_period(ContentHash& hash) {
  std::uint32_t kept = 0;
  for (KvWatch watch : watches()) {
    hash.remove(hash_of_watch(watch));
    if (watch.age == kAgeMax) continue;
    watch.age = watch.age + 1;
    hash.add(hash_of_watch(watch));
    watches_[kept++] = watch;
  }
  resize(kept);
}

ContentHash KvWatchTable::computed_hash() const {
  ContentHash hash;
  if (counter_ != 0) hash.add(hash_of_counter(counter_));
  for (const KvWatch& watch : watches()) hash.add(hash_of_watch(watch));
  return hash;
}

bool KvWatchTable::sound() const {
  if (count_ > kCapacity || common_.used_bytes != kHeadBytes + count_ * sizeof(KvWatch) ||
      zero_ != decltype(zero_){} || counter_ >= kExactVersion) {
    return false;
  }
  const KvWatch* previous = nullptr;
  for (const KvWatch& watch : watches()) {
    if (class_of(watch.key_hash) != common_.key_class || watch.stamp == 0 ||
        watch.stamp > watch.renewed.get() || watch.renewed > counter_.get() ||
        watch.age > kAgeMax ||
        (previous != nullptr && previous->key_hash >= watch.key_hash.get())) {
      return false;
    }
    previous = &watch;
  }
  return true;
}

}  // namespace annulus::statemachine::kv
