#include "services/kv/table/kv_watches.h"

namespace annulus::statemachine::kv {

void KvWatches::watch(std::uint64_t hash) {
  const std::uint32_t key_class = class_of(hash);
  mutable_table(key_class).watch(hash, directory_.state(key_class).hash, counter_min_);
  update_watched(key_class);
}

void KvWatches::replace(std::span<const KvWatch> kept, std::uint16_t tag_rules_version) {
  counter_min_ = std::uint64_t{tag_rules_version} << 46U;
  for (std::uint32_t c = 0; c < kKeyClasses; ++c) {
    if (tables_[c] != nullptr) mutable_table(c).clear(directory_.state(c).hash);
    update_watched(c);
    if (clocks_[c].watched_until == 0) continue;
    clocks_.restart_shared_counts(c);
    clocks_.store({c, c});
  }
  for (const KvWatch& watch : kept) {
    const std::uint32_t key_class = class_of(watch.key_hash);
    mutable_table(key_class).restore(watch, directory_.state(key_class).hash, counter_min_);
    update_watched(key_class);
  }
}

KvVersion KvWatches::version(std::uint64_t hash, bool is_exact, bool exists) const {
  const auto changes = [exists](std::uint64_t count) { return 2 * count + (exists ? 1 : 0); };
  if (is_exact) {
    const KvWatch* const watch = find(hash);
    if (watch != nullptr) return {kExactVersion | watch->stamp, changes(watch->changes)};
  } else if (is_shared(hash)) {
    return {clocks_[class_of(hash)].watched_since, changes(clocks_.shared_count(hash))};
  }
  return {0, 0};
}

KvWatches::Counts KvWatches::counts(std::uint64_t hash) const {
  if (!watched_[class_of(hash)]) return {};
  const KvWatch* const watch = find(hash);
  return {is_shared(hash) ? clocks_.shared_count(hash).get() : 0,
          watch == nullptr ? 0 : watch->changes.get()};
}

void KvWatches::set_counts(std::uint64_t hash, const Counts& counts) {
  const std::uint32_t key_class = class_of(hash);
  if (!watched_[key_class]) return;
  clocks_.shared_count(hash) = counts.shared;
  if (const KvWatch* const watch = find(hash)) {
    mutable_table(key_class).set_changes(*watch, counts.exact, directory_.state(key_class).hash);
  }
}

void KvWatches::count_change(std::uint64_t hash, bool visible) {
  if (is_shared(hash)) clocks_.shared_count(hash) = clocks_.shared_count(hash) + 1;
  const KvWatch* const watch = visible ? find(hash) : nullptr;
  if (watch == nullptr) return;
  const std::uint32_t key_class = class_of(hash);
  mutable_table(key_class).set_changes(*watch, watch->changes + 1,
                                       directory_.state(key_class).hash);
}

void KvWatches::age(std::uint32_t key_class, std::uint64_t before) {
  if (tables_[key_class] != nullptr &&
      before / KvWatchTable::kPeriodMs != clocks_[key_class].now / KvWatchTable::kPeriodMs) {
    mutable_table(key_class).begin_period(directory_.state(key_class).hash);
  }
  update_watched(key_class);
}

const KvWatch* KvWatches::find(std::uint64_t hash) const {
  const KvWatchTable* const table = tables_[class_of(hash)];
  return table == nullptr ? nullptr : table->find(hash);
}

KvWatchTable& KvWatches::mutable_table(std::uint32_t key_class) {
  if (tables_[key_class] == nullptr) {
    tables_[key_class] = KvWatchTable::create_in(segments_.at(segments_.allocate(key_class)));
  }
  segments_.before_write(tables_[key_class]);
  return *tables_[key_class];
}

void KvWatches::update_watched(std::uint32_t key_class) {
  const KvWatchTable* const table = tables_[key_class];
  const bool watched =
      clocks_[key_class].watched_until != 0 || (table != nullptr && !table->empty());
  // Other workers read the same cache line with every write command.
  if (watched_[key_class] != watched) watched_[key_class] = watched;
}

bool KvWatches::adopt(SegmentId id) {
  const std::uint32_t key_class = segments_.key_class(id);
  if (tables_[key_class] != nullptr) return false;
  tables_[key_class] = reinterpret_cast<KvWatchTable*>(segments_.at(id));
  directory_.state(key_class).hash += tables_[key_class]->computed_hash();
  update_watched(key_class);
  return true;
}

void KvWatches::forget(std::uint32_t key_class) {
  tables_[key_class] = nullptr;
  update_watched(key_class);
}

ContentHash KvWatches::computed_hash(std::uint32_t key_class) const {
  return tables_[key_class] == nullptr ? ContentHash{} : tables_[key_class]->computed_hash();
}

}  // namespace annulus::statemachine::kv
