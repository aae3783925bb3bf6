#include "services/kv/kv_bodies.h"
#include "services/redis/redis_harness.h"

namespace annulus::statemachine::kv::redis {
namespace {

/// Sends one command with `count` numbered pairs behind `words`.
void add_pairs(RedisHarness& redis, std::vector<std::string> words, int count,
               const std::string& value) {
  for (int i = 0; i < count; ++i) words.insert(words.end(), {"k" + std::to_string(i), value});
  const std::string reply = redis.run(words);
  EXPECT_TRUE(reply == "OK" || reply.starts_with(':')) << reply;
}

std::string name_in_class_of(const std::string& key) {
  const auto class_of_name = [](const std::string& name) {
    return class_of(KvTable::hash_of(as_bytes(name)));
  };
  std::string name = "n";
  for (int i = 0; class_of_name(name) != class_of_name(key); ++i) name = "n" + std::to_string(i);
  return name;
}

TEST(Keys, ALargeCollectionIsRenamedMovedAndCopiedWithItsExpiryTime) {
  RedisHarness redis;
  add_pairs(redis, {"HSET", "a"}, 3'000, std::string(200, 'v'));
  redis("EXPIRE a 100");
  const std::string content = redis("HGETALL a");
  const std::string neighbour = name_in_class_of("a");
  add_pairs(redis, {"HSET", neighbour}, 500, "replaced");
  EXPECT_EQ(redis("RENAMENX a " + neighbour), ":0");
  EXPECT_EQ(redis("RENAME a " + neighbour), "OK");
  EXPECT_EQ(redis("RENAME " + neighbour + " b"), "OK");
  EXPECT_EQ(redis("RENAME a b"), "-ERR no such key");
  EXPECT_EQ(redis("COPY b c DB 2"), ":1");
  EXPECT_EQ(redis("MOVE b 2"), ":1");
  EXPECT_EQ(redis("DBSIZE"), ":0");
  redis.head().database = 2;
  for (const std::string key : {"b", "c"}) {
    EXPECT_TRUE(redis("HGETALL " + key) == content);
    EXPECT_EQ(redis("TTL " + key), ":100");
  }
  EXPECT_EQ(redis("OBJECT ENCODING b"), "hashtable");
  EXPECT_GT(std::stoul(redis("MEMORY USAGE b").substr(1)), 600'000U);
  redis("DEL b c");
  EXPECT_EQ(redis.service().used_bytes(), 0U);
}

TEST(Keys, AFullStoreRenamesButDoesNotCopy) {
  RedisHarness redis(1'000'000);
  add_pairs(redis, {"RPUSH", "a"}, 2'000, std::string(200, 'v'));
  redis.service().set_limit(redis.service().used_bytes());
  EXPECT_EQ(redis("COPY a b"), "(no_space)");
  EXPECT_EQ(redis("RENAME a b"), "OK");
  EXPECT_EQ(redis("LINDEX b -2"), "k1999");
}

TEST(Databases, AreSwapped) {
  RedisHarness redis;
  redis("MSET both 0 only0 0");
  redis.head().database = 3;
  add_pairs(redis, {"HSET", "both"}, 500, "3");
  redis("SET only3 3 EX 100");
  EXPECT_EQ(redis("SWAPDB 0 x"), "-ERR invalid second DB index");
  EXPECT_EQ(redis("SWAPDB 3 0"), "OK");
  EXPECT_EQ(redis("MGET both only0 only3"), "[0 0 nil]");
  redis.head().database = 0;
  EXPECT_EQ(redis("HLEN both"), ":500");
  EXPECT_EQ(redis("TTL only3"), ":100");
  redis.run({"SET", std::string(kKeyBytesMax, 'k'), "v"});
  EXPECT_EQ(redis("SWAPDB 0 3").substr(0, 20), "-ERR key is too long");
  EXPECT_EQ(redis("DBSIZE"), ":3");
}

TEST(Databases, OneKeyIsFoundAndKeptAmongManyOfAnother) {
  RedisHarness redis;
  add_pairs(redis, {"MSET"}, 40'000, std::string(600, 'v'));
  redis.head().database = 1;
  add_pairs(redis, {"HSET", "h"}, 500, "v");
  for (int i = 0; i < 20; ++i) EXPECT_EQ(redis("RANDOMKEY"), "h");
  redis.head().database = 0;
  EXPECT_EQ(redis("FLUSHDB"), "OK");
  EXPECT_EQ(redis("DBSIZE"), ":0");
  redis.head().database = 1;
  EXPECT_EQ(redis("HLEN h"), ":500");
  EXPECT_TRUE(all_sound(redis.service()));
}

TEST(Databases, AreCountedAgainAfterTheirSegmentsWereInstalled) {
  RedisHarness redis;
  redis.head().database = 5;
  redis("SET a v EX 100");
  redis("SET b v EX 100");
  redis("SET b longer-and-without-an-expiry-time");
  const KvScope every{KvScope::kEvery};
  const std::string count =
      kv::body_of({.op = KvOp::kCount, .expected = std::as_bytes(std::span{&every, 1})});
  const Answer before = redis.run_body(count);
  const auto counts = decode_as<KvDatabaseCounts>(as_bytes(before.bytes));
  EXPECT_EQ(counts.keys[0], 0U);
  EXPECT_EQ(counts.keys[5], 2U);
  EXPECT_EQ(counts.expiring[5], 1U);
  ASSERT_TRUE(redis.service().on_segments_installed().ok());
  EXPECT_TRUE(redis.run_body(count) == before);
}

TEST(Databases, InternalKeysAreNeitherCountedNorListedNorFlushed) {
  RedisHarness redis;
  const std::string internal(StoredKey(kInternalSpace, "cache").text());
  redis.run_body(put_body(internal, "kept"));
  add_pairs(redis, {"MSET"}, 2'000, "v");
  EXPECT_EQ(redis("DBSIZE"), ":2000");
  EXPECT_EQ(redis("KEYS *cache"), "[]");
  redis("FLUSHDB");
  redis("FLUSHALL");
  redis.translate_on_replica();
  redis("FLUSHALL");
  EXPECT_EQ(redis("RANDOMKEY"), "nil");
  EXPECT_EQ(redis.run_body(key_body(KvOp::kRead, internal)).bytes, "kept");
}

TEST(Databases, DoNotExistAtLevelOne) {
  KvService service({.limit_bytes = 1U << 20U});
  const auto run = [&service](const KvRequest& request) {
    const std::string body = kv::body_of(request);
    std::array<std::byte, 1'024> memory{};
    std::array<Replies::Entry, 1> entry{};
    Replies replies(memory, entry, memory.size());
    const Command command{nullptr, as_bytes(body)};
    service.execute({&command, 1}, replies);
    return Answer{entry[0].status, text(replies.bytes(entry[0]))};
  };
  const StoredKey looks_internal(kInternalSpace, "k");
  run({.op = KvOp::kPut, .key = looks_internal.bytes()});
  const KvScope scope{1};
  EXPECT_EQ(run({.op = KvOp::kClear, .expected = std::as_bytes(std::span{&scope, 1})}).status,
            CommandStatus::kMalformed);
  EXPECT_EQ(run({.op = KvOp::kCount}).bytes, integer(1));
  run({.op = KvOp::kClear});
  EXPECT_EQ(service.used_bytes(), 0U);
}

}  // namespace
}  // namespace annulus::statemachine::kv::redis
