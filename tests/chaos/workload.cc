#include "tests/chaos/workload.h"

#include <algorithm>

namespace annulus::chaos {
namespace {

constexpr unsigned type_bit(KeyType type) { return 1U << static_cast<unsigned>(type); }
constexpr unsigned kOverwritten = type_bit(KeyType::kRegister) | type_bit(KeyType::kLarge);
constexpr unsigned kStrings = kOverwritten | type_bit(KeyType::kString);
constexpr unsigned kAnyType = kStrings | type_bit(KeyType::kList);
constexpr std::uint32_t kRangeKeys = 8;

Transaction tree_range(std::uint32_t first) {
  Transaction range;
  for (std::uint32_t i = 0; i < kRangeKeys; ++i) {
    range.accesses.push_back({{KeyType::kTree, first + i}});
  }
  return range;
}

}  // namespace

Workload::Workload(std::uint64_t seed, std::vector<std::uint32_t> tag_partitions, bool has_entities)
    : random_(seed), tag_partitions_(std::move(tag_partitions)), has_entities_(has_entities) {
  for (const auto& [type, count] : {std::pair{KeyType::kString, 12},
                                    {KeyType::kList, 5},
                                    {KeyType::kRegister, 6},
                                    {KeyType::kLarge, 1},
                                    {KeyType::kEntity, has_entities ? 6 : 0}}) {
    for (int i = 0; i < count; ++i) hot_.push_back({new_key(type)});
  }
}

Key Workload::new_key(KeyType type) {
  const auto tag = tag_partitions_.empty() ? 0 : 1 + random_.below(tag_partitions_.size());
  keys_.push_back(
      {type, static_cast<std::uint32_t>(keys_.size()), static_cast<std::uint32_t>(tag)});
  return keys_.back();
}

std::uint32_t Workload::partition_bit(const Key& key) const {
  return key.tag == 0 ? 1 : 1U << tag_partitions_[key.tag - 1];
}

Access Workload::draw_access(unsigned types, bool is_write) {
  // After a restart, an old key is likely to be in a class that is not loaded yet.
  const Key old = keys_[random_.below(keys_.size())];
  if (!is_write && random_.below(16) == 0 && (type_bit(old.type) & types) != 0) return {old};
  while (true) {
    HotKey& hot = hot_[random_.below(hot_.size())];
    if ((type_bit(hot.key.type) & types) == 0) continue;
    // The check of a register takes quadratic time, but large ones would soon fill the store.
    const std::uint32_t writes_max = hot.key.type == KeyType::kRegister ? 16 : 64;
    if (is_write && ++hot.writes > writes_max) hot = {new_key(hot.key.type), 1};
    return {hot.key, is_write};
  }
}

Transaction Workload::draw_keys(Form form, unsigned types, std::uint64_t keys_max, bool writes) {
  Transaction drawn{.form = form, .is_in_order = true};
  const bool may_cross = form != Form::kScript && random_.below(2) == 0;
  for (std::uint64_t i = 0; i < keys_max; ++i) {
    const bool is_write = writes && (i == 0 || form == Form::kCommand || random_.below(2) == 0);
    const Access access = draw_access(types, is_write);
    if (std::ranges::count(drawn.accesses, access.key, &Access::key) != 0) continue;
    if (i != 0 && !may_cross && partition_bit(access.key) != partition_bit(drawn.accesses[0].key))
      continue;
    drawn.accesses.push_back(access);
  }
  return drawn;
}

Transaction Workload::draw_tree(bool writes) {
  // A range also covers the next keys, so that it shows if it is executed too late.
  Transaction drawn;
  if (writes) {
    drawn.accesses.push_back({{KeyType::kTree, tree_key_next_++}, true});
  } else {
    drawn = tree_range(tree_key_next_ - std::min(tree_key_next_, kRangeKeys / 2));
  }
  drawn.is_in_order = true;
  return drawn;
}

Transaction Workload::draw(bool writes) {
  const std::uint64_t percent = random_.below(100);
  const std::uint64_t keys = 2 + random_.below(3);
  if (percent < 12) return draw_keys(Form::kMulti, kAnyType, keys, writes);
  if (percent < 22) return draw_keys(Form::kScript, kAnyType, keys, writes);
  if (percent < 28) return draw_tree(writes);
  if (percent < 40 && !writes) return draw_keys(Form::kCommand, kStrings, keys, false);
  if (percent < 33) return draw_keys(Form::kCommand, kOverwritten, keys, true);
  if (percent >= 85 && has_entities_) {
    return draw_keys(Form::kCommand, type_bit(KeyType::kEntity), percent < 90 ? keys : 1, writes);
  }
  if (percent >= 36) return draw_keys(Form::kCommand, kAnyType, 1, writes);
  Transaction watched = draw_keys(Form::kWatch, kAnyType & ~kOverwritten, 1, true);
  watched.accesses.insert(watched.accesses.begin(), Access{watched.accesses[0].key});
  return watched;
}

Transaction Workload::draw_native(bool writes) {
  return draw_keys(Form::kCommand, kStrings & ~type_bit(KeyType::kLarge), 1, writes);
}

Workload::Race Workload::draw_race() {
  const auto write = [this] { return draw_native(true); };
  const auto read_of = [](const Transaction& written) {
    return Transaction{.accesses = {{written.accesses[0].key}}, .is_in_order = true};
  };
  Race race{.writer = {write(), write()}};
  race.reader = {write(), read_of(race.writer[1]), read_of(race.writer[0])};
  return race;
}

std::vector<Transaction> Workload::final_reads() const {
  std::vector<Transaction> reads;
  for (const Key& key : keys_) reads.push_back({.accesses = {{key}}});
  for (std::uint32_t key = 0; key < tree_key_next_; key += kRangeKeys) {
    reads.push_back(tree_range(key));
  }
  return reads;
}

}  // namespace annulus::chaos
