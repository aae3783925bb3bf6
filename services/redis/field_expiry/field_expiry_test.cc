// The harness checks the growth of every command, and that its replay gives the same state.
#include <map>
#include <random>
#include <set>

#include "services/kv/kv_bodies.h"
#include "services/redis/elements.h"
#include "services/redis/redis_harness.h"
#include "statemachine/batch/batch_index.h"
#include "statemachine/owned_harness.h"

namespace annulus::statemachine::kv::redis {
namespace {

class FieldExpiryTest : public testing::Test {
 protected:
  using Words = std::vector<std::string>;

  FieldExpiryTest() { tick(0, 0); }

  /// Returns true if a search has left something that has expired.
  bool tick(std::uint64_t later_ms, std::uint8_t flags) {
    redis_.head().time = now() + later_ms;
    const Answer answer = redis_.run_body(
        body_of({.op = KvOp::kTime, .flags = flags, .first = static_cast<std::int64_t>(now())}));
    return (decode_integer(as_bytes(answer.bytes)) & kMoreExpired) != 0;
  }
  std::uint64_t now() { return redis_.head().time; }
  std::uint64_t used() { return redis_.service().used_bytes(); }
  void fill(const std::string& key, const std::string& prefix, int count, int ttl_ms) {
    Words words{"hsetex", key, "px", std::to_string(ttl_ms), "fields", std::to_string(count)};
    for (int i = 0; i < count; ++i) words.insert(words.end(), {prefix + std::to_string(i), "v"});
    EXPECT_EQ(redis_.run(words), ":1");
  }
  std::multiset<std::string> elements_of(const std::string& command) {
    const std::string reply = redis_(command);
    std::istringstream stream(reply.substr(1, reply.size() - 2));
    std::multiset<std::string> elements;
    for (std::string word; stream >> word;) elements.insert(word);
    return elements;
  }

  RedisHarness redis_;
};

TEST_F(FieldExpiryTest, AnExpiredFieldIsAbsentBeforeItIsSwept) {
  redis_("hset h a 1 b 2 c 3");
  redis_("rpush names h");
  EXPECT_EQ(redis_("hpexpire h 10 fields 2 a none"), "[:1 :-2]");
  EXPECT_EQ(redis_("httl h fields 2 a b"), "[:1 :-1]");
  tick(9, kNoSweep);
  EXPECT_EQ(redis_("sort names by nosort get *->a"), "[1]");
  tick(1, kNoSweep);
  EXPECT_EQ(redis_("sort names by nosort get *->a"), "[nil]");
  EXPECT_EQ(redis_("hgetall h"), "[b 2 c 3]");
  EXPECT_EQ(redis_("hscan h 0"), "[0 [b 2 c 3]]");
  EXPECT_EQ(redis_("hrandfield h 5"), "[b c]");
  for (const char* name : {"hexists", "hstrlen", "hdel"})
    EXPECT_EQ(redis_.run({name, "h", "a"}), ":0");
  EXPECT_EQ(redis_("hpersist h fields 1 a"), "[:-2]");
  EXPECT_EQ(redis_("hincrby h a 5"), ":5");
  EXPECT_EQ(redis_("hgetall h"), "[b 2 c 3 a 5]");
  EXPECT_EQ(redis_("httl h fields 1 a"), "[:-1]");
}

TEST_F(FieldExpiryTest, AHashDisappearsWithItsLastField) {
  for (const int size : {1, 200}) {
    fill("h", "f", size, 10);
    fill("kept", "f", size, 10);
    redis_("hset kept last v");
    redis_("expire h 100");
    tick(10, kNoSweep);
    EXPECT_EQ(redis_("keys *"), "[kept]");
    EXPECT_EQ(redis_("hdel kept last"), ":1");
    EXPECT_EQ(redis_("exists h kept"), ":0");
    EXPECT_EQ(redis_("rpush h x"), ":1");
    EXPECT_EQ(redis_("ttl h"), ":-1");
    redis_("del h");
    tick(0, 0);
    EXPECT_EQ(used(), 0U);
  }
}

TEST_F(FieldExpiryTest, AHashWithoutExpiringFieldsGetsItsOldFormBack) {
  for (const std::size_t bytes : {1U, 2'030U, 5'000U}) {
    redis_.run({"hset", "h", "f", std::string(bytes, 'v')});
    const auto before = RedisHarness::hashes_of(redis_.service());
    EXPECT_EQ(redis_("hexpire h 10 fields 1 f"), "[:1]");
    EXPECT_EQ(redis_("hpersist h fields 1 f"), "[:1]");
    EXPECT_TRUE(RedisHarness::hashes_of(redis_.service()) == before);
  }
}

TEST_F(FieldExpiryTest, TicksFreeALargeHashInSteps) {
  redis_("hset h kept v");
  const std::uint64_t small = used();
  fill("h", "f", 3'000, 10);
  const std::uint64_t large = used();
  EXPECT_TRUE(tick(10, kSearch));
  EXPECT_GT(used(), large / 10 * 9);
  for (int ticks = 0; tick(0, kSearch); ++ticks) ASSERT_LT(ticks, 100);
  EXPECT_EQ(used(), small);
}

TEST_F(FieldExpiryTest, WritesRemoveMoreThanTheyAdd) {
  redis_("hset h kept v");
  fill("h", "a", 200, 10);
  const std::uint64_t before = used();
  tick(10, kNoSweep);
  fill("h", "b", 100, 10);
  EXPECT_LT(used(), before / 3 * 2);
}

TEST_F(FieldExpiryTest, FieldsWithTheSameHashKeepTheirOwnTimes) {
  const std::string one = "f2969";
  const std::string other = "f87452";
  ASSERT_EQ(element_hash(one), element_hash(other));
  for (const auto& [early, late] : {std::pair(one, other), std::pair(other, one)}) {
    redis_("hsetex h px 10 fields 2 " + early + " v " + late + " v");
    redis_("hpexpire h 20 fields 1 " + late);
    tick(10, kSearch);
    EXPECT_EQ(redis_("hpttl h fields 2 " + early + " " + late), "[:-2 :10]");
  }
}

TEST_F(FieldExpiryTest, RandomFieldsAreLiveAndDistinct) {
  fill("h", "gone", 200, 10);
  fill("h", "live", 200, 99);
  tick(10, kNoSweep);
  for (const int count : {-300, -10, 10, 150}) {
    const std::multiset<std::string> drawn = elements_of("hrandfield h " + std::to_string(count));
    EXPECT_EQ(std::ssize(drawn), std::abs(count));
    for (const std::string& field : drawn) {
      EXPECT_TRUE(field.starts_with("live") && (count < 0 || drawn.count(field) == 1)) << field;
    }
  }
}

TEST_F(FieldExpiryTest, AReadLearnsWhenItsAnswerWouldChange) {
  redis_("hsetex h px 10 fields 1 a v");
  redis_("hsetex h px 20 fields 1 b v");
  for (const auto& [command, ttl_ms] : std::map<std::string, std::uint64_t>{{"hget h a", 10},
                                                                            {"hget h b", 20},
                                                                            {"hlen h", 10},
                                                                            {"hscan h 0", 10},
                                                                            {"exists h", 20}}) {
    KvClocks::earliest_live_expiry = UINT64_MAX;
    redis_(command);
    EXPECT_EQ(KvClocks::earliest_live_expiry, now() + ttl_ms) << command;
  }
}

TEST_F(FieldExpiryTest, AWatchSeesAFieldExpireBeforeItIsSwept) {
  const auto version = [this] {
    return redis_.run_body(items_body(KvOp::kWatchKeys, {"h"})).bytes;
  };
  redis_("hset h a 1 b 2");
  redis_("hpexpire h 10 fields 1 a");
  const std::string before = version();
  tick(9, kNoSweep);
  EXPECT_EQ(version(), before);
  tick(1, kNoSweep);
  EXPECT_NE(version(), before);
}

TEST_F(FieldExpiryTest, TimesGoWithTheKey) {
  for (const int size : {1, 100, 2'000}) {
    fill("h", "f", size, 10);
    redis_("hset h kept v");
    redis_("copy h copied");
    EXPECT_EQ(redis_.run({"restore.timed", "restored", "0", redis_("dump h")}), "OK");
    redis_("rename h renamed");
    for (const std::string key : {"copied", "restored", "renamed"}) {
      EXPECT_EQ(redis_("hpttl " + key + " fields 2 f0 kept"), "[:10 :-1]") << key;
    }
    redis_("move renamed 1");
    redis_("flushdb");
    for (bool has_more = tick(10, kSearch); has_more;) has_more = tick(0, kSearch);
    EXPECT_LT(used(), 100U);
    EXPECT_EQ(decode_as<KvStatus>(as_bytes(redis_.run_body(body_of({.op = KvOp::kStatus})).bytes))
                  .expiring,
              0U);
    redis_("flushall");
  }
}

TEST_F(FieldExpiryTest, RestoreKeepsItsRouteAndItsErrorBelowLevel4) {
  fill("h", "f", 1, 10);
  const std::string payload = redis_("dump h");
  const std::vector<std::string_view> words{"restore", "k", "0", payload};
  EXPECT_EQ(growth_of(*find_command(words), words), 0U);
  EXPECT_EQ(redis_.run({"eval", "return redis.call('restore', 'k', 0, ARGV[1])", "0", payload}),
            "OK");
  redis_.set_feature_level(3);
  EXPECT_TRUE(redis_.run({"restore", "old", "0", payload}).ends_with("Annulus does not have"));
  EXPECT_EQ(redis_("hexpire h 1 fields 1 f0"), "(malformed)");
}

TEST_F(FieldExpiryTest, WritesCanBeUndone) {
  for (const int size : {2, 200}) {
    fill("h", "f", size, 10);
    fill("gone", "f", size, 10);
    redis_("hset h kept v");
    tick(10, kNoSweep);
    Words bodies;
    for (const Words& words :
         std::vector<Words>{{"hexpire", "h", "9", "fields", "1", "kept"},
                            {"hsetex", "gone", "ex", "9", "fields", "1", "f0", "v"},
                            {"rename", "h", "other"},
                            {"hgetdel", "other", "fields", "1", "kept"},
                            {"hset", "other", "f0", "v"},
                            {"del", "gone"}}) {
      bodies.push_back(redis_.body_of(words));
    }
    OwnedHarness owned(redis_.service(), 1, OwnedHarness::Mode::kInterleaved, 1);
    EXPECT_EQ(owned.inverse_fault(bodies), "");
    EXPECT_EQ(owned.inverted(), bodies.size());
  }
}

TEST_F(FieldExpiryTest, AReplicaThatHasLoadedItsStateSweepsTheSameFields) {
  const Words bodies{redis_.body_of({"hset", "packed", "a", "v", "b", "v"}),
                     redis_.body_of({"hset", "tree", "a", "v", "b", std::string(5'000, 'v')}),
                     redis_.body_of({"hpexpire", "packed", "10", "fields", "1", "a"}),
                     redis_.body_of({"hpexpire", "tree", "10", "fields", "1", "a"}),
                     body_of({.op = KvOp::kTime, .first = static_cast<std::int64_t>(now() + 10)}),
                     body_of({.op = KvOp::kStatus})};
  const auto make = [] { return std::make_unique<KvService>(KvOptions{.limit_bytes = 1U << 20U}); };
  EXPECT_EQ(copy_fault(make, bodies), "");
}

TEST_F(FieldExpiryTest, ACommandForOneFieldCanDeclareItsKeyClass) {
  for (const std::vector<std::string_view>& words : std::vector<std::vector<std::string_view>>{
           {"hexpire", "h", "1", "fields", "1", "f"},
           {"hsetex", "h", "ex", "1", "fields", "1", "f", "v"}}) {
    EXPECT_LE(growth_of(*find_command(words), words), ordinary_growth(body_bytes(words)));
  }
}

TEST_F(FieldExpiryTest, BadArgumentsGetTheErrorsOfRedis) {
  for (const auto& [command, error] : std::map<std::string, std::string>{
           {"hexpire h -1 fields 1 f", "invalid expire time, must be >= 0"},
           {"hpexpire h 72057594037927935 fields 1 f", "invalid expire time in 'hpexpire' command"},
           {"hexpire h 1 fields 0 f", "Parameter `numFields` should be greater than 0"},
           {"hexpire h 1 nx gt fields 1 f", "Multiple condition flags specified"},
           {"httl h fields 2 f", "The `numfields` parameter must match the number of arguments"},
           {"hgetex h fields 1 f ex", "missing expire time"},
           {"hsetex h persist fields 1 f v", "unknown argument: persist"},
           {"hsetex h fields 9223372036854775807 f v", "invalid number of fields"}}) {
    EXPECT_EQ(redis_(command), "-ERR " + error);
  }
}

/// The hash keeps changing between its packed form and a tree.
TEST_F(FieldExpiryTest, RandomWritesAndTicksAgreeWithAModel) {
  std::mt19937 random(1);
  std::map<std::string, std::uint64_t> ends;
  for (int step = 0; step < 2'000; ++step) {
    const std::string field = "f" + std::to_string(random() % 40);
    const std::string pair = field + " " + std::string(1 + random() % 200, 'v');
    const std::uint64_t ttl = 1 + random() % 100;
    const bool exists = ends.contains(field);
    if (const auto choice = random() % 16; choice < 6) {
      redis_("hsetex h px " + std::to_string(ttl) + " fields 1 " + pair);
      ends[field] = now() + ttl;
    } else if (choice < 7) {
      ASSERT_EQ(redis_("hset h " + pair), exists ? ":0" : ":1");
      ends[field] = UINT64_MAX;
    } else if (choice < 11) {
      redis_("hpexpire h " + std::to_string(ttl) + " lt fields 1 " + field);
      if (exists) ends[field] = std::min(ends[field], now() + ttl);
    } else if (choice < 13) {
      ASSERT_EQ(redis_("hdel h " + field), exists ? ":1" : ":0");
      ends.erase(field);
    } else {
      tick(ttl > 97 ? ttl : ttl / 10, choice == 13 ? kSearch : kNoSweep);
      std::erase_if(ends, [this](const auto& each) { return each.second <= now(); });
    }
    std::multiset<std::string> names;
    for (const auto& each : ends) names.insert(each.first);
    ASSERT_EQ(elements_of("hkeys h"), names) << step;
    ASSERT_EQ(redis_("exists h"), ends.empty() ? ":0" : ":1") << step;
  }
  EXPECT_TRUE(all_sound(redis_.service()));
}

}  // namespace
}  // namespace annulus::statemachine::kv::redis
