// How the table counts the changes of watched keys. There are two kinds of counts: exact ones in
// the watch table of each class, and shared ones beside its clock, which kTime with kWatch
// turns on. Logs and proxies of earlier releases use the shared ones.
#include "statemachine/services/kv/table/kv_table.h"

namespace annulus::statemachine::kv {

namespace {
std::size_t shared_count_index(std::uint64_t hash) {
  return (hash >> (64 - kSharedCountBits)) % KvSharedCounts::kSize;
}
}  // namespace

KvVersion KvTable::watch(const Probe& probe, Bytes key) {
  const std::uint32_t key_class = class_of(probe.hash);
  if (watch_tables_[key_class] == nullptr) {
    watch_tables_[key_class] = KvWatchTable::create_in(segments_.at(create(key_class)));
  }
  mutable_watch_table(key_class).watch(probe.hash, directory_.state(key_class).hash);
  update_watched(key_class);
  return exact_version_of(probe, key);
}

KvVersion KvTable::exact_version_of(const Probe& probe, Bytes key) const {
  const KvWatch* const watch = find_watch(probe.hash);
  if (watch == nullptr) return {0, 0};
  const std::uint64_t changes = watch->changes;
  return {kExactVersion | watch->stamp, 2 * changes + (find(probe, key) == nullptr ? 0 : 1)};
}

KvVersion KvTable::shared_version_of(const Probe& probe, Bytes key) const {
  const u32le* const count = shared_count(probe.hash);
  if (count == nullptr) return {0, 0};
  const std::uint64_t changes = *count;
  return {clocks_[class_of(probe.hash)].watched_since,
          2 * changes + (find(probe, key) == nullptr ? 0 : 1)};
}

KvTable::ChangeCounts KvTable::change_counts(std::uint64_t hash) const {
  if (!watched_[class_of(hash)]) return {};
  const u32le* const shared = shared_count(hash);
  const KvWatch* const watch = find_watch(hash);
  return {shared == nullptr ? 0 : shared->get(), watch == nullptr ? 0 : watch->changes.get()};
}

void KvTable::set_change_counts(std::uint64_t hash, const ChangeCounts& counts) {
  const std::uint32_t key_class = class_of(hash);
  if (!watched_[key_class]) return;
  set_shared_count(hash, counts.shared);
  if (const KvWatch* const watch = find_watch(hash)) {
    mutable_watch_table(key_class).set_changes(*watch, counts.exact,
                                               directory_.state(key_class).hash);
  }
}

void KvTable::count_change(std::uint64_t hash, bool visible) {
  if (const u32le* const shared = shared_count(hash)) set_shared_count(hash, *shared + 1);
  const KvWatch* const watch = visible ? find_watch(hash) : nullptr;
  if (watch == nullptr) return;
  const std::uint32_t key_class = class_of(hash);
  mutable_watch_table(key_class).set_changes(*watch, watch->changes + 1,
                                             directory_.state(key_class).hash);
}

const KvWatch* KvTable::find_watch(std::uint64_t hash) const {
  const KvWatchTable* const table = watch_tables_[class_of(hash)];
  return table == nullptr ? nullptr : table->find(hash);
}

KvWatchTable& KvTable::mutable_watch_table(std::uint32_t key_class) {
  before_change(watch_tables_[key_class]);
  return *watch_tables_[key_class];
}

/// Returns null while the class keeps no shared counts.
const u32le* KvTable::shared_count(std::uint64_t hash) const {
  if (clocks_[class_of(hash)].watched_until == 0) return nullptr;
  return &shared_counts_[class_of(hash)].counts[shared_count_index(hash)];
}

void KvTable::set_shared_count(std::uint64_t hash, std::uint32_t count) {
  shared_counts_[class_of(hash)].counts[shared_count_index(hash)] = count;
}

void KvTable::update_watched(std::uint32_t key_class) {
  const KvWatchTable* const table = watch_tables_[key_class];
  const bool watched =
      clocks_[key_class].watched_until != 0 || (table != nullptr && !table->empty());
  // Other workers read the same cache line with every write command.
  if (watched_[key_class] != watched) watched_[key_class] = watched;
}

/// Returns false if the class has a watch table already.
bool KvTable::adopt_watch_table(SegmentId id) {
  const std::uint32_t key_class = segments_.key_class(id);
  if (watch_tables_[key_class] != nullptr) return false;
  watch_tables_[key_class] = reinterpret_cast<KvWatchTable*>(segments_.at(id));
  directory_.state(key_class).hash += watch_tables_[key_class]->computed_hash();
  update_watched(key_class);
  return true;
}

}  // namespace annulus::statemachine::kv
