#include "services/kv/table/kv_tag_placer.h"

#include <algorithm>
#include <string>
#include <utility>

#include "consensus/versions.h"
#include "services/kv/collections/tree_move.h"
#include "services/kv/table/carried_keys.h"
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

}  // namespace

/// It keeps only names and copies, so it stays valid if the same state is loaded again.
class KvTagPlacer::Move final : public KeyMove {
 public:
  Move(KvTagPlacer& placer, TagRules rules, std::uint16_t version)
      : placer_(placer), table_(placer.table_), rules_(std::move(rules)), version_(version) {
    for (std::uint32_t key_class = 0; key_class < kKeyClasses; ++key_class) search(key_class);
    if (leaving_weight_ <= kCarriedBytesMax) encode_leaving();
  }

  KeyMoveSummary summary() const override {
    const std::int64_t staying =
        table_.directory().counted_weight({}, table_.rules()) - leaving_counted_weight_;
    const auto estimate = static_cast<std::uint64_t>(leaving_weight_);
    return {.bytes = estimate > kCarriedBytesMax ? estimate : encoded_.size(),
            .room = static_cast<std::uint64_t>(std::max<std::int64_t>(table_.limit() - staying, 0)),
            .weights = weights_};
  }
  Bytes leaving() const override { return as_bytes(encoded_); }
  bool commit(Bytes carried) override;

 private:
  struct Misplaced {
    std::uint64_t hash = 0;  // under the present rules
    std::string key;

    auto operator<=>(const Misplaced&) const = default;
  };

  void search(std::uint32_t key_class);
  void encode_leaving();
  void drop(KvTable::Owner& owner, std::uint64_t hash, Bytes key);
  void take(KvTable::Owner& owner, const CarriedKey& carried);

  KvTagPlacer& placer_;
  KvTable& table_;
  const TagRules rules_;
  const std::uint16_t version_;
  std::vector<Misplaced> staying_;  // They change their class within the group.
  std::vector<Misplaced> leaving_;
  std::int64_t leaving_weight_ = 0;
  std::int64_t leaving_counted_weight_ = 0;
  decltype(KeyMoveSummary::weights) weights_{};
  std::string encoded_;
  /// The registrations under their new hashes. A watch table has no names, so the registration of
  /// an absent key is lost, and its transaction fails.
  std::vector<KvWatch> watches_;
};

void KvTagPlacer::Move::search(std::uint32_t key_class) {
  for_each_entry_of_class(table_, key_class, [&](const KvEntry& entry) {
    const std::string_view key = as_text(entry.key_span());
    const std::uint64_t to = hash_under_rules(rules_, entry.key_span());
    const std::uint64_t from = hash_in_class(to, key_class);
    if (to != from && !placer_.held_.has(class_of(to))) {
      leaving_.push_back({from, std::string(key)});
      leaving_weight_ += entry_weight(entry);
      const std::int64_t counted = counted_weight(entry, table_.rules());
      leaving_counted_weight_ += counted;
      u64le& weight = weights_[class_of(to) / (kKeyClasses / consensus::kSlices)];
      weight = weight + static_cast<std::uint64_t>(counted);
      return;
    }
    if (to != from) staying_.push_back({from, std::string(key)});
    if (const KvWatch* const watch = table_.watches().find(from)) {
      watches_.emplace_back(*watch).key_hash = to;
    }
  });
}

void KvTagPlacer::Move::encode_leaving() {
  // Replicas find the entries in different orders.
  std::ranges::sort(leaving_);
  for (const auto& [hash, key] : leaving_) {
    const KvEntry& entry = *table_.find_even_expired(table_.locate(hash), as_bytes(key));
    encode_carried_key(table_, hash, entry, encoded_);
  }
}

bool KvTagPlacer::Move::commit(Bytes carried) {
  const std::optional<std::vector<CarriedKey>> arriving = decode_carried_keys(as_text(carried));
  if (!arriving) return false;
  KvTable::Owner owner;
  owner.rules = {first_level_with(&Rules::can_grow)};
  // Flushed entries must not stay in the wrong class either.
  free_all_flushed(table_, owner, ~ClassSet());
  table_.place_by_rules(rules_.rules().empty() ? nullptr : &placer_.retain(rules_), version_);
  // As in a rollback, no change is logged, and an expired entry keeps its tree and is not counted.
  owner.is_undoing = true;
  for (const auto& [hash, key] : staying_) {
    move_out_of_class(table_, owner, as_bytes(key), class_of(hash));
  }
  for (const auto& [hash, key] : leaving_) drop(owner, hash, as_bytes(key));
  CHECK(owner.weight == -leaving_weight_);
  for (const CarriedKey& each : *arriving) take(owner, each);
  placer_.owners_[0]->weight += owner.weight;
  placer_.owners_[0]->expiring += owner.expiring;
  std::ranges::sort(watches_, {}, [](const KvWatch& watch) { return watch.key_hash.get(); });
  table_.watches().replace(watches_, version_);
  return true;
}

void KvTagPlacer::Move::drop(KvTable::Owner& owner, std::uint64_t hash, Bytes key) {
  const KvEntry* const entry = table_.find_even_expired(table_.locate(hash), key);
  CHECK(entry != nullptr);
  if (const TreeHead* const tree = entry->tree()) table_.trees()[class_of(hash)].discard(*tree);
  table_.remove(owner, table_.locate(hash), key);
}

void KvTagPlacer::Move::take(KvTable::Owner& owner, const CarriedKey& carried) {
  const std::uint64_t hash = table_.place_hash(carried.key);
  if (!placer_.held_.has(class_of(hash))) return;
  // Only a faulty client carries a key twice.
  if (table_.find_even_expired(table_.locate(hash), carried.key) != nullptr) return;
  reclaim_garbage(table_, owner, ~ClassSet(),
                  entry_weight(carried.key.size(), carried.content.size()));
  store_carried_key(table_, owner, hash, carried);
  if (carried.watch.stamp != 0) watches_.emplace_back(carried.watch).key_hash = hash;
}

std::unique_ptr<KeyMove> KvTagPlacer::plan_move(const TagRuleSet& rules) {
  Result<TagRules> decoded = TagRules::decode(rules.bytes);
  if (!decoded) return nullptr;
  return std::make_unique<Move>(*this, std::move(decoded).value(), rules.version);
}

bool KvTagPlacer::use_tag_rules(const TagRuleSet& rules) {
  const std::unique_ptr<KeyMove> move = plan_move(rules);
  if (move == nullptr) return false;
  CHECK(move->summary().bytes == 0);
  return move->commit({});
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
