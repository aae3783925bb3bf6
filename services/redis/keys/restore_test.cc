#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "services/rdb/crc64.h"
#include "services/rdb/value_writer.h"
#include "services/redis/redis_harness.h"

namespace annulus::statemachine::kv::redis {
namespace {

std::string sealed(std::string value, std::uint16_t version = rdb::kWrittenVersion) {
  rdb::append_little_endian(value, version, 2);
  rdb::append_little_endian(value, rdb::crc64(value), 8);
  return value;
}

std::string long_name(int number, std::size_t bytes) {
  return std::to_string(number) + std::string(bytes, 'x');
}

/// Makes a key of each type, and returns the commands that show them.
std::vector<std::string> fill_every_type(RedisHarness& redis, int elements, std::size_t bytes) {
  redis.run({"set", "string", long_name(0, bytes)});
  std::vector<std::vector<std::string>> commands = {
      {"rpush", "list"}, {"sadd", "set"}, {"hset", "hash"}, {"zadd", "zset"}};
  for (int i = 1; i <= elements; ++i) {
    const std::string name = long_name(i, bytes);
    commands[2].push_back(std::to_string(i));
    commands[3].push_back(i % 3 == 0 ? "-0" : std::to_string(i % 7) + ".25");
    for (auto& command : commands) command.push_back(name);
    redis.run({"xadd", "stream", std::to_string(i * i) + "-" + std::to_string(i % 5),
               i % 4 == 0 ? "other" : "field", name});
  }
  for (const auto& command : commands) redis.run(command);
  redis("xgroup create stream idle $");
  redis("xgroup create stream workers 0");
  redis("xreadgroup group workers ann count 2 streams stream >");
  redis("xreadgroup group workers bob count 1 streams stream >");
  redis("xdel stream 4-2");
  return {"get string",
          "lrange list 0 -1",
          "smembers set",
          "hgetall hash",
          "zrange zset 0 -1 withscores",
          "xinfo stream stream full count 0"};
}

constexpr std::array kKeyOfEachType = {"string", "list", "set", "hash", "zset", "stream"};

TEST(Restore, GivesBackWhatDumpHasReturned) {
  for (const int elements : {4, 300}) {
    RedisHarness source;
    RedisHarness target;
    const std::vector<std::string> queries = fill_every_type(source, elements, 20);
    for (const std::string key : kKeyOfEachType) {
      const std::string payload = source("dump " + key);
      EXPECT_EQ(target.run({"restore", key, "0", payload}), "OK");
      EXPECT_EQ(target("dump " + key), payload);
    }
    for (const std::string& query : queries) EXPECT_EQ(target(query), source(query));
    EXPECT_EQ(source("dump absent"), "nil");
  }
}

TEST(Restore, PiecesAddUpToTheKey) {
  for (const auto& [elements, bytes] : {std::pair{40, 20'000}, std::pair{700, 800}}) {
    RedisHarness source;
    RedisHarness target;
    const std::vector<std::string> queries = fill_every_type(source, elements, bytes);
    for (const std::string key : kKeyOfEachType) {
      int pieces = 0;
      for (std::string cursor = "0"; pieces == 0 || cursor != "0"; ++pieces) {
        const std::string reply = source.run({"dump.piece", key, cursor});
        const std::size_t end = reply.find(" :-1 ");
        cursor = reply.substr(1, end - 1);
        const std::string payload = reply.substr(end + 5, reply.size() - end - 6);
        ASSERT_EQ(pieces == 0 ? target.run({"restore", key, "0", payload})
                              : target.run({"restore.piece", key, payload}),
                  "OK");
      }
      EXPECT_EQ(pieces > 2, key != "string") << key;
    }
    for (const std::string& query : queries) EXPECT_TRUE(target(query) == source(query)) << query;
  }
}

TEST(Restore, APieceNeedsAKeyThatItCanFollow) {
  RedisHarness redis;
  fill_every_type(redis, 4, 1);
  EXPECT_EQ(redis.run({"restore.piece", "absent", redis("dump set")}), "-ERR no such key");
  EXPECT_TRUE(redis.run({"restore.piece", "list", redis("dump set")}).starts_with("-WRONGTYPE"));
  EXPECT_EQ(redis.run({"restore.piece", "stream", redis("dump stream")}),
            "-ERR the ids of the piece are not above the last id of the stream");
  EXPECT_EQ(redis("dump.piece set x"), "-ERR invalid cursor");
}

TEST(Restore, HasTheOptionsOfRedis) {
  RedisHarness redis;
  redis.set_time(1'000'000);
  redis("rpush list a");
  const std::string list = redis("dump list");
  EXPECT_EQ(redis.run({"restore", "k", "5000", list, "idletime", "7"}), "OK");
  EXPECT_EQ(redis("pexpiretime k"), ":1005000");
  EXPECT_EQ(redis.run({"restore", "k", "0", list}), "-BUSYKEY Target key name already exists.");
  EXPECT_EQ(redis.run({"restore", "k", "2000000", list, "replace", "absttl", "freq", "9"}), "OK");
  EXPECT_EQ(redis("pexpiretime k") + redis("llen k"), ":2000000:1");
  EXPECT_EQ(redis.run({"restore", "k", "0", list, "replace"}), "OK");
  EXPECT_EQ(redis("ttl k"), ":-1");
  EXPECT_EQ(redis.run({"restore", "k", "5", list, "replace", "absttl"}), "OK");
  EXPECT_EQ(redis("exists k"), ":0");
  EXPECT_EQ(redis.run({"restore", "k", "-1", list}), "-ERR Invalid TTL value, must be >= 0");
  EXPECT_EQ(redis.run({"restore", "k", "9223372036854775807", list}),
            "-ERR invalid expire time in 'restore' command");
  EXPECT_EQ(redis.run({"restore", "k", "0", list, "freq", "1", "idletime", "1"}),
            "-ERR syntax error");
}

TEST(Restore, ARefusalChangesNothing) {
  RedisHarness redis(1U << 20U);
  redis("set k old");
  const auto replace = [&redis](const std::string& payload) {
    std::string reply = redis.run({"restore", "k", "0", payload, "replace"});
    EXPECT_EQ(redis("get k"), "old");
    return reply;
  };
  const std::string wrong_footer = "-ERR DUMP payload version or checksum are wrong";
  EXPECT_EQ(replace(""), wrong_footer);
  EXPECT_EQ(replace(sealed("\x01\x01\x01x") + "x"), wrong_footer);
  EXPECT_EQ(replace(sealed("\x01\x01\x01x", 999)), wrong_footer);
  EXPECT_EQ(replace(sealed("\x02\x02\x01x\x01x")), "-ERR Bad data format");
  EXPECT_EQ(replace(sealed({'\x01', '\0'})), "-ERR Bad data format");
  EXPECT_EQ(replace(sealed("\x18")), "-ERR Bad data format");
  rdb::ValueWriter large(KvType::kList);
  for (int i = 0; i < 2'000; ++i) large.add_element(long_name(i, 1'000));
  EXPECT_EQ(replace(large.finish_payload()), "(no_space)");
}

TEST(Restore, AcceptsThePayloadsOfValkey9FromLevel3) {
  constexpr std::uint16_t kValkey9 = 80;
  RedisHarness redis;
  const auto restore = [&redis](const std::string& value) {
    return redis.run({"restore", "k", "0", sealed(value, kValkey9), "replace"});
  };
  redis.set_feature_level(2);
  for (const std::string value : {"\x01\x01\x01x", "\x16", "\x1a"}) {
    EXPECT_EQ(restore(value), "-ERR DUMP payload version or checksum are wrong");
  }
  redis.set_feature_level(3);
  EXPECT_EQ(restore("\x01\x01\x01x"), "OK");
  EXPECT_TRUE(restore("\x16").starts_with("-ERR cannot restore 'k': it is a hash"));
  EXPECT_TRUE(
      restore("\x1a").starts_with("-ERR cannot restore 'k': it has the type 26 of a newer"));
  EXPECT_EQ(redis("lrange k 0 -1"), "[x]");
}

TEST(Restore, CompressionCannotExpandBeyondTheLimits) {
  constexpr std::size_t kRuns = kValueBytesMax / 264 + 1;
  std::string compressed{'\0', 'x'};
  for (std::size_t i = 0; i < kRuns; ++i) compressed += {'\xe0', '\xff', '\0'};
  std::string string = "\xc3";
  rdb::append_length(string, compressed.size());
  rdb::append_length(string, 1 + kRuns * 264);
  string += compressed;
  RedisHarness redis;
  EXPECT_TRUE(redis.run({"restore", "k", "0", sealed('\0' + string)})
                  .starts_with("-ERR cannot restore 'k': it is a string of "));
  std::string list = "\x01";
  const std::size_t elements = (256U << 20U) / kValueBytesMax;
  rdb::append_length(list, elements);
  for (std::size_t i = 0; i < elements; ++i) list += string;
  EXPECT_TRUE(redis.run({"restore", "k", "0", sealed(list)}).ends_with("use 'annulus import'"));
}

/// A node of a stream with the id 1-0. Its entries have one field, and ids that rise from there.
std::string node_of_entries(const std::string& field, std::uint64_t entries, bool are_deleted) {
  rdb::ListpackWriter node;
  node.add_integer(are_deleted ? 0 : entries);
  node.add_integer(are_deleted ? entries : 0);
  node.add_integer(1);
  node.add(field);
  node.add_integer(0);
  for (std::uint64_t i = 0; i < entries; ++i) {
    node.add_integer(rdb::kEntryHasNodeFields | (are_deleted ? rdb::kEntryIsDeleted : 0));
    for (const std::uint64_t number : std::array<std::uint64_t, 4>{0, i, 7, 4}) {
      node.add_integer(number);
    }
  }
  const std::string plain = node.finish();
  std::string compressed;
  for (std::size_t at = 0; at < plain.size();) {
    const bool is_run = at > 0 && plain.compare(at - 1, 265, std::string(265, 'x')) == 0;
    compressed += is_run ? std::string{'\xe0', '\xff', '\0'} : std::string{'\0', plain[at]};
    at += is_run ? 264 : 1;
  }
  std::string bytes = "\x10";
  rdb::append_big_endian(bytes, 1, 8);
  bytes += std::string(8, '\0') + '\xc3';
  rdb::append_length(bytes, compressed.size());
  rdb::append_length(bytes, plain.size());
  return bytes + compressed;
}

TEST(Restore, AStreamCannotHideWorkFromTheLimits) {
  const std::string field(8U << 20U, 'x');
  RedisHarness redis;
  const auto restore = [&redis](const std::string& node, std::uint64_t nodes) {
    std::string stream(1, static_cast<char>(rdb::Encoding::kStream1));
    rdb::append_length(stream, nodes);
    for (std::uint64_t i = 0; i < nodes; ++i) stream += node;
    return redis.run({"restore", "k", "0", sealed(stream + std::string(4, '\0')), "replace"});
  };
  const std::string deleted = node_of_entries(field, 1, true);
  EXPECT_EQ(restore(deleted, 2), "OK");
  EXPECT_PRED_FORMAT2(testing::IsSubstring, "bytes after decompression", restore(deleted, 33));
  // Each entry stands for the field's name, which the node has only once.
  EXPECT_PRED_FORMAT2(testing::IsSubstring, "elements or 268435456 bytes",
                      restore(node_of_entries(field, 33, false), 1));
}

TEST(Restore, NoChangedByteHarmsTheReplica) {
  RedisHarness redis;
  const std::vector<std::string> queries = fill_every_type(redis, 4, 1);
  int accepted = 0;
  for (std::size_t type = 0; type < queries.size(); ++type) {
    const std::string key = kKeyOfEachType[type];
    const std::string payload = redis("dump " + key);
    for (std::size_t i = 0; i + rdb::kPayloadFooterBytes < payload.size(); ++i) {
      for (const int bits : {0x01, 0xff}) {
        std::string value = payload.substr(0, payload.size() - rdb::kPayloadFooterBytes);
        value[i] = static_cast<char>(value[i] ^ bits);
        if (redis.run({"restore", key, "0", sealed(value), "replace"}) != "OK") continue;
        ++accepted;
        redis(queries[type]);
        EXPECT_EQ(redis.run({"restore", "copy", "0", redis("dump " + key), "replace"}), "OK");
      }
    }
  }
  EXPECT_GT(accepted, 100);
}

}  // namespace
}  // namespace annulus::statemachine::kv::redis
