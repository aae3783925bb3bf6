// The maps of an entity, and its deletion.
#include <gtest/gtest.h>

#include <cstring>
#include <deque>
#include <map>
#include <random>

#include "services/entity/entity_command.h"
#include "statemachine/execution/memory_limit.h"
#include "tests/support/entity_fixture.h"

namespace annulus::statemachine::entity {
namespace {

TEST_F(EntityTest, AMapBehavesLikeStdMap) {
  using Key = std::tuple<std::int8_t, std::string, std::int64_t>;
  using Value = std::vector<std::uint16_t>;
  std::map<Key, Value> model;
  std::mt19937_64 random(1);
  service_->custom = [&](Context& c) {
    auto map = c.map<Key, Value>("typed");
    std::string text(random() % 3, '\0');
    for (char& each : text) each = static_cast<char>(random() % 3 - 1);
    const Key key{static_cast<std::int8_t>(random() % 4 * 64), text,
                  static_cast<std::int64_t>(random() % 5) - 2};
    ASSERT_EQ(map.find(key), model.contains(key) ? std::optional(model[key]) : std::nullopt);
    auto found = map.lower_bound(key);
    auto wanted = model.lower_bound(key);
    for (int i = 0; i < 3 && wanted != model.end(); ++i, ++found, ++wanted) {
      ASSERT_EQ(found->first, wanted->first);
    }
    ASSERT_EQ(found == map.end(), wanted == model.end());
    auto below = map.rbegin_below(key);
    auto before = std::make_reverse_iterator(model.lower_bound(key));
    for (int i = 0; i < 3 && before != model.rend(); ++i, ++below, ++before) {
      ASSERT_EQ(below->first, before->first);
    }
    ASSERT_EQ(below == map.rend(), before == model.rend());
    if (random() % 500 == 0) {
      map.clear();
      model.clear();
    }
    const Value value(random() % 20 == 0 ? 3'000 : random() % 100, 7);
    if (random() % 3 == 0) {
      ASSERT_EQ(map.erase(key), model.erase(key) == 1);
    } else {
      ASSERT_EQ(map.put(key, value), model.insert_or_assign(key, value).second);
    }
  };
  for (int i = 0; i < 2'000 && !HasFailure(); ++i) ASSERT_EQ(run("a: custom 0").status, kOk);
}

TEST_F(EntityTest, TheEntryThatWasReadLastIsNotTakenForAnother) {
  service_->custom = [](Context& c) {
    auto map = c.map<std::string, int>("names");
    for (const char* const key : {"a", "ab", "b"}) map.put(key, 1);
    EXPECT_EQ(map.find("ab"), 1);
    EXPECT_TRUE(map.put("aa", 2));
    EXPECT_EQ(map.find("b"), 1);
    EXPECT_FALSE(map.put("b", 3));
    EXPECT_EQ(map.find("b"), 3);
    map.clear();
    EXPECT_FALSE(map.erase("b"));
  };
  EXPECT_EQ(run("a: custom 0").status, kOk);
}

TEST(EncodedKey, IsStoredAndIsReadOnlyIfItIsWhole) {
  using Key = std::tuple<std::string, std::optional<std::int16_t>, std::string>;
  const Key key{"\0a\0"s, -2, std::string(200, 'k')};
  const std::string bytes(Encoder().key(key));
  EXPECT_EQ(bytes, "\0\1a\0\1\0\0\1\x7f\xfe"s + std::string(200, 'k') + "\0\0"s);
  const std::string longer = bytes + 'x';
  for (std::size_t size = 0; size <= longer.size(); ++size) {
    KeyDecoder decoder(std::string_view(longer).substr(0, size));
    Key decoded;
    decoder.get_key(decoded);
    EXPECT_TRUE(size != bytes.size() || decoded == key);
    EXPECT_EQ(decoder.has_read_exactly_all(), size == bytes.size());
  }
}

TEST_F(EntityTest, AnIteratorSurvivesChanges) {
  run("a: put 1 put 2 put 3 put 5");
  std::vector<std::uint32_t> seen;
  service_->custom = [&](Context& c) {
    auto map = c.map<std::uint32_t, std::string>("m");
    for (const auto& [key, value] : map) {
      map.erase(key);
      map.erase(2);
      if (key == 3) map.put(4, "");
      seen.push_back(key);
    }
  };
  EXPECT_EQ(run("a: custom 0 size 0").bytes, "0");
  EXPECT_EQ(seen, (std::vector<std::uint32_t>{1, 3, 4, 5}));
  EXPECT_EQ(engine_->memory_limit()->used_bytes(), 0U);
}

TEST_F(EntityTest, AReversedLoopSurvivesChanges) {
  run("a: put 0 put 1 put 3 put 4 put 5");
  std::vector<std::uint32_t> seen;
  service_->custom = [&](Context& c) {
    auto map = c.map<std::uint32_t, std::string>("m");
    for (const auto& [key, value] : map.reversed()) {
      if (key == 5) map.erase(4);
      if (key == 3) map.put(2, "");
      if (key == 1) map.clear();
      seen.push_back(key);
    }
  };
  EXPECT_EQ(run("a: custom 0 custom 0 size 0").bytes, "0");
  EXPECT_EQ(seen, (std::vector<std::uint32_t>{5, 3, 2, 1}));
}

TEST_F(EntityTest, AnEntryOutlivesAnIteratorWithoutAName) {
  static_assert(std::ranges::input_range<EntityMap<int, int>>);
  service_->custom = [](Context& c) {
    auto map = c.map<std::uint32_t, std::string>("m");
    const auto& [key, first] = *map.begin();
    const std::string& second = map.upper_bound(key)->second;
    const std::string_view last = (*map.rbegin()).second;
    map.clear();
    EXPECT_EQ((first + second).append(last), std::string(40 + 41 + 42, 'v'));
  };
  EXPECT_EQ(run("a: put 40 put 41 put 42 custom 0").status, kOk);
}

TEST_F(EntityTest, TimesAndOptionalsAreKeysAndValues) {
  using std::chrono::seconds;
  using Key = std::optional<EntityService::Time>;
  using Value = std::pair<seconds, Key>;
  service_->custom = [](Context& c) {
    const std::vector<std::pair<Key, Value>> sorted{{std::nullopt, {seconds(-1), c.now()}},
                                                    {c.now() - seconds(9), {}},
                                                    {c.now(), {seconds(1), std::nullopt}}};
    auto map = c.map<Key, Value>("times");
    for (const auto& [key, value] : sorted) map.put(key, value);
    EXPECT_TRUE(std::ranges::equal(map, sorted));
  };
  EXPECT_EQ(run("a: custom 0").status, kOk);
}

TEST_F(EntityTest, PaddingIsZeroedFromLevel6On) {
  const auto state_with = [this](int padding) {
    service_->custom = [padding](Context& c) {
      std::vector<long double> value{1.5L};
      std::memset(reinterpret_cast<char*>(value.data()) + 10, padding,
                  kinds::kPaddingBytes<long double>);
      c.map<int, std::vector<long double>>("many").put(0, value);
      c.map<int, long double>("one").put(0, value[0]);
      EXPECT_EQ((c.map<int, long double>("one").find(0)), 1.5L);
    };
    run("a: custom 0");
    return hashes(*engine_);
  };
  level_ = 5;
  EXPECT_EQ(state_with(1) == state_with(2), kinds::kPaddingBytes<long double> == 0);
  level_ = 6;
  EXPECT_TRUE(state_with(1) == state_with(2));
}

TEST(MapShape, IsStoredAndSoNeverChanges) {
  struct Opaque {
    void save(StateWriter& /*out*/) const {}
  };
  struct Nested : std::vector<Nested> {};
  EXPECT_EQ((map_shape<std::pair<int, CommandStatus>, std::string>()), "i32,u8:[u8]");
  EXPECT_EQ((map_shape<bool, std::map<char, std::array<float, 3>>>()), "bool:[u8,3[f32]]");
  EXPECT_EQ((map_shape<EntityService::Time, std::optional<Opaque>>()),
            "time i64*1s/1000:(struct)?");
  EXPECT_LT((map_shape<int, Nested>().size()), 600U);
}

TEST_F(EntityTest, AMapKeepsItsShapeUntilItIsEmpty) {
  run("a: put 1");
  service_->custom = [](Context& c) { c.map<int, std::string>("m").contains(1); };
  expect_error("a?: custom 0", kFailed, "it holds <u32:[u8]>, and is used as <i32:[u8]>");
  service_->custom = [](Context& c) { c.map<int, std::string>("m").erase(1); };
  expect_error("a: custom 0", kFailed, "has a key");
  service_->custom = [](Context& c) { c.map<std::uint32_t, std::deque<char>>("m").put(1, {}); };
  EXPECT_EQ(run("a: custom 0").status, kOk);
  service_->custom = [](Context& c) { c.map<std::uint32_t, double>("m").put(2, 0); };
  expect_error("a: custom 0", kFailed, "has a value");
  expect_error("a: clear 0 custom 0 put 1", kFailed, "has a value");
  EXPECT_EQ(run("a: erase 1 custom 0").status, kOk);
}

TEST_F(EntityTest, ADeletionLeavesNothingOfAnyLevel) {
  run("a: delete 0");
  level_ = 5;
  run("a {a}x: map 1 map 5000 put 1");
  run("{a}x: put 1 map 1");
  expect_error("a: delete 0", kFailed, "needs feature level 6");
  level_ = 6;
  for (int i = 0; i < 300; ++i) ASSERT_EQ(run("a: map " + std::to_string(i)).status, kOk);
  expect_error("a: delete 0 throw 0", kFailed, "thrown");
  EXPECT_EQ(run("a: put 2 size 0 timer 5 keep 1 delete 0 size 0").bytes, "20");
  EXPECT_EQ(run("{a}x: size 0 delete 0").bytes, "1");
  EXPECT_EQ(engine_->memory_limit()->used_bytes(), 0U);
}

TEST_F(EntityTest, ADeletionFindsTheOldMapsThatARollbackHasRestored) {
  level_ = 5;
  run("a: map 1");
  level_ = 6;
  service_->custom = [](Context& c) { c.map<int, std::string>("1").clear(); };
  const auto cleared = speculate("a: custom 0");
  engine_->apply_inverse(0, speculate("{a}x: delete 0"));
  engine_->apply_inverse(0, cleared);
  expect_error("a {a}x: custom 0 map 1 delete 0 throw 0", kFailed, "thrown");
  run("a: delete 0");
  EXPECT_EQ(engine_->memory_limit()->used_bytes(), 0U);
}

TEST_F(EntityTest, ADeletionFindsAnOldMapThatAFailedCommandHadReplaced) {
  level_ = 5;
  run("a: map 1");
  level_ = 6;
  service_->custom = [](Context& c) {
    auto map = c.map<int, std::string>("1");
    map.clear();
    map.put(0, "");
    c.other("{a}x").erase_entity();
  };
  expect_error("a {a}x: custom 0 throw 0", kFailed, "thrown");
  run("a: delete 0");
  EXPECT_EQ(engine_->memory_limit()->used_bytes(), 0U);
}

TEST_F(EntityTest, AfterADeletionNoIdRepeatsAndOldCursorsAreRefused) {
  run("a: id 0 emit 1 put 100");
  events();
  make_full();
  hints_.clear();
  EXPECT_EQ(run("a: delete 0").status, kOk);
  EXPECT_EQ(hints_, std::vector{event_topic(1, "a")});
  expect_error(read_events_request("a", cursor_, 1), kNotFound, "subscribe again");
  EXPECT_EQ(run("a: id 0 emit 2").bytes, "2");
  expect_error(read_events_request("a", cursor_, 1), kNotFound, "subscribe again");
  EXPECT_EQ(events(kOldestEvent), Texts{"ee"});
}

TEST_F(EntityTest, ATimerCanDeleteItsEntityWithItsOtherTimers) {
  run("a: put 1 timer 13 timer 14");
  tick(2'000);
  EXPECT_EQ(run("a: size 0").bytes, "0");
  EXPECT_EQ(counter("timers"), 1U);
  EXPECT_EQ(tick(3'000).earliest_ms, 0U);
}

TEST_F(EntityTest, AMisusedMapIsExplained) {
  level_ = 5;  // The map gets no shape, so only the sizes of its entries show a mistake.
  run("a: put 1");
  level_ = 6;
  service_->custom = [](Context& c) { c.map<std::uint32_t, int>("m").find(1); };
  expect_error("a: custom 0", kFailed, "map 'm' has a value that was stored with another type");
  service_->custom = [](Context& c) { c.map<std::uint64_t, std::string>("m").begin(); };
  expect_error("a: custom 0", kFailed, "has a key");
  service_->custom = [](Context& c) { *c.map<int, int>("none").begin(); };
  expect_error("a: custom 0", kFailed, "at its end");
}

}  // namespace
}  // namespace annulus::statemachine::entity
