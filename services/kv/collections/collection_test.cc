#include "services/kv/collections/collection.h"

#include <gtest/gtest.h>

#include <map>
#include <memory>
#include <random>
#include <string>
#include <vector>

#include "services/kv/collections/tree_move.h"
#include "services/kv/collections/tree_pages.h"
#include "services/kv/kv_key_space.h"
#include "services/kv/table/kv_rebuild.h"
#include "services/replayed/kv_expiry.h"

namespace annulus::statemachine::kv {
namespace {

constexpr std::string_view kCollectionKey = "collection";

/// A table with one key that tests work on.
struct OneKeyTable {
  OneKeyTable() { owner.rules = {first_level_with(&consensus::Rules::slides_runs)}; }

  Collection& open(KvType type) {
    const KvEntry* const entry = table.find(table.locate(hash), as_bytes(kCollectionKey));
    collection.open(table, owner, kCollectionKey, hash, type, entry);
    return collection;
  }
  void remove() { table.remove(owner, table.locate(hash), as_bytes(kCollectionKey)); }
  ContentHash content_hash() const { return table.directory().state(class_of(hash)).hash; }
  bool hashes_agree() const {
    return recompute_class_hash(table, class_of(hash)) == content_hash();
  }
  void fill(KvType type, int items) {
    open(type);
    for (int i = 0; i < items; ++i) collection.put(std::to_string(i), std::string(100, 'v'));
    collection.commit();
  }
  /// Installs copies of the segments of another table. `change` may alter each.
  template <typename Change>
  Status load(OneKeyTable& from, const Change& change) {
    for (const SegmentId id : from.table.segments().segments_of(class_of(hash))) {
      std::string bytes(as_text(from.table.segments().bytes(id)));
      change(bytes);
      if (!bytes.empty()) table.segments().install(as_bytes(bytes));
    }
    return rebuild_table(table, owner.weight);
  }
  Status load(OneKeyTable& from) {
    return load(from, [](std::string&) {});
  }

  KvTable table{1, std::uint64_t{1} << 30U};
  KvTable::Owner owner;
  std::uint64_t hash = table.place_hash(as_bytes(kCollectionKey));
  Collection collection;
};

/// Mostly short, but also around each size at which the representation changes.
std::string random_text(std::mt19937_64& random) {
  constexpr std::array<std::size_t, 8> kSizes = {8, 8, 40, 140, 140, 1'400, 2'200, 40'000};
  const std::size_t most = kSizes[random() % (random() % 8 == 0 ? 8 : 5)];
  // Long common prefixes make the search look beyond what branches and stubs have of a key.
  std::string text(random() % most, random() % 4 == 0 ? '\0' : 'a');
  return text + std::to_string(random() % 1'000).substr(random() % 2);
}

/// A replay may change leaves without knowing the level at which they were written.
std::uint16_t level_of_step(int step) {
  return step / 700 % 3 == 0 ? 1 : first_level_with(&consensus::Rules::slides_runs);
}

TEST(Collection, ReadsTheBeginningOfAKeyInEveryRepresentation) {
  for (const std::size_t bytes : {10, 1'500, 40'000}) {
    auto keys = std::make_unique<OneKeyTable>();
    Collection& collection = keys->open(KvType::kHash);
    const std::string first = "a" + std::string(bytes, 'k');
    const std::string second = "b" + std::string(bytes, 'k');
    collection.put(first, std::string(bytes, 'v'));
    collection.put(second, "");
    const std::string_view whole = collection.key_at(0);
    EXPECT_EQ(collection.key_at(1, bytes), second.substr(0, bytes));
    EXPECT_EQ(collection.key_at(0, 3), "akk");
    EXPECT_EQ(collection.key_at(0, bytes + 2), first);
    EXPECT_EQ(whole, first);
    collection.commit();
  }
}

TEST(Collection, IsSmallBecauseACommandOpensOneForEachKey) {
  EXPECT_LE(sizeof(Collection), kPackedWeightMax / 4);
}

TEST(Collection, KeepsSortedItemsLikeAMap) {
  std::mt19937_64 random(1);
  auto keys = std::make_unique<OneKeyTable>();
  std::map<std::string, std::string> model;
  for (int step = 0; step < 40'000; ++step) {
    keys->owner.rules = {level_of_step(step)};
    Collection& collection = keys->open(KvType::kHash);
    std::string key = random_text(random);
    const auto next = model.lower_bound(key);
    if (random() % 100 < (step < 25'000 && step % 1'000 < 900 ? 85 : 5)) {
      const std::string value = random_text(random);
      ASSERT_EQ(collection.put(key, value), model.insert_or_assign(key, value).second);
    } else if (next != model.end()) {
      key = next->first;
      ASSERT_EQ(collection.find(key), next->second);
      ASSERT_TRUE(collection.remove(key));
      ASSERT_FALSE(collection.remove(key));
      model.erase(next);
    }
    collection.commit();
    ASSERT_EQ(collection.size(), model.size());
    if (step % 5'000 != 4'999) continue;
    std::uint64_t rank = 0;
    for (const auto& [its_key, value] : model) {
      ASSERT_EQ(collection.lower_bound(its_key), rank);
      ASSERT_EQ(collection.at(rank++).value, value);
    }
    auto copy = std::make_unique<OneKeyTable>();
    ASSERT_TRUE(copy->load(*keys).ok());
    ASSERT_EQ(copy->owner.weight, keys->owner.weight);
    keys = std::move(copy);
  }
}

TEST(Collection, FindsTheKeysAroundTheEndOfATree) {
  auto keys = std::make_unique<OneKeyTable>();
  Collection& collection = keys->open(KvType::kSortedSet);
  for (std::uint64_t rank = 0; rank < 1'000; ++rank) {
    const std::string key = std::to_string(10'000'000 + 2 * rank);
    ASSERT_EQ(collection.lower_bound(key), rank);
    ASSERT_TRUE(collection.put(key, "value"));
    ASSERT_TRUE(collection.search(key).found);
    ASSERT_EQ(collection.lower_bound(key.substr(0, 7)), rank / 5 * 5);
    ASSERT_EQ(collection.lower_bound(key + "0"), rank + 1);
  }
}

TEST(Collection, APackedItemMatchesOnlyWithItsKeyAndItsValue) {
  auto keys = std::make_unique<OneKeyTable>();
  Collection& collection = keys->open(KvType::kSortedSet);
  collection.put("", "abc");
  collection.put("ab", "c");
  EXPECT_TRUE(collection.has_packed({"", "abc"}));
  EXPECT_TRUE(collection.has_packed({"ab", "c"}));
  EXPECT_FALSE(collection.has_packed({"a", "bc"}));
  EXPECT_FALSE(collection.has_packed({"ab", "d"}));
}

TEST(Collection, KeepsItemsByRankLikeAVector) {
  std::mt19937_64 random(2);
  OneKeyTable keys;
  std::vector<std::string> model;
  for (int step = 0; step < 30'000; ++step) {
    keys.owner.rules = {level_of_step(step)};
    Collection& list = keys.open(KvType::kList);
    const std::array<std::size_t, 3> ranks = {0, model.size(), random() % (model.size() + 1)};
    const std::size_t rank = ranks[random() % 3];
    const auto at = model.begin() + static_cast<std::ptrdiff_t>(rank);
    const std::string value = random_text(random);
    const std::uint64_t choice = random() % 100;
    if (choice < 10 && rank < model.size()) {
      list.replace(rank, {{}, *at = value});
    } else if (choice < (step < 3'000 || step > 25'000 ? 50 : 11)) {
      const std::size_t count = std::min(random() % (step % 7 == 0 ? 60 : 3), model.size() - rank);
      list.erase(rank, count);
      model.erase(at, at + static_cast<std::ptrdiff_t>(count));
    } else {
      list.insert(rank, {{}, value});
      model.insert(at, value);
    }
    list.commit();
    ASSERT_EQ(list.size(), model.size());
    ASSERT_EQ(list.is_packed(), list.weight() <= kPackedWeightMax);
    if (step % 2'000 != 0) continue;
    for (std::size_t i = model.size(); i > 0; --i) ASSERT_EQ(list.at(i - 1).value, model[i - 1]);
    ASSERT_TRUE(keys.hashes_agree());
  }
}

TEST(Collection, PushingAndPoppingAtEitherEndMovesNoOtherItem) {
  for (const std::size_t bytes : {16, 1'000}) {
    for (const bool at_front : {false, true}) {
      OneKeyTable keys;
      Collection& list = keys.open(KvType::kList);
      const auto push = [&] {
        list.insert(at_front ? 0 : list.size(), {{}, std::string(bytes, 'v')});
      };
      const auto place_of = [&](std::uint64_t distance) {
        return list.at(at_front ? distance : list.size() - 1 - distance).value.data();
      };
      while (list.weight() < 2 * kNodeBytes) push();  // The first leaf moves while it grows.
      for (int i = 0; i < 500; ++i) {
        const char* const outermost = place_of(0);
        push();
        ASSERT_EQ(static_cast<const void*>(place_of(1)), outermost) << bytes << " " << at_front;
      }
      for (int i = 0; i < 500; ++i) {
        const char* const next = place_of(1);
        list.erase(at_front ? 0 : list.size() - 1);
        ASSERT_EQ(static_cast<const void*>(place_of(0)), next) << bytes << " " << at_front;
      }
      list.commit();
    }
  }
}

TEST(Collection, LeavesKeepTheFormatOfEarlierReleasesUntilTheLevelIsRaised) {
  OneKeyTable keys;
  keys.owner.rules = {first_level_with(&consensus::Rules::slides_runs) - 1};
  Collection& list = keys.open(KvType::kList);
  for (int i = 0; i < 300; ++i)
    list.insert(i % 3 == 0 ? list.size() / 2 : 0, {{}, std::string(100, 'v')});
  list.erase(0, 7);
  list.commit();
  const PageHeap& heap = keys.table.trees()[class_of(keys.hash)].heap();
  int leaves = 0;
  for (PageNumber number = 0; number < heap.end(); ++number) {
    if (!heap.exists(number) || heap.read(number).kind != PageKind::kLeaf) continue;
    EXPECT_EQ(heap.read(number).run_offset, 0U);
    ++leaves;
  }
  EXPECT_GT(leaves, 5);
}

TEST(Collection, ALeafWhoseRunBeginsOutsideItIsRefused) {
  OneKeyTable keys;
  keys.fill(KvType::kHash, 30);
  const KvEntry* const entry =
      keys.table.find(keys.table.locate(keys.hash), as_bytes(kCollectionKey));
  Page& leaf = keys.table.trees()[class_of(keys.hash)].heap().write(entry->tree()->root);
  ASSERT_EQ(leaf.kind, PageKind::kLeaf);
  ASSERT_TRUE(OneKeyTable().load(keys).ok());
  leaf.run_offset = 1U << 31U;
  EXPECT_FALSE(OneKeyTable().load(keys).ok());
}

TEST(Collection, HashAndWeightDependOnTheContentAlone) {
  for (const int items : {3, 5'000}) {
    OneKeyTable ascending;
    ascending.fill(KvType::kSet, items);
    OneKeyTable winding;
    Collection& set = winding.open(KvType::kSet);
    for (int i = 2 * items + 100; i >= 0; --i) set.put(std::to_string(i), std::string(100, 'v'));
    set.commit();
    for (int i = items; i <= 2 * items + 100; ++i) set.remove(std::to_string(i));
    set.commit();
    EXPECT_EQ(winding.content_hash(), ascending.content_hash());
    EXPECT_EQ(winding.owner.weight, ascending.owner.weight);
  }
}

TEST(Collection, TheHashOfAListCoversItsOrder) {
  std::array<OneKeyTable, 2> tables;
  for (std::uint64_t i = 0; i < tables.size(); ++i) {
    Collection& list = tables[i].open(KvType::kList);
    list.insert(0, {{}, std::string(2'000, 'a')});
    list.insert(i, {{}, std::string(2'000, 'b')});
    list.commit();
  }
  EXPECT_NE(tables[0].content_hash(), tables[1].content_hash());
}

TEST(Collection, ALargeKeyIsFreedInStepsAfterItIsDeleted) {
  OneKeyTable keys;
  keys.fill(KvType::kHash, 100'000);
  const SegmentStore& segments = keys.table.segments();
  std::uint32_t before = segments.count();
  ASSERT_GT(before, 40U);
  keys.remove();
  EXPECT_EQ(keys.owner.weight, 0);
  EXPECT_GT(segments.count(), before - 4);
  OneKeyTable copy;
  EXPECT_TRUE(copy.load(keys).ok()) << "a checkpoint may hold pages that are not freed yet";
  for (int tick = 0; tick < 400; ++tick) {
    before = segments.count();
    sweep_expired(keys.table, keys.owner, {});
    EXPECT_GE(segments.count() + 10, before);
  }
  EXPECT_LE(segments.count(), 2U);
}

TEST(Collection, ARecomputedHashCoversThePagesOfTreesUpToAWeight) {
  OneKeyTable keys;
  keys.fill(KvType::kHash, 1'000);
  const std::uint64_t weight = keys.open(KvType::kHash).weight();
  const_cast<char&>(keys.collection.at(500).value[0]) ^= 1;
  EXPECT_NE(recompute_class_hash(keys.table, class_of(keys.hash), weight), keys.content_hash());
  EXPECT_EQ(recompute_class_hash(keys.table, class_of(keys.hash), weight - 1), keys.content_hash());
}

/// A collection of about 3 MB, in which every 500th item is long.
class TreeAuditTest : public testing::TestWithParam<KvType> {
 protected:
  static constexpr std::uint64_t kItems = 20'000;

  TreeAuditTest() {
    keys_.open(GetParam());
    for (std::uint64_t i = 0; i < kItems; ++i) add(i, i % 500 == 0 ? 5'000 : 100);
    keys_.collection.commit();
  }
  void add(std::uint64_t rank, std::size_t bytes) {
    const std::string value(bytes, static_cast<char>(random_()));
    if (GetParam() == KvType::kList) return keys_.collection.insert(rank, {{}, value});
    keys_.collection.put(std::to_string(random_()), value);
  }
  void change_some() {
    Collection& collection = keys_.open(GetParam());
    for (int i = 0; i < 20; ++i) {
      collection.erase(random_() % (collection.size() - 3), 1 + random_() % 3);
      add(random_() % collection.size(), random_() % 20 == 0 ? 5'000 : 100);
    }
    collection.commit();
  }
  std::optional<ContentHash> step() {
    ++steps_;
    std::int64_t budget = 200'000;
    return keys_.table.audit(class_of(keys_.hash), budget);
  }
  bool passes(bool changes = false) {
    std::optional<ContentHash> hash;
    while (!(hash = step())) {
      if (changes) change_some();
    }
    return *hash == keys_.content_hash();
  }
  char& byte_of_item(std::size_t bytes, std::uint64_t from) {
    const Collection& collection = keys_.open(GetParam());
    while (collection.at(from).value.size() != bytes) ++from;
    return const_cast<char&>(collection.at(from).value[50]);
  }

  OneKeyTable keys_;
  std::mt19937_64 random_{1};
  std::uint64_t steps_ = 0;
};
INSTANTIATE_TEST_SUITE_P(, TreeAuditTest, testing::Values(KvType::kHash, KvType::kList));

TEST_P(TreeAuditTest, TakesManyStepsAndFollowsChangesBetweenThem) {
  EXPECT_TRUE(passes());
  EXPECT_GT(steps_, 30U);
  for (int pass = 0; pass < 5; ++pass) EXPECT_TRUE(passes(true));
}

TEST_P(TreeAuditTest, FindsDamageInShortAndLongItems) {
  for (const std::size_t bytes : {100, 5'000}) {
    for (const std::uint64_t from : {std::uint64_t{0}, kItems / 4 * 3}) {
      byte_of_item(bytes, from) ^= 1;
      EXPECT_FALSE(passes()) << bytes << " " << from;
      byte_of_item(bytes, from) ^= 1;
      EXPECT_TRUE(passes());
    }
  }
}

TEST_P(TreeAuditTest, FindsDamageInALeafThatIsErasedBeforeItsTurn) {
  byte_of_item(100, kItems - 300) ^= 1;
  ASSERT_FALSE(step());
  keys_.open(GetParam()).erase(kItems - 1'000, 1'000);
  keys_.collection.commit();
  EXPECT_FALSE(passes());
}

TEST_P(TreeAuditTest, FindsDamageInThePrefixThatABranchHasOfALeaf) {
  PageHeap& heap = keys_.table.trees()[class_of(keys_.hash)].heap();
  PageNumber number =
      keys_.table.find(keys_.table.locate(keys_.hash), as_bytes(kCollectionKey))->tree()->root;
  while (heap.read(branch_of(heap.read(number)).children[0]).kind == PageKind::kBranch) {
    number = branch_of(heap.read(number)).children[0];
  }
  branch_of(heap.write(number)).prefixes[1][0] ^= 1;
  EXPECT_FALSE(passes());
}

TEST_P(TreeAuditTest, MayMeetItsTreeAgainUnderAnotherKey) {
  ASSERT_FALSE(step());
  keys_.open(GetParam()).erase(800, kItems - 800);
  keys_.collection.commit();
  std::string later;
  std::uint64_t hash = 0;
  for (int i = 0; class_of(hash) != class_of(keys_.hash) || hash <= keys_.hash; ++i) {
    later = std::to_string(i);
    hash = keys_.table.place_hash(as_bytes(later));
  }
  move_tree(keys_.table, keys_.owner, as_bytes(kCollectionKey), keys_.hash, as_bytes(later));
  keys_.remove();
  std::int64_t budget = 100'000'000;
  EXPECT_EQ(keys_.table.audit(class_of(hash), budget), keys_.content_hash());
}

TEST_P(TreeAuditTest, OutlastsTheRemovalOfItsTree) {
  ASSERT_FALSE(step());
  keys_.remove();
  for (int tick = 0; tick < 400; ++tick) sweep_expired(keys_.table, keys_.owner, {});
  EXPECT_TRUE(passes());
}

TEST_P(TreeAuditTest, BeginsAgainWhenItsClassIsEmptied) {
  ASSERT_FALSE(step());
  keys_.table.clear(keys_.owner, {});
  keys_.fill(KvType::kHash, 5'000);
  EXPECT_TRUE(passes());
}

TEST(Collection, ScatteredDeletesGiveSegmentsBack) {
  OneKeyTable keys;
  keys.fill(KvType::kHash, 50'000);
  for (int i = 0; i < 50'000; ++i) {
    if (i % 10 != 0) keys.open(KvType::kHash).remove(std::to_string(i));
    keys.collection.commit();
  }
  EXPECT_LE(keys.table.segments().count(), 3 + 4 * keys.owner.weight / kSegmentBytes);
  EXPECT_TRUE(keys.hashes_agree());
}

TEST(Collection, AnExpiredOneIsReplacedByAnEmptyOne) {
  OneKeyTable keys;
  keys.fill(KvType::kHash, 100);
  keys.collection.set_expiry(10);
  keys.collection.commit();
  keys.table.advance(10);
  EXPECT_TRUE(keys.open(KvType::kSet).empty());
  keys.fill(KvType::kSet, 1);
  EXPECT_EQ(keys.table.directory().count_expiring({}), 0U);
  const PageHeap& heap = keys.table.trees()[class_of(keys.hash)].heap();
  for (PageNumber number = 0; number < heap.end(); ++number) EXPECT_FALSE(heap.exists(number));
}

TEST(Collection, IsEmptyOnceItIsCommittedWithATimeThatHasPassed) {
  OneKeyTable keys;
  keys.table.advance(10);
  keys.fill(KvType::kHash, 100);
  keys.collection.set_expiry(5);
  keys.collection.commit();
  EXPECT_TRUE(keys.collection.empty());
  keys.collection.put("field", std::string(5'000, 'v'));
  keys.collection.commit();
  EXPECT_EQ(keys.open(KvType::kHash).size(), 1U);
  EXPECT_TRUE(keys.hashes_agree());
}

TEST(Collection, DamagedPagesAreRefusedOrHarmless) {
  OneKeyTable keys;
  keys.fill(KvType::kHash, 100);
  keys.collection.put("long", std::string(20'000, 'x'));
  keys.collection.commit();
  const auto has_pages = [](const std::string& bytes) {
    return reinterpret_cast<const PageSegment*>(bytes.data())->kind == KvSegmentKind::kPages;
  };
  const auto drop_pages = [&](std::string& bytes) {
    bytes.resize(has_pages(bytes) ? 0 : bytes.size());
  };
  EXPECT_FALSE(OneKeyTable().load(keys, drop_pages).ok());
  std::mt19937_64 random(3);
  int refused = 0;
  for (int i = 0; i < 200; ++i) {
    OneKeyTable copy;
    const Status loaded = copy.load(keys, [&](std::string& bytes) {
      if (has_pages(bytes)) bytes[64 + random() % (bytes.size() - 64)] ^= 0x10;
    });
    refused += loaded.ok() ? 0 : 1;
    if (!loaded.ok()) continue;
    Collection& hash = copy.open(KvType::kHash);
    ASSERT_EQ(hash.size(), keys.collection.size());
    for (std::uint64_t rank = 0; rank < hash.size(); ++rank) {
      ASSERT_EQ(hash.at(rank).value, keys.collection.at(rank).value);
    }
  }
  EXPECT_GT(refused, 100);
}

}  // namespace
}  // namespace annulus::statemachine::kv
