#include "services/kv/table/earliest_sweep.h"

#include <gtest/gtest.h>

#include <map>
#include <random>
#include <string>
#include <tuple>
#include <vector>

#include "services/kv/kv_bodies.h"
#include "services/kv/kv_effects.h"
#include "services/kv/table/kv_rebuild.h"
#include "services/kv/undo/undo_log.h"
#include "services/redis/redis_harness.h"
#include "statemachine/storage_check.h"

namespace annulus::statemachine::kv {
namespace {

struct SweptTable {
  SweptTable() {
    table.place_by_tag();
    owner.rules = {};
  }

  KvTable::Probe locate(const std::string& key) const {
    return table.locate(table.place_hash(as_bytes(key)));
  }
  void put(const std::string& key, Expiry expiry, std::size_t bytes = 1) {
    ASSERT_TRUE(
        table.store(owner, locate(key), as_bytes(key), std::vector<std::byte>(bytes), expiry));
  }
  /// `removed` then has the keys that this tick has removed.
  bool tick(std::uint64_t now, std::uint32_t workers = 1) {
    removed.clear();
    table.advance(now);
    const auto note = [this](std::uint32_t, Bytes key) { removed.emplace_back(as_text(key)); };
    bool has_more = false;
    for (std::uint32_t i = 0; i < workers; ++i) {
      const KeyClasses classes{kKeyClasses * i / workers, kKeyClasses * (i + 1) / workers - 1};
      has_more |= sweep_earliest(table, owner, classes, {.on_expired = note});
    }
    return has_more;
  }

  KvTable table{1, 256U << 20U};
  KvTable::Owner owner;
  std::vector<std::string> removed;
};

/// Two tables get the same writes. The second has longer values, and so other segments. It also has
/// more workers, takes writes back, and is rebuilt from its segments.
class EarliestSweepRandom : public testing::TestWithParam<int> {
 protected:
  std::uint64_t below(std::uint64_t bound) { return random_() % bound; }
  std::string draw_key() {
    const std::string name = "{" + std::to_string(below(3)) + "}" + std::to_string(below(1'500));
    return std::string(StoredKey(static_cast<std::uint8_t>(below(2)), name).text());
  }
  /// Many keys share a time, which may be in the past.
  Expiry draw_expiry() { return below(5) == 0 ? kNoExpiry : (now_ + below(150)) / 20 * 20 + 1; }

  void write() {
    const std::string key = draw_key();
    if (below(10) == 0) {
      for (SweptTable* each : {&plain_, &other_}) {
        each->table.remove(each->owner, each->locate(key), as_bytes(key));
      }
      model_.erase(key);
      return;
    }
    const Expiry expiry = model_[key] = draw_expiry();
    plain_.put(key, expiry);
    other_.put(key, expiry, 1'000 + below(2) * below(1'000));
  }
  void write_and_take_back() {
    UndoLog log(other_.table, other_.owner);
    std::vector<std::byte> records;
    log.start(records);
    for (int i = 0; i < 20; ++i) other_.put(draw_key(), draw_expiry(), below(2'000));
    if (below(10) == 0) other_.table.clear(other_.owner, {}, mask_of_space(0));
    log.stop();
    log.roll_back(records);
  }
  void flush(std::uint8_t space) {
    for (SweptTable* each : {&plain_, &other_}) {
      each->table.clear(each->owner, {}, kAllSpaces & ~mask_of_space(space));
    }
    std::erase_if(model_, [space](const auto& each) { return space_of(each.first) == space; });
  }
  /// The expired keys of each class, in the order in which they are to be removed.
  std::map<std::uint32_t, std::vector<std::string>> expired() const {
    std::set<std::tuple<Expiry, std::uint32_t, std::uint8_t, std::uint16_t, std::string>> sorted;
    for (const auto& [key, expiry] : model_) {
      if (expiry == kNoExpiry || expiry > now_) continue;
      const std::uint64_t hash = plain_.locate(key).hash;
      sorted.emplace(expiry, position_of(hash), space_of(key), tag_of(hash), key);
    }
    std::map<std::uint32_t, std::vector<std::string>> by_class;
    for (const auto& each : sorted) {
      by_class[class_of(plain_.locate(std::get<4>(each)).hash)].push_back(std::get<4>(each));
    }
    return by_class;
  }
  void tick() {
    now_ += below(4);
    const bool has_more = plain_.tick(now_);
    ASSERT_EQ(other_.tick(now_, 7), has_more);
    ASSERT_EQ(other_.removed, plain_.removed);
    auto next = plain_.removed.begin();
    bool is_any_left = false;
    for (const auto& [key_class, keys] : expired()) {
      const auto [left, end] = std::mismatch(keys.begin(), keys.end(), next, plain_.removed.end());
      ASSERT_GE(left - keys.begin(), std::min<std::ptrdiff_t>(std::ssize(keys), 4));
      is_any_left |= left != keys.end();
      for (; next != end; ++next) model_.erase(*next);
    }
    ASSERT_TRUE(next == plain_.removed.end()) << *next << " was not due";
    ASSERT_EQ(has_more, is_any_left);
    ASSERT_EQ(plain_.table.directory().count(), model_.size());
    ticks_with_backlog_ += has_more ? 1 : 0;
  }

  std::mt19937_64 random_{static_cast<std::uint64_t>(GetParam())};
  std::map<std::string, Expiry> model_;
  SweptTable plain_;
  SweptTable other_;
  std::uint64_t now_ = 100;
  int ticks_with_backlog_ = 0;
};

TEST_P(EarliestSweepRandom, RemovesTheEarliestKeysWhateverTheHistoryOfATable) {
  for (int round = 0; round < 300 && !HasFailure(); ++round) {
    for (std::uint64_t writes = below(round % 100 < 60 ? 150 : 5); writes > 0; --writes) write();
    if (below(3) == 0) write_and_take_back();
    if (below(40) == 0) flush(static_cast<std::uint8_t>(below(2)));
    if (below(30) == 0) {
      ASSERT_TRUE(rebuild_table(other_.table, other_.owner.weight).ok());
    }
    tick();
  }
  EXPECT_GT(ticks_with_backlog_, 30);
}
INSTANTIATE_TEST_SUITE_P(Seeds, EarliestSweepRandom, testing::Range(1, 4));

TEST(EarliestSweepTest, ItKeepsPaceWithTheWritesToOneClassInShortSteps) {
  constexpr std::uint64_t kWritesPerTick = 500;
  SweptTable store;
  for (std::uint64_t now = 1; now <= 150; ++now) {
    for (std::uint64_t i = 0; i < kWritesPerTick; ++i) {
      store.put("{tag}" + std::to_string(now * kWritesPerTick + i), now + 5);
    }
    store.tick(now);
    ASSERT_LT(store.owner.keys, 7 * std::int64_t{kWritesPerTick});
    ASSERT_LT(store.removed.size(), kWritesPerTick + 10);
  }
}

TEST(EarliestSweepTest, KeysThatExpireAtOneInstantGoInShortSteps) {
  constexpr std::uint64_t kKeys = 100'000;
  SweptTable store;
  for (std::uint64_t i = 0; i < kKeys; ++i) {
    store.put(std::to_string(i), 1'000);
    if (i % 500 == 0) store.tick(1);
  }
  for (int i = 0; i < 20; ++i) store.tick(2);
  for (std::uint64_t ticks = 0; store.tick(1'000); ++ticks) {
    ASSERT_LT(store.removed.size(), 1'500U);
    ASSERT_LT(ticks, kKeys / 800);
  }
  EXPECT_EQ(store.owner.keys, 0);
}

TEST(EarliestSweepTest, EveryTickFindsASingleKeyAmongLastingOnes) {
  SweptTable store;
  for (std::uint64_t i = 0; i < 20'000; ++i) {
    store.put("{tag}" + std::to_string(i), i % 100 == 0 ? 1 + i / 100 : kNoExpiry);
  }
  for (std::uint64_t now = 1; now <= 200; ++now) {
    EXPECT_FALSE(store.tick(now));
    ASSERT_EQ(store.removed, std::vector{"{tag}" + std::to_string(100 * (now - 1))});
  }
}

/// They fill several segments that have the same position.
TEST(EarliestSweepTest, KeysWithTheSameHashGoInTheOrderOfTheirNames) {
  SweptTable store;
  const std::vector<std::byte> value(2'000);
  for (int i = 0; i < 400; ++i) {
    const std::string key = std::to_string(1'000 + i * 7 % 400);
    ASSERT_TRUE(store.table.store(store.owner, store.table.locate(0), as_bytes(key), value, 5));
  }
  for (int next = 1'000; store.owner.keys != 0;) {
    store.tick(5);
    ASSERT_FALSE(store.removed.empty());
    for (const std::string& key : store.removed) ASSERT_EQ(key, std::to_string(next++));
  }
}

TEST(EarliestSweepTest, AFlushedKeyIsNotTakenForALiveOneWithTheSameHashAndTime) {
  SweptTable store;
  const auto put = [&](std::uint64_t key_class, std::uint8_t space, std::string_view name) {
    const StoredKey key(space, name);
    ASSERT_TRUE(store.table.store(store.owner, store.table.locate(key_class << 56U), key.bytes(),
                                  as_bytes(name), space == 0 ? 5 : kNoExpiry));
  };
  // The tick spends its step of freeing on the first class.
  for (const std::uint64_t key_class : {0, 1}) {
    put(key_class, 0, "flushed");
    put(key_class, 1, "kept");
  }
  store.table.clear(store.owner, {}, mask_of_space(1));
  put(1, 0, "live");
  store.tick(5);
  ASSERT_TRUE(store.table.directory().has_flushed(1));
  EXPECT_EQ(store.removed, std::vector<std::string>{"live"});
}

/// Holds the one effect that a tick has on a class.
struct EffectOfTick final : EffectSink {
  std::span<std::byte> add(std::uint32_t /*key_class*/, std::uint32_t count) override {
    bytes.resize(count);
    return bytes;
  }

  std::vector<std::byte> bytes;
};

TEST(EarliestSweepTest, AStoredTickIsReplayedWithTheSweepOfItsOwnLevel) {
  const std::uint16_t first_level = first_level_with(&Rules::sweeps_earliest_first);
  for (const std::uint16_t level : {static_cast<std::uint16_t>(first_level - 1), first_level}) {
    SweptTable original;
    SweptTable replayed;
    for (int i = 0; i < 400; ++i) {
      for (SweptTable* each : {&original, &replayed}) each->put("{tag}" + std::to_string(i), 5);
    }
    const std::uint32_t swept = class_of(original.locate("{tag}").hash);
    original.table.advance(5);
    const auto sweep = level == first_level ? sweep_earliest : sweep_backlog;
    sweep(original.table, original.owner, {}, {});
    EffectOfTick effect;
    write_effects(original.table, {.op = KvOp::kTime, .first = 5}, CommandStatus::kOk, Rules{level},
                  {swept, swept}, effect);
    ASSERT_TRUE(replay_effect(replayed.table, replayed.owner, swept, effect.bytes));
    EXPECT_LT(replayed.owner.keys, 400) << level;
    EXPECT_TRUE(replayed.table.directory().state(swept).hash ==
                original.table.directory().state(swept).hash)
        << level;
  }
}

/// Keys and fields of two classes expire faster than the ticks between them remove them.
std::vector<std::string> commands_with_backlogs() {
  redis::RedisHarness redis;
  std::vector<std::string> keys;
  for (int i = 0; keys.size() < 400; ++i) {
    const std::string key = std::to_string(i);
    if (class_of(KvTable::hash_of(as_bytes(key))) < 2) keys.push_back(key);
  }
  std::mt19937_64 random(1);
  std::vector<std::string> bodies;
  for (std::int64_t now = 1'000'000; now < 1'000'100; ++now) {
    bodies.push_back(body_of({.op = KvOp::kTime, .first = now}));
    redis.head().time = static_cast<std::uint64_t>(now);
    const std::string end = std::to_string(now / 25 * 25 + 25);
    for (std::uint64_t writes = random() % 30; writes > 0; --writes) {
      const std::string& key = keys[random() % keys.size()];
      bodies.push_back(redis.body_of(
          key.ends_with("7")
              ? std::vector<std::string>{"HSETEX", key, "PXAT", end, "FIELDS", "1", end, "v"}
              : std::vector<std::string>{"SET", key, "v", "PXAT", end}));
      if (key.ends_with("7")) bodies.push_back(redis.body_of({"HSET", key, "kept", "v"}));
    }
  }
  return bodies;
}

TEST(EarliestSweepTest, ClassesAndCopiesThatAreLoadedDuringABacklogGoOnAlike) {
  const auto make = [] { return std::make_unique<KvService>(KvOptions{.limit_bytes = 1U << 24U}); };
  const std::vector<std::string> bodies = commands_with_backlogs();
  EXPECT_EQ(storage_fault(make, bodies, {.seed = 1}), "");
  EXPECT_EQ(copy_fault(make, bodies), "");
}

TEST(EarliestSweepTest, ItFindsWhatWasWrittenBeforeTheLevelWasRaised) {
  redis::RedisHarness redis;
  redis.set_feature_level(first_level_with(&Rules::sweeps_earliest_first) - 1);
  for (const std::string& body : commands_with_backlogs()) redis.run_body(body);
  std::vector<std::byte> extra;
  redis.service().summarize(0, &extra);
  EXPECT_EQ(extra.size(), sizeof(KvStoredClock)) << "release 0.7 must be able to load the class";
  const KvDirectory& directory = std::as_const(redis.service()).table().directory();
  ASSERT_GT(directory.count_expiring({}), 100U);
  redis.set_feature_level(consensus::kNewestLevel);
  for (int i = 0; i < 30; ++i) redis.set_time(2'000'000);
  EXPECT_EQ(directory.count_expiring({}), 0U);
  EXPECT_EQ(directory.timed_hashes(0) + directory.timed_hashes(1), 0U);
}

}  // namespace
}  // namespace annulus::statemachine::kv
