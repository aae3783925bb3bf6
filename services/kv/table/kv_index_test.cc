#include "services/kv/table/kv_index.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <span>
#include <string>
#include <vector>

#include "services/kv/kv_key_space.h"
#include "services/kv/table/kv_table.h"
#include "statemachine/storage/image_copy.h"

namespace annulus::statemachine::kv {
namespace {

// Hashed keys fill the first segments of all classes at nearly the same time.
TEST(KvIndex, SplitsOfSegmentsWithManyEntriesKeepTheirDistance) {
  KvTable table(1, std::uint64_t{1} << 28U);
  KvTable::Owner owner;
  std::uint64_t last_split_at = 0;
  std::uint64_t distance_min = UINT64_MAX;
  for (std::uint64_t number = 0; owner.changes.split < kKeyClasses; ++number) {
    const Bytes key = std::as_bytes(std::span{&number, 1});
    const auto splits = owner.changes.split;
    ASSERT_TRUE(table.store(owner, table.locate(table.place_hash(key)), key, key));
    if (owner.changes.split == splits) continue;
    distance_min = std::min(distance_min, number - last_split_at);
    last_split_at = number;
  }
  EXPECT_GE(distance_min, 512U);  // A turn of a worker executes fewer commands.
}

TEST(KvIndex, SegmentsStayEquallyFullWhileTheStateDoubles) {
  KvTable table(1, std::uint64_t{1} << 29U);
  KvTable::Owner owner;
  const std::vector<std::byte> value(1'000);
  for (std::uint64_t number = 1; number <= 180'000; ++number) {
    const Bytes key = std::as_bytes(std::span{&number, 1});
    ASSERT_TRUE(table.store(owner, table.locate(table.place_hash(key)), key, value));
    if (number < 90'000 || number % 5'000 != 0) continue;
    const std::uint64_t segments = kKeyClasses + owner.changes.split;
    EXPECT_LT(segments * kSegmentBytes * 100 / static_cast<std::uint64_t>(owner.weight), 160U)
        << number;
  }
}

/// All keys have one tag, so they fill many segments of one class.
class OneClassTest : public testing::Test {
 protected:
  static constexpr std::int64_t kWeight = 30'000'000;

  OneClassTest() {
    table_.place_by_tag();
    key_class_ = class_of(table_.place_hash(as_bytes("{tag}")));
  }
  void grow_to(std::int64_t weight, std::size_t value_bytes = 1'000) {
    const std::vector<std::byte> value(value_bytes);
    while (table_.index().directory().weight(key_class_) < weight) {
      const std::string key = "{tag}" + std::to_string(keys_++);
      const KvTable::Probe probe = table_.locate(table_.place_hash(as_bytes(key)));
      ASSERT_TRUE(table_.store(owner_, probe, as_bytes(key), value));
    }
  }
  std::size_t segments() { return table_.directory().places(key_class_).size(); }
  double memory_per_weight() {
    return static_cast<double>(segments() * kSegmentBytes) /
           static_cast<double>(table_.index().directory().weight(key_class_));
  }
  void expect_all_keys() {
    for (std::uint64_t number = 0; number < keys_; ++number) {
      const std::string key = "{tag}" + std::to_string(number);
      ASSERT_NE(table_.find(table_.locate(table_.place_hash(as_bytes(key))), as_bytes(key)),
                nullptr);
    }
  }

  KvTable table_{1, std::uint64_t{1} << 28U};
  KvTable::Owner owner_;
  std::uint32_t key_class_ = 0;
  std::uint64_t keys_ = 0;
};

TEST_F(OneClassTest, ALoadFillsItsSegmentsWithFewSplits) {
  table_.index().begin_load(key_class_, kWeight);
  grow_to(kWeight);
  table_.index().end_load(owner_, key_class_);
  EXPECT_LT(memory_per_weight(), 1.2);
  EXPECT_LT(owner_.changes.split, segments() / 4);
  expect_all_keys();
}

TEST_F(OneClassTest, TheMemoryStaysLowWhileALoadedClassGrows) {
  table_.index().begin_load(key_class_, kWeight / 2);
  grow_to(kWeight / 2);
  table_.index().end_load(owner_, key_class_);
  for (std::int64_t weight = kWeight / 2; weight < 2 * kWeight; weight += kWeight / 20) {
    grow_to(weight);
    EXPECT_LT(memory_per_weight(), 1.5) << weight;  // Splits into halves would come to 1.7.
  }
  expect_all_keys();
}

TEST_F(OneClassTest, ALoadGivesBackTheSegmentsThatLongValuesDidNotNeed) {
  table_.index().begin_load(key_class_, kWeight);
  grow_to(kSegmentBytes);
  EXPECT_GT(segments(), 10U);
  grow_to(kWeight, 8 * kPieceBytes);
  table_.index().end_load(owner_, key_class_);
  EXPECT_LE(segments(), 5U);
  expect_all_keys();
}

TEST_F(OneClassTest, NoWriteCopiesMoreThanOneSegment) {
  std::vector<Place> before;
  while (segments() < 60) {
    const std::span<const Place> all = table_.directory().places(key_class_);
    before.assign(all.begin(), all.end());
    grow_to(table_.index().directory().weight(key_class_) + 1);
    for (const Place place : table_.directory().places(key_class_)) {
      std::erase_if(before, [place](Place old) { return id_of(old) == id_of(place); });
    }
    ASSERT_LE(before.size(), 1U);
  }
  EXPECT_GT(owner_.changes.compacted, 10U) << "neighbours have taken entries";
  for (const Place place : table_.directory().places(key_class_)) {
    EXPECT_TRUE(table_.index().at(place).sound(table_.placement()));
  }
  expect_all_keys();
}

/// The test chooses the position of each key in class 0.
class ChosenPositionsTest : public testing::Test {
 protected:
  static constexpr std::uint32_t kMiddle = 1U << 31U;
  static constexpr std::uint32_t kKeysPerSegment = 240;

  KvTable::Probe locate(std::uint32_t position, std::uint32_t number) {
    return table_.locate(std::uint64_t{position} << 24U | number);
  }
  void put(std::uint32_t position, std::uint32_t number, std::uint8_t space = 0) {
    const std::vector<std::byte> value(1'000);
    const std::string name = std::to_string(number);
    const StoredKey key(space, name);
    ASSERT_TRUE(table_.store(owner_, locate(position, number), key.bytes(), value));
  }
  bool has(std::uint32_t position, std::uint32_t number) {
    return table_.find(locate(position, number), as_bytes(std::to_string(number))) != nullptr;
  }

  KvTable table_{1, std::uint64_t{1} << 28U};
  KvTable::Owner owner_;
};

TEST_F(ChosenPositionsTest, KeysMayCrowdOnBothSidesOfABorderBetweenSegments) {
  constexpr std::uint32_t kKeys = 4 * kKeysPerSegment;
  for (std::uint32_t i = 0; i < kKeys; ++i) put(kMiddle + i % 2, i);
  for (std::uint32_t i = 0; i < kKeys; ++i) ASSERT_TRUE(has(kMiddle + i % 2, i));
}

TEST_F(ChosenPositionsTest, ASplitDoesNotBringBackTheFlushedKeysOfANeighbour) {
  constexpr std::uint32_t kKeys = kKeysPerSegment / 2 * 3;
  const auto spread = [](std::uint32_t number) { return number * 0x9e3779b9U; };
  owner_.rules = {first_level_with(&consensus::Rules::flushes_lazily)};
  for (std::uint32_t i = 0; i < kKeys; ++i) put(spread(i), i);
  put(0, kKeys, 1);  // Without a key that stays, the flush would free all segments at once.
  ASSERT_EQ(table_.directory().places(0).size(), 2U);
  table_.clear(owner_, {}, mask_of_space(1));
  for (std::uint32_t i = 1; i < kKeys; ++i) put(spread(i) / 8, kKeys + i);
  ASSERT_GT(table_.directory().places(0).size(), 2U);
  for (std::uint32_t i = 0; i < kKeys; ++i) ASSERT_FALSE(has(spread(i), i)) << i;
}

TEST_F(ChosenPositionsTest, ANeighbourIsCopiedForItsImageBeforeItTakesEntries) {
  const auto spread = [](std::uint32_t number) { return number * 0x9e3779b9U; };
  std::uint32_t keys = 0;
  for (; keys < kKeysPerSegment / 4 * 5; ++keys) put(spread(keys), keys);
  ASSERT_EQ(table_.directory().places(0).size(), 2U);
  const SegmentId neighbour = id_of(table_.directory().places(0)[0]);
  KvSegmentStore& store = table_.segments();
  const std::uint32_t entries = store.get(neighbour).entry_count;
  ImageCopy image;
  image.begin({}, &store, {neighbour});
  for (; keys < 2 * kKeysPerSegment && store.get(neighbour).entry_count == entries; ++keys) {
    EXPECT_TRUE(store.is_protected(neighbour));
    put(spread(keys) | kMiddle, keys);
  }
  EXPECT_GT(store.get(neighbour).entry_count, entries);
  EXPECT_FALSE(store.is_protected(neighbour));
  image.cancel();
}

}  // namespace
}  // namespace annulus::statemachine::kv
