// How tag rules match, and what their keys keep when they move.
#include "services/kv/tag_rules.h"

#include <set>

#include "services/kv/kv_bodies.h"
#include "services/redis/redis_harness.h"

namespace annulus::statemachine::kv {
namespace {

/// Returns how many of 900 keys a SCAN finds, if `change` happens when it has seen most of them.
template <typename Change>
std::size_t scan_across(redis::RedisHarness& store, const Change& change) {
  for (int i = 0; i < 900; ++i) store.run({"SET", "job:{" + std::to_string(i) + "}:", "v"});
  std::set<std::string> seen;
  bool has_changed = false;
  std::string cursor = "0";
  do {
    std::string reply = store("SCAN " + cursor + " COUNT 50");
    std::ranges::replace_if(
        reply, [](char c) { return c == '[' || c == ']'; }, ' ');
    std::istringstream words(reply);
    words >> cursor;
    EXPECT_LT(std::stoull(cursor), std::uint64_t{1} << 53U);
    for (std::string key; words >> key;) seen.insert(key);
    if (seen.size() > 600 && !std::exchange(has_changed, true)) change();
  } while (cursor != "0");
  return seen.size();
}

TEST(ScanCursors, AScanStartsAgainWhenARuleIsAddedOrRemoved) {
  redis::RedisHarness store;
  store.use_hash_tags();
  const std::vector<std::byte> rules = TagRules::make({{"jobs", {"*"}}})->encode();
  EXPECT_EQ(scan_across(store, [&] { EXPECT_TRUE(store.use_tag_rules({4'095, rules})); }), 900U);
  EXPECT_EQ(scan_across(store, [&] { EXPECT_TRUE(store.use_tag_rules({4'096, {}})); }), 900U);
}

TEST(ScanCursors, AScanStartsAgainWhenASplitPlacesTheKeysByTag) {
  redis::RedisHarness store;
  EXPECT_EQ(scan_across(store, [&] { store.hold({}); }), 900U);
}

TEST(ScanCursors, TheyHaveNoVersionWhileReplicasOfAnEarlierReleaseMayRun) {
  redis::RedisHarness store;
  store.use_hash_tags();
  store.set_feature_level(first_level_with(&consensus::Rules::versions_cursors) - 1);
  const std::vector<std::byte> rules = TagRules::make({{"jobs", {"*"}}})->encode();
  EXPECT_LT(scan_across(store, [&] { EXPECT_TRUE(store.use_tag_rules({1, rules})); }), 900U);
  EXPECT_LT(std::stoull(store("SCAN 0").substr(1)), ScanCursor::kRestart);
}

TEST(TagRules, AKeyBelongsToTheFirstRuleThatMatchesItsTag) {
  const TagRules rules =
      TagRules::make(
          {{"a", {"bull:*", "exact", "ab*ba"}}, {"b", {}, 1U << 3U}, {"c", {"*.x*y", "?"}}})
          .value();
  for (const char* key : {"bull:", "bull:q.xy", "exact", "abba", "k{exact}", "bull:{}"}) {
    EXPECT_EQ(rules.find(0, key), 0U) << key;
    EXPECT_EQ(rules.find(3, key), 0U) << key;
    EXPECT_EQ(rules.find(kInternalSpace, key), std::nullopt) << key;
  }
  for (const char* key : {"", "b", "bull", "exactly", "aba", "bull:{q}", "y.x"}) {
    EXPECT_EQ(rules.find(0, key), std::nullopt) << key;
    EXPECT_EQ(rules.find(3, key), 1U) << key;
  }
  for (const char* key : {".xy", "b.x.y", "?"}) {
    EXPECT_EQ(rules.find(0, key), 2U) << key;
    EXPECT_EQ(rules.find(3, key), 1U) << key;
  }
}

TEST(TagRules, ThePiecesOfAPatternDoNotOverlap) {
  const TagRules rules = TagRules::make({{"a", {"*:*:*:lock"}}}).value();
  EXPECT_EQ(rules.find(0, "a:b:c:lock"), 0U);
  EXPECT_EQ(rules.find(0, "a:b:lock"), std::nullopt);
}

TEST(TagRules, OnlyWholeAndBoundedListsAreValid) {
  const TagRule rule{"a", {std::string("\0*", 2), std::string(255, 'x')}, 0x8001};
  const std::vector<std::byte> encoded = TagRules::make({rule})->encode();
  EXPECT_TRUE(TagRules::decode(encoded)->rules() == std::vector{rule});
  for (std::size_t size = 1; size < encoded.size(); ++size) {
    EXPECT_FALSE(TagRules::decode(std::span{encoded}.first(size)).ok()) << size;
  }
  EXPECT_FALSE(TagRules::make({rule, rule}).ok());
  for (const TagRule& invalid :
       {TagRule{"a"}, TagRule{"a b", {"x"}}, TagRule{"a", {""}},
        TagRule{"a", {std::string(256, 'x')}}, TagRule{"a", std::vector(16, rule.patterns[1])}}) {
    EXPECT_FALSE(TagRules::make({invalid}).ok());
  }
}

class TagPlacerTest : public testing::Test {
 protected:
  TagPlacerTest() {
    redis_.use_hash_tags();
    redis_.set_feature_level(5);
    redis_.set_time(1'000'000);
  }
  void use(const std::vector<TagRule>& rules) {
    ASSERT_TRUE(redis_.use_tag_rules({++version_, TagRules::make(rules)->encode()}));
    EXPECT_TRUE(hashes_agree(redis_.service()));
    // This checks that every entry lies where a restart would look for it.
    const SegmentStore& segments = redis_.service().segments();
    for (std::uint32_t i = 0; i < segments.id_end(); ++i) {
      EXPECT_TRUE(!segments.live(SegmentId{i}) ||
                  redis_.service().on_segment_installed(SegmentId{i}).ok());
    }
  }
  /// Returns the key's version.
  std::string watch(const std::string& key) {
    return redis_.run_body(items_body(KvOp::kWatchKeys, {key})).bytes;
  }

  const std::vector<TagRule> rules_{{"q", {"q:*"}}};
  redis::RedisHarness redis_;
  std::uint16_t version_ = 0;
};

TEST_F(TagPlacerTest, KeysKeepTheirValuesAndTimes) {
  redis_.run({"SET", "q:long", std::string(100'000, 'v'), "PX", "9000"});
  redis_("HSET q:packed a 1 b 2");
  for (int i = 0; i < 200; ++i) {
    for (const char* key : {"q:tree", "q:expired"}) {
      redis_.run({"HSET", key, std::to_string(i), std::string(300, 'v')});
    }
  }
  EXPECT_EQ(redis_("HPEXPIRE q:packed 5000 FIELDS 1 a"), "[:1]");
  EXPECT_EQ(redis_("HPEXPIRE q:tree 5000 FIELDS 1 7"), "[:1]");
  redis_("PEXPIRE q:expired 10");
  redis_.run_body(body_of({.op = KvOp::kTime, .flags = kNoSweep, .first = 1'000'020}));
  const auto before = redis::RedisHarness::hashes_of(redis_.service());
  use(rules_);
  EXPECT_FALSE(redis::RedisHarness::hashes_of(redis_.service()) == before);
  use({});
  EXPECT_TRUE(redis::RedisHarness::hashes_of(redis_.service()) == before);
  use(rules_);
  EXPECT_EQ(redis_("GET q:long"), std::string(100'000, 'v'));
  EXPECT_EQ(redis_("PEXPIRETIME q:long"), ":1009000");
  EXPECT_EQ(redis_("HLEN q:tree"), ":200");
  EXPECT_EQ(redis_("EXISTS q:expired"), ":0");
  redis_.set_time(1'006'000);
  EXPECT_EQ(redis_("HKEYS q:packed"), "[b]");
  EXPECT_EQ(redis_("HLEN q:tree"), ":199");
}

TEST_F(TagPlacerTest, FlushedKeysStayAway) {
  for (const int database : {0, 1}) {
    redis_.head().database = static_cast<std::uint8_t>(database);
    for (int i = 0; i < 300; ++i) redis_.run({"SET", "q:" + std::to_string(i), "v"});
  }
  redis_("FLUSHDB");
  use(rules_);
  EXPECT_EQ(redis_("DBSIZE"), ":0");
  const auto sizes =
      redis_.service().tagged()->measure_tag_rules(TagRules::make(rules_)->encode(), 0);
  EXPECT_EQ(sizes.at(0).keys, 300U);
  EXPECT_EQ(sizes.at(0).bytes, redis_.service().used_bytes());
}

TEST_F(TagPlacerTest, AWatchFollowsItsKey) {
  redis_("MSET q:a 1 q:b 1 other 1");
  const std::string a = watch("q:a");
  const std::string b = watch("q:b");
  const std::string other = watch("other");
  redis_("SET q:b 1");
  use(rules_);
  EXPECT_EQ(watch("q:a"), a);
  EXPECT_NE(watch("q:b"), b);
  EXPECT_EQ(watch("other"), other);
  redis_("SET q:a 1");
  EXPECT_NE(watch("q:a"), a);
}

TEST_F(TagPlacerTest, AnAbsentKeyNeverGetsItsVersionBack) {
  const std::string before = watch("q:a");
  use(rules_);
  redis_("SET q:a 1");
  redis_("DEL q:a");
  EXPECT_NE(watch("q:a"), before);
  use({});
  EXPECT_NE(watch("q:a"), before);
}

}  // namespace
}  // namespace annulus::statemachine::kv
