// A flush that leaves its entries for later must look exactly like one that removes them at once,
// which is what feature level 2 does.
#include "services/kv/table/kv_garbage.h"

#include <random>

#include "services/kv/kv_bodies.h"
#include "services/redis/redis_harness.h"

namespace annulus::statemachine::kv {
namespace {

using Words = std::vector<std::string>;

/// Sends each command to a store at level 3 and to one at level 2.
class LazyFlush : public testing::Test {
 protected:
  LazyFlush() { eager_.set_feature_level(first_level_with(&consensus::Rules::flushes_lazily) - 1); }

  void run(std::uint8_t database, const Words& words) {
    lazy_.head().database = eager_.head().database = database;
    ASSERT_TRUE(lazy_.run(words) == eager_.run(words)) << words[0];
    ASSERT_EQ(lazy().used_bytes(),
              eager_.service().used_bytes() + eager_.service().uncounted_bytes())
        << words[0];
    ASSERT_TRUE(lazy_.hashes_of(lazy()) == eager_.hashes_of(eager_.service())) << words[0];
  }
  void advance_clock() {
    now_ += 300;
    lazy_.set_time(now_);
    // Levels also differ in which expired keys a tick removes.
    eager_.set_feature_level(consensus::kNewestLevel);
    eager_.set_time(now_);
    eager_.set_feature_level(first_level_with(&consensus::Rules::flushes_lazily) - 1);
  }
  /// Checks the segments, and rebuilds everything else from them.
  void reload() {
    ASSERT_TRUE(hashes_agree(lazy()));
    const Status status = lazy().on_segments_installed();
    ASSERT_TRUE(status.ok()) << status.error().message;
  }
  KvService& lazy() { return lazy_.service(); }

  std::uint64_t below(std::uint64_t bound) { return random_() % bound; }
  Words draw(std::uint8_t database) {
    const std::string key = key_in_two_classes(database);
    const std::uint64_t kind = below(1'000);
    if (kind < 4) return {"FLUSHDB"};
    if (kind < 5) return {"EVAL", "return redis.call('flushdb')", "0"};
    if (kind < 15) return {"SCAN", "0", "COUNT", "1000"};
    if (kind < 25) return {"DBSIZE"};
    if (kind < 40) return {"SET", key, std::string(kPieceBytes + below(999), 'l')};
    if (kind < 140) return {"RPUSH", key, std::string(below(3'000), 'e')};
    if (kind < 240) return {"DEL", key};
    if (kind < 340) return {"STRLEN", key};
    if (kind < 500) return {"SET", key, std::string(below(4'000), 't'), "PX", "500"};
    return {"SET", key, std::string(below(2) == 0 ? 2'000 : below(9'000), 'v')};
  }
  /// Few classes make for several segments in each.
  const Words& keys_in_two_classes(std::uint8_t database) {
    Words& keys = keys_[database];
    for (int i = 0; keys.size() < 200; ++i) {
      const std::string name = std::to_string(i);
      if (class_of(KvTable::hash_of(StoredKey(database, name).bytes())) < 2) keys.push_back(name);
    }
    return keys;
  }
  std::string key_in_two_classes(std::uint8_t database) {
    return keys_in_two_classes(database)[below(200)];
  }
  /// A class without such a key would be emptied at once.
  void add_kept_keys() {
    for (int i = 0; i < 10; ++i) run(1, {"SET", key_in_two_classes(1), "kept"});
  }

  redis::RedisHarness lazy_;
  redis::RedisHarness eager_;
  std::uint64_t now_ = 1'000'000;
  std::mt19937_64 random_{7};
  std::array<Words, 3> keys_;
};

TEST_F(LazyFlush, GivesTheRepliesAndHashesOfAnImmediateOne) {
  int reloads_with_garbage = 0;
  // Level 3 would keep more about a script that EVAL has stored.
  run(0, {"SCRIPT", "LOAD", "return redis.call('flushdb')"});
  for (int i = 0; i < 20'000 && !HasFailure(); ++i) {
    const auto database = static_cast<std::uint8_t>(below(keys_.size()));
    const Words words = draw(database);
    run(database, words);
    if (below(200) == 0) advance_clock();
    if (below(words[0] == "FLUSHDB" ? 3 : 100) != 0) continue;
    reloads_with_garbage += lazy().unfreed_bytes() > kSegmentBytes ? 1 : 0;
    reload();
  }
  EXPECT_GT(reloads_with_garbage, 10);
}

TEST_F(LazyFlush, TicksGiveAllMemoryBack) {
  add_kept_keys();
  for (int i = 0; i < 2'000; ++i) run(0, {"SET", key_in_two_classes(0), std::string(40'000, 'v')});
  const std::uint32_t segments = lazy().segments().count();
  run(0, {"FLUSHDB"});
  EXPECT_GE(lazy().segments().count(), segments - 2);
  for (std::uint32_t i = 0; i < segments; ++i) advance_clock();
  EXPECT_EQ(lazy().unfreed_bytes(), 0U);
  EXPECT_LE(lazy().segments().count(), 3U);
  run(1, {"KEYS", "*"});
}

TEST_F(LazyFlush, ATickFreesOnlyAPartOfASegmentWithManyEntries) {
  lazy_.use_hash_tags();
  eager_.use_hash_tags();
  Words mset = {"MSET"};
  for (int i = 0; i < 3'000; ++i) mset.insert(mset.end(), {"{tag}" + std::to_string(i), "v"});
  run(1, {"SET", "{tag}", "kept"});
  // The second flush comes while the entries of the first are being freed.
  for (const int ticks : {2, 20}) {
    run(0, mset);
    run(0, {"FLUSHDB"});
    for (int i = 0; i < ticks; ++i) {
      const std::uint64_t before = lazy().unfreed_bytes();
      advance_clock();
      EXPECT_LT(before - lazy().unfreed_bytes(), 600U * entry_weight(9, 1));
    }
  }
  EXPECT_EQ(lazy().unfreed_bytes(), 0U);
  reload();
  run(0, {"DBSIZE"});
}

TEST_F(LazyFlush, WritesFreeMoreThanTheyAddWhileNoTimePasses) {
  add_kept_keys();
  std::uint32_t first_peak = 0;
  for (std::size_t round = 0; round < 8; ++round) {
    // Long values lie outside the segments of entries, so new ones could not take their place.
    for (const std::string& key : std::span{keys_in_two_classes(0)}.subspan(25 * round, 25)) {
      run(0, {"SET", key, std::string(5 * kPieceBytes, 'v')});
    }
    if (round == 0) first_peak = lazy().segments().count();
    EXPECT_LE(lazy().segments().count(), first_peak + 4);
    run(0, {"FLUSHDB"});
  }
}

TEST_F(LazyFlush, RepeatedFlushesDoNotKeepLaterClassesFromBeingFreed) {
  Words kept = {"MSET"};
  Words small = {"MSET"};
  for (int i = 0; i < 3'000; ++i) kept.insert(kept.end(), {std::to_string(i), "v"});
  for (int i = 0; i < 1'000; ++i) small.insert(small.end(), {std::to_string(i), "v"});
  run(1, kept);
  for (int round = 0; round < 100; ++round) {
    run(0, small);
    for (int i = 0; i < 10; ++i) {
      run(0, {"RPUSH", "list" + std::to_string(10 * round + i), std::string(100'000, 'e')});
    }
    run(0, {"FLUSHDB"});
  }
  EXPECT_LT(lazy().unfreed_bytes(), 40'000'000U) << "of the 100 MB that were flushed";
}

TEST_F(LazyFlush, AnAuditGoesOnAcrossFlushes) {
  for (const std::string& key : keys_in_two_classes(1)) run(1, {"SET", key, "kept"});
  Service::HashStep step{.is_finished = false};
  for (int i = 0; i < 100 && !step.is_finished; ++i) {
    for (int j = 0; j < 20; ++j) run(0, {"SET", key_in_two_classes(0), "v"});
    std::int64_t budget = 2'000;
    step = lazy().recompute_hash_step(1, budget);
    if (!step.is_finished) run(0, {"FLUSHDB"});
  }
  ASSERT_TRUE(step.is_finished);
  EXPECT_TRUE(step.hash == lazy_.hashes_of(lazy())[1]);
}

TEST_F(LazyFlush, FlushedKeysDoNotSurviveTheDivisionIntoPartitions) {
  Words mset = {"MSET"};
  for (int i = 0; i < 2'000; ++i) mset.insert(mset.end(), {"{tag}" + std::to_string(i), "v"});
  run(0, mset);
  run(1, mset);
  run(0, {"FLUSHDB"});
  ASSERT_GT(lazy().unfreed_bytes(), 0U);
  ASSERT_TRUE(lazy().hold({}));
  reload();
}

}  // namespace
}  // namespace annulus::statemachine::kv
