// From level 7 on, commands copy, build and remove whole values in bulk. Level 6 does that item by
// item, and both must give the same state.
#include <random>

#include "services/redis/redis_harness.h"

namespace annulus::statemachine::kv::redis {
namespace {

class BulkChanges : public testing::Test {
 protected:
  using Words = std::vector<std::string>;
  static constexpr std::uint32_t kReplyBytesMax = 16U << 20U;

  BulkChanges() { by_item_.set_feature_level(6); }

  std::string run(const Words& words) {
    std::string reply = in_bulk_.run(words);
    EXPECT_TRUE(reply == by_item_.run(words)) << words[0];
    EXPECT_FALSE(reply.starts_with("-ERR")) << words[0] << ": " << reply;
    EXPECT_EQ(in_bulk_.service().used_bytes(),
              by_item_.service().used_bytes() + by_item_.service().uncounted_bytes())
        << words[0];
    EXPECT_TRUE(hashes() == RedisHarness::hashes_of(by_item_.service())) << words[0];
    return reply;
  }
  /// Runs a command in a script that is undone, and then by itself.
  void undo_and_run(const Words& words) {
    const std::string digest =
        run({"SCRIPT", "LOAD", "redis.call(unpack(ARGV)) return #string.rep('x', 2^30)"});
    const std::vector<ContentHash> before = hashes();
    Words script{"EVALSHA", digest, "0"};
    script.append_range(words);
    EXPECT_TRUE(in_bulk_.run(script).contains("undone")) << words[0];
    EXPECT_TRUE(hashes() == before) << words[0];
    run(words);
    EXPECT_TRUE(hashes_agree(in_bulk_.service())) << words[0];
  }
  std::vector<ContentHash> hashes() { return RedisHarness::hashes_of(in_bulk_.service()); }

  std::string noise(std::size_t bytes) {
    std::string text(bytes, '\0');
    for (char& byte : text) byte = static_cast<char>(random_());
    return text;
  }
  /// Some elements need a long locator, a chain of one page, or a chain of several.
  std::string element(int number) {
    const int padding = number % 499 == 40 ? 40'000 : number % 97 == 20 ? 2'000 : number % 7 * 5;
    return std::string(static_cast<std::size_t>(padding), 'e') + std::to_string(number);
  }
  void fill(const std::string& verb, const std::string& key, int count, int first = 0) {
    Words words{verb, key};
    for (int i = first; i < first + count; ++i) {
      if (verb == "ZADD") words.push_back(std::to_string(static_cast<int>(random_() % 200) - 50));
      words.push_back(element(i));
      if (verb == "HSET") words.push_back(noise(random_() % 9));
    }
    run({"DEL", key});
    run(words);
  }

  RedisHarness in_bulk_{256U << 20U, kReplyBytesMax};
  RedisHarness by_item_{256U << 20U, kReplyBytesMax};
  std::mt19937_64 random_{1};
};

constexpr std::array kBulkSizes = {1, 15, 130, 700, 6'000};

TEST_F(BulkChanges, CopyRenameAndRestoreCollections) {
  for (const char* verb : {"RPUSH", "SADD", "HSET", "ZADD"}) {
    for (const int count : kBulkSizes) {
      fill(verb, "from", count);
      run({"PEXPIRE", "from", "50000"});
      undo_and_run({"COPY", "from", "copy", "REPLACE"});
      undo_and_run({"RENAME", "copy", "renamed"});
      for (RedisHarness* dumping : {&in_bulk_, &by_item_}) {
        undo_and_run({"RESTORE", "restored", "900", dumping->run({"DUMP", "renamed"}), "REPLACE"});
      }
    }
  }
}

TEST_F(BulkChanges, CopyTheTimesOfFields) {
  for (const int count : {5, 700}) {
    fill("HSET", "from", count);
    run({"HPEXPIRE", "from", "7000", "FIELDS", "1", element(3)});
    undo_and_run({"COPY", "from", "copy", "REPLACE"});
    undo_and_run({"RENAME", "copy", "renamed"});
    EXPECT_EQ(run({"HPTTL", "renamed", "FIELDS", "1", element(3)}), "[:7000]");
  }
}

TEST_F(BulkChanges, ACopyOfManyLevelsSharesNoPage) {
  Words words{"RPUSH", "from"};
  for (int i = 0; i < 60'000; ++i) words.push_back("an element of a list " + std::to_string(i));
  run(words);
  const std::uint64_t effect_bytes = in_bulk_.effect_bytes();
  run({"COPY", "from", "copy"});
  EXPECT_EQ(in_bulk_.effect_bytes(), effect_bytes) << "the class is copied instead";
  run({"RESTORE", "restored", "0", in_bulk_.run({"DUMP", "from"})});
  run({"LTRIM", "from", "1", "2"});
  EXPECT_EQ(run({"LINDEX", "copy", "59999"}), words.back());
  EXPECT_EQ(run({"LINSERT", "restored", "BEFORE", words[30'000], "new"}), ":60001");
}

TEST_F(BulkChanges, StoreResults) {
  for (const int count : kBulkSizes) {
    for (const char* verb : {"SADD", "ZADD"}) {
      fill(verb, std::string(verb) + "1", count);
      fill(verb, std::string(verb) + "2", count, count / 2);
    }
    undo_and_run({"SUNIONSTORE", "to", "SADD1", "SADD2"});
    undo_and_run({"SORT", "SADD1", "ALPHA", "STORE", "to"});
    undo_and_run(
        {"ZUNIONSTORE", "to", "3", "ZADD1", "ZADD2", "SADD1", "WEIGHTS", "1", "-0.1", "0"});
    undo_and_run({"ZINTERSTORE", "to", "2", "ZADD1", "ZADD2"});
    undo_and_run({"ZDIFFSTORE", "ZADD1", "2", "ZADD1", "ZADD2"});
    undo_and_run({"ZRANGESTORE", "to", "ZADD2", "0", "-1", "REV"});
  }
}

TEST_F(BulkChanges, AUnionMergesItsCopiesOnTheWay) {
  const std::string member(1U << 20U, 'm');
  run({"ZADD", "z", "0.5", member, "2", "short"});
  Words words{"ZUNIONSTORE", "to", "40"};
  words.insert(words.end(), 40, "z");
  EXPECT_EQ(run(words), ":2");
  EXPECT_EQ(run({"ZMSCORE", "to", member, "short"}), "[20 80]");
}

// The addition of floating-point numbers is not associative, and 2^53 + 1 is rounded to 2^53.
TEST_F(BulkChanges, AUnionAddsScoresInTheOrderOfItsOperands) {
  run({"ZADD", "a", "1", "m"});
  run({"ZADD", "b", "9007199254740992", "m", "0", "b1"});
  run({"ZADD", "c", "-9007199254740992", "m", "0", "c1", "0", "c2"});
  run({"ZUNIONSTORE", "to", "3", "a", "b", "c"});
  EXPECT_EQ(run({"ZSCORE", "to", "m"}), "0");
}

TEST_F(BulkChanges, RemoveRanges) {
  for (const int count : {130, 700, 6'000}) {
    for (const auto& [from, to] : {std::pair{0, 90}, {5, 99}, {40, 100}, {10, 40}, {0, 100}}) {
      const std::string first = std::to_string(count * from / 100);
      const std::string last = std::to_string(count * to / 100 - 1);
      fill("ZADD", "z", count);
      undo_and_run({"ZREMRANGEBYRANK", "z", first, last});
      fill("RPUSH", "l", count);
      undo_and_run({"LTRIM", "l", last, "-1"});
    }
  }
}

TEST_F(BulkChanges, MoveLongStrings) {
  for (const std::size_t bytes : {kPieceBytes, 7 * kPieceBytes + 1, 40 * kPieceBytes + 999}) {
    std::string value = noise(bytes);
    run({"MSET", "from", value, "to", noise(2 * kPieceBytes)});
    run({"PEXPIRE", "from", "50000"});
    undo_and_run({"RENAME", "from", "to"});
    undo_and_run({"RENAME", "to", std::string(300, 'k')});
    undo_and_run({"RENAME", std::string(300, 'k'), "from"});
    for (const std::size_t offset : {bytes / 2, std::size_t{0}, bytes - 2}) {
      undo_and_run({"SETRANGE", "from", std::to_string(offset), "patch"});
      value.replace(offset, 5, "patch");
    }
    EXPECT_TRUE(run({"GET", "from"}) == value);
    EXPECT_EQ(run({"PTTL", "from"}), ":50000");
  }
}

TEST_F(BulkChanges, MoveLongStringsWithinTheirClass) {
  in_bulk_.use_hash_tags();
  by_item_.use_hash_tags();
  const std::string value = noise(6 * kPieceBytes + 1);
  run({"SET", "{tag}from", value});
  undo_and_run({"RENAME", "{tag}from", "{tag}to"});
  EXPECT_TRUE(run({"GET", "{tag}to"}) == value);
}

TEST_F(BulkChanges, CountAndCombineBitsAcrossPieces) {
  const std::string one = noise(2 * kPieceBytes + 77);
  const std::string two = noise(kPieceBytes + 3);
  run({"MSET", "one", one, "two", two});
  for (int i = 0; i < 50; ++i) {
    const std::size_t first = random_() % (8 * one.size());
    const std::size_t last = first + random_() % (i % 2 == 0 ? 8 * one.size() - first : 9);
    int ones = 0;
    for (std::size_t bit = first; bit <= last && bit < 8 * one.size(); ++bit) {
      ones += static_cast<std::uint8_t>(one[bit / 8]) >> (7 - bit % 8) & 1;
    }
    EXPECT_EQ(run({"BITCOUNT", "one", std::to_string(first), std::to_string(last), "BIT"}),
              ":" + std::to_string(ones));
  }
  std::string both(one.size(), '\0');
  std::string differing = one;
  for (std::size_t i = 0; i < two.size(); ++i) {
    both[i] = static_cast<char>(one[i] & two[i]);
    differing[i] = static_cast<char>(one[i] ^ two[i]);
  }
  run({"BITOP", "AND", "to", "one", "two", "one"});
  EXPECT_TRUE(run({"GET", "to"}) == both);
  run({"BITOP", "XOR", "to", "two", "one"});
  EXPECT_TRUE(run({"GET", "to"}) == differing);
}

}  // namespace
}  // namespace annulus::statemachine::kv::redis
