#include "services/kv/table/kv_tag_placer.h"

#include <algorithm>
#include <string>
#include <utility>

#include "services/kv/collections/tree_move.h"
#include "services/kv/table/kv_garbage.h"

namespace annulus::statemachine::kv {
namespace {

/// Searching so many keys takes a few milliseconds.
constexpr std::uint64_t kKeysMeasuredAtOnce = 20'000;

/// It includes expired entries. They lie in no order, so those of a segment are prefetched first.
template <typename Visit>
void for_each_entry_of_class(const KvTable& table, std::uint32_t key_class, const Visit& visit) {
  for (const auto& place : table.directory().places(key_class)) {
    const KvSegment& segment = table.index().at(place);
    segment.for_each([](const KvEntry& entry, std::uint16_t) { __builtin_prefetch(&entry); });
    segment.for_each_live(visit);
  }
}

std::uint64_t hash_in_class(std::uint64_t hash, std::uint32_t key_class) {
  return std::uint64_t{key_class} << 56U | (hash << 8U >> 8U);
}

/// The entry is removed first, so that its memory is never needed twice.
void move_out_of_class(KvTable& table, KvTable::Owner& owner, Bytes key, std::uint32_t key_class) {
  const std::uint64_t to = table.place_hash(key);
  const std::uint64_t from = hash_in_class(to, key_class);
  const KvEntry& entry = *table.find_even_expired(table.locate(from), key);
  if (entry.tree() != nullptr) return move_tree(table, owner, key, from, key);
  std::vector<std::byte> value(entry.value_bytes());
  table.value_of(&entry).copy(0, value);
  const bool is_collection = entry.is_collection();
  const Extension extension = entry.extension();
  table.remove(owner, table.locate(from), key);
  if (is_collection) return table.store_collection(owner, table.locate(to), key, value, extension);
  CHECK(table.store(owner, table.locate(to), key, value, extension));
}

/// Adds the registrations of the class's watched keys to `watches`, under their new hashes. A watch
/// table has no names, so the registration of an absent key is lost, and its transaction fails.
void move_misplaced_keys(KvTable& table, KvTable::Owner& owner, std::uint32_t key_class,
                         std::vector<KvWatch>& watches) {
  std::vector<std::string> misplaced;
  for_each_entry_of_class(table, key_class, [&](const KvEntry& entry) {
    const std::uint64_t hash = table.place_hash(entry.key_span());
    if (class_of(hash) != key_class) misplaced.emplace_back(as_text(entry.key_span()));
    if (const KvWatch* const watch = table.watches().find(hash_in_class(hash, key_class))) {
      watches.emplace_back(*watch).key_hash = hash;
    }
  });
  for (const std::string& key : misplaced)
    move_out_of_class(table, owner, as_bytes(key), key_class);
}

}  // namespace

bool KvTagPlacer::use_tag_rules(const TagRuleSet& rules) {
  Result<TagRules> decoded = TagRules::decode(rules.bytes);
  if (!decoded) return false;
  KvTable::Owner owner;
  // Flushed entries must not stay in the wrong class either.
  free_all_flushed(table_, owner, ~ClassSet());
  table_.place_by_rules(rules.bytes.empty() ? nullptr : &retain(std::move(decoded).value()));
  // As in a rollback, no change is logged, and an expired entry keeps its tree and is not counted.
  owner.is_undoing = true;
  std::vector<KvWatch> watches;
  for (std::uint32_t key_class = 0; key_class < kKeyClasses; ++key_class) {
    move_misplaced_keys(table_, owner, key_class, watches);
  }
  CHECK(owner.weight == 0);
  // Replicas find the entries in different orders.
  std::ranges::sort(watches, {}, [](const KvWatch& watch) { return watch.key_hash.get(); });
  table_.watches().replace(watches, rules.version);
  return true;
}

const TagRules& KvTagPlacer::retain(TagRules rules) {
  const auto known = std::ranges::find(retained_, rules.rules(), &TagRules::rules);
  return known != retained_.end() ? *known : retained_.emplace_back(std::move(rules));
}

std::vector<MeasuredTagRule> KvTagPlacer::measure_tag_rules(Bytes rules,
                                                            std::uint32_t first_class) const {
  const Result<TagRules> decoded = TagRules::decode(rules);
  if (!decoded || !held_.has(first_class)) return {};
  std::vector<MeasuredTagRule> sizes(decoded->rules().size());
  std::uint64_t searched = 0;
  std::uint32_t next = first_class;
  for (; next < kKeyClasses && held_.has(next) && searched < kKeysMeasuredAtOnce; ++next) {
    for_each_entry_of_class(table_, next, [&](const KvEntry& entry) {
      ++searched;
      const std::string_view key = as_text(entry.key_span());
      const auto rule = decoded->find(space_of(key), name_of(key));
      if (!rule) return;
      MeasuredTagRule& size = sizes[*rule];
      size.keys = size.keys + 1;
      size.bytes = size.bytes + static_cast<std::uint64_t>(entry_weight(entry));
    });
  }
  for (MeasuredTagRule& size : sizes) size.class_next = next;
  return sizes;
}

}  // namespace annulus::statemachine::kv
