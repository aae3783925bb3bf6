#include <bit>
#include <cmath>
#include <map>
#include <random>
#include <set>
#include <unordered_map>

#include "services/kv/work_meter.h"
#include "services/redis/command_table.h"
#include "services/redis/elements.h"
#include "services/redis/redis_harness.h"
#include "services/redis/sorted_sets/score_code.h"
#include "statemachine/batch/batch_index.h"

namespace annulus::statemachine::kv::redis {
namespace {

/// Two members that begin with "b" and have the same hash, in their order.
std::pair<std::string, std::string> members_with_one_hash() {
  std::unordered_map<std::uint32_t, std::string> seen;
  for (int i = 0;; ++i) {
    const std::string member = "b" + std::to_string(i);
    const auto [at, is_new] = seen.emplace(element_hash(member), member);
    if (!is_new) return std::minmax(at->second, member);
  }
}

TEST(SortedSets, NeighboursWithOneHashTakeOverEachOthersIndexEntry) {
  const auto [lower, higher] = members_with_one_hash();
  RedisHarness redis;
  for (int i = 0; i < 700; ++i) redis("ZADD z 1 a" + std::to_string(i));
  redis("ZADD z 1 " + higher + " 1 " + lower);
  EXPECT_EQ(redis("ZMSCORE z " + lower + " " + higher), "[1 1]");
  redis("ZADD z 2 " + lower);
  EXPECT_EQ(redis("ZMSCORE z " + lower + " " + higher), "[2 1]");
  EXPECT_EQ(redis("ZCARD z"), ":702");
}

TEST(ScoreCodes, KeepTheValueAndTheOrder) {
  std::set<double> scores{0, HUGE_VAL, -HUGE_VAL};
  std::mt19937_64 random(1);
  for (int exponent = -1'074; exponent < 1'023; exponent += std::abs(exponent) < 90 ? 1 : 37) {
    for (unsigned bits = 0; bits <= 52; ++bits) {
      const auto mantissa = static_cast<double>((random() | 1ULL << 63U) >> (63 - bits));
      const double score = std::ldexp(mantissa, exponent - static_cast<int>(bits));
      scores.insert({score, -score, std::nextafter(score, 0)});
    }
  }
  std::string previous;
  for (const double score : scores) {
    std::array<char, 2 * kScoreCodeBytesMax> room{};
    std::string code(room.data(), write_score_code(room.data(), score));
    ASSERT_LE(code.size(), kScoreCodeBytesMax);
    ASSERT_TRUE(previous.empty() || previous + "\xff" < code) << score;
    previous = code;
    code += "member";
    std::string_view text = code;
    ASSERT_EQ(take_score_code(text), score);
    ASSERT_EQ(text, "member");
  }
  EXPECT_LT(previous, "\xff");
}

TEST(SortedSets, AddHonoursItsOptions) {
  RedisHarness redis;
  EXPECT_EQ(redis("ZADD z XX 1 a"), ":0");
  EXPECT_EQ(redis("ZADD z 1 a 2 b 3 a"), ":2");
  EXPECT_EQ(redis("ZADD z GT CH 2 a 5 b -0 c"), ":2");
  EXPECT_EQ(redis("ZADD z NX INCR 1 a"), "nil");
  EXPECT_EQ(redis("ZADD z 7 a x b"), "-ERR value is not a valid float");
  EXPECT_EQ(redis("ZINCRBY z inf b"), "inf");
  EXPECT_EQ(redis("ZINCRBY z -inf b"), "-ERR resulting score is not a number (NaN)");
  EXPECT_EQ(redis("ZMSCORE z a b c d"), "[3 inf 0 nil]");
  EXPECT_EQ(redis("ZREVRANK z c"), ":2");
  EXPECT_EQ(redis("ZREM z a b c d"), ":3");
  EXPECT_EQ(redis.service().used_bytes(), 0U);
}

TEST(SortedSets, RangesGoByRankScoreOrMember) {
  RedisHarness redis;
  redis("ZADD z -inf a 0 b 1.5 c 1.5 d inf e");
  EXPECT_EQ(redis("ZRANGE z -2 9223372036854775807"), "[d e]");
  EXPECT_EQ(redis("ZREVRANGE z -9223372036854775808 1"), "[e d]");
  EXPECT_EQ(redis("ZRANGEBYSCORE z (-0 (inf"), "[c d]");
  EXPECT_EQ(redis("ZRANGE z +inf -inf BYSCORE REV LIMIT 1 2"), "[d c]");
  EXPECT_EQ(redis("ZRANGEBYSCORE z -inf inf LIMIT -1 2"), "[]");
  EXPECT_EQ(redis("ZRANGEBYLEX z (a [c"), "[b c]");
  EXPECT_EQ(redis("ZRANGESTORE z z 1.5 1.5 BYSCORE"), ":2");
  EXPECT_EQ(redis("ZREMRANGEBYLEX z - (d"), ":1");
  redis.head().flags = kResp3;
  EXPECT_EQ(redis("ZRANGE z 0 -1 WITHSCORES"), "[[d ,1.5]]");
}

TEST(SortedSets, PopsWaitOnlyIfTheSenderCan) {
  RedisHarness redis;
  EXPECT_EQ(redis("BZPOPMIN y z 0"), "nil");
  redis.head().flags = kMayBlock;
  EXPECT_EQ(redis("BZPOPMIN y z 0"), "(not_found)");
  EXPECT_EQ(redis("BZMPOP 0.5 2 y z MIN"), "(not_found)");
  EXPECT_EQ(redis("ZMPOP 2 y z MIN"), "nil");
  EXPECT_EQ(redis("ZMPOP 9223372036854775807 z MIN"), "-ERR syntax error");
  redis("ZADD z 1 a 2 b 3 c 4 d");
  EXPECT_EQ(redis("BZPOPMIN y z 0"), "[z a 1]");
  EXPECT_EQ(redis("BZMPOP 0 2 y z MAX COUNT 2"), "[z [[d 4] [c 3]]]");
  EXPECT_EQ(redis("ZPOPMAX z 5"), "[b 2]");
}

TEST(SortedSets, APopWhoseReplyDoesNotFitRemovesNothing) {
  RedisHarness redis(1U << 20U, 4'096);
  redis.run({"ZADD", "z", "1", std::string(5'000, 'm')});
  for (const char* pop : {"ZPOPMIN z", "BZPOPMAX z 0", "ZMPOP 1 z MIN"}) {
    EXPECT_EQ(redis(pop), "(too_large)");
  }
  EXPECT_EQ(redis("ZCARD z"), ":1");
}

TEST(SortedSets, CombineWithWeights) {
  RedisHarness redis;
  redis("ZADD x 1 a 2 b inf c");
  redis("ZADD y 10 b -inf c 5 d");
  EXPECT_EQ(redis("ZUNION 2 x y WITHSCORES"), "[c 0 a 1 d 5 b 12]");
  EXPECT_EQ(redis("ZINTER 2 x y WEIGHTS 10 1 AGGREGATE MAX WITHSCORES"), "[b 20 c inf]");
  EXPECT_EQ(redis("ZINTERCARD 2 x y LIMIT 1"), ":1");
  redis("SADD plain a d e");
  EXPECT_EQ(redis("ZINTER 2 plain y WITHSCORES"), "[d 6]");
  EXPECT_EQ(redis("ZDIFF 2 plain y WITHSCORES"), "[a 1 e 1]");
  EXPECT_EQ(redis("ZDIFFSTORE x 3 x y none"), ":1");
  EXPECT_EQ(redis("ZRANGE x 0 -1"), "[a]");
  EXPECT_EQ(redis("ZINTERSTORE x 2 x y"), ":0");
  EXPECT_EQ(redis("ZCARD x"), ":0");
}

// Searching every operand for every member would take billions of searches.
TEST(SortedSets, ADifferenceReadsSmallOperandsOnce) {
  RedisHarness redis;
  std::vector<std::string> add{"ZADD", "x"};
  for (int i = 0; i < 20'000; ++i) add.insert(add.end(), {"1", std::to_string(i)});
  redis.run(add);
  redis("ZADD sorted 5 7 5 other");
  redis("SADD plain 7 8");
  std::vector<std::string> subtract{"ZDIFFSTORE", "y", "100003", "x", "plain", "absent"};
  subtract.insert(subtract.end(), 100'000, "sorted");
  EXPECT_EQ(redis.run(subtract), ":19998");
  EXPECT_EQ(redis("ZMSCORE y 6 7 8 other"), "[1 nil nil nil]");
}

// Reading the long members in each search would copy nearly a terabyte.
TEST(SortedSets, ASearchWithoutTheIndexDoesNotReadLongMembers) {
  RedisHarness redis;
  const std::string long_member(4U << 20U, 'm');
  redis.run({"ZADD", "z", "1", long_member, "2", long_member + "m", "3", "m"});
  std::vector<std::string> remove{"ZREM", "z"};
  remove.insert(remove.end(), 100'000, "mm");
  EXPECT_EQ(redis.run(remove), ":0");
  EXPECT_EQ(redis("ZRANK z m"), ":2");
  EXPECT_EQ(redis.run({"ZRANK", "z", long_member + "m"}), ":1");
}

TEST(SortedSets, AWeightedScoreIsRoundedBeforeItIsAdded) {
  RedisHarness redis;
  redis("ZADD x -1 a");
  redis("ZADD y 0.1 a");
  EXPECT_EQ(redis("ZINTER 2 x y WEIGHTS 1 10 WITHSCORES"), "[a 0]");
}

TEST(SortedSets, AStoreThatDoesNotFitKeepsItsTarget) {
  RedisHarness redis(100'000);
  redis.run({"ZADD", "x", "1", std::string(30'000, 'a')});
  redis.run({"ZADD", "x", "2", std::string(30'000, 'b')});
  redis("ZADD y 1 kept");
  EXPECT_EQ(redis("ZUNIONSTORE y 1 x"), "(no_space)");
  EXPECT_EQ(redis("ZRANGE y 0 -1"), "[kept]");
}

TEST(SortedSets, AddingFewMembersHasOrdinaryGrowth) {
  const auto is_ordinary = [](const std::vector<std::string_view>& words) {
    return growth_of(*find_command(words), words) <= ordinary_growth(body_bytes(words));
  };
  for (const std::size_t bytes : {0, 1, 15, 16, 120, 100'000}) {
    EXPECT_TRUE(is_ordinary({"ZADD", "z", "1", std::string(bytes, 'm')})) << bytes;
  }
  EXPECT_TRUE(is_ordinary(
      {"ZADD", "players", "10", "player:1001", "20", "player:1002", "30", "player:1003"}));
}

TEST(SortedSets, ASmallSetHasNoIndexAndALargeOneStoresMembersOnce) {
  RedisHarness redis;
  for (int i = 0; i < 1'000; ++i) {
    redis.run({"ZADD", "z", std::to_string(i), std::string(100, 'm') + std::to_string(1'000 + i)});
    if (i + 1 == 128) {
      EXPECT_LE(redis.service().used_bytes(), 128U * (104 + 6));
    }
  }
  EXPECT_LE(redis.service().used_bytes(), 1'000U * (104 + 18));
}

/// The members of the key "z", as a whole ZSCAN returns them. `between()` runs after each call.
template <typename Between>
std::map<std::string, int> scan_sorted_set(RedisHarness& redis, const Between& between) {
  std::map<std::string, int> seen;
  std::string cursor = "0";
  do {
    std::istringstream reply(redis("ZSCAN z " + cursor + " COUNT 20"));
    reply.ignore() >> cursor;
    reply.ignore(2);
    for (std::string member, score; reply >> member >> score;) seen[member] = std::stoi(score);
    between();
  } while (cursor != "0");
  return seen;
}

// The cursor is a hash, so a scan that stopped between such members would never get past them.
TEST(SortedSets, AScanReturnsMembersWithTheSameHashTogether) {
  std::unordered_map<std::uint32_t, int> numbers;  // by hash
  const auto hash_of = [](int number) { return element_hash(std::to_string(number)); };
  int second = 0;
  while (numbers.emplace(hash_of(second), second).second) ++second;
  const std::string twins[] = {std::to_string(numbers.at(hash_of(second))), std::to_string(second)};
  RedisHarness redis;
  std::vector<std::string> words = {"ZADD", "z", "1", twins[0], "1", twins[1]};
  for (int i = 0; i < 1'000; ++i) words.insert(words.end(), {"0", "m" + std::to_string(i)});
  ASSERT_EQ(redis.run(words), ":1002");
  for (const std::string& twin : twins) {
    const std::string reply = redis("ZSCAN z " + std::to_string(hash_of(second)) + " COUNT 1");
    EXPECT_PRED_FORMAT2(testing::IsSubstring, twin + " 1", reply);
  }
}

TEST(SortedSets, AScanReturnsEveryMemberWhileScoresChange) {
  RedisHarness redis;
  for (int i = 0; i < 1'000; ++i) redis("ZADD z 0 m" + std::to_string(i));
  int calls = 0;
  const auto change = [&] { redis("ZINCRBY z -1 m" + std::to_string(++calls * 7)); };
  EXPECT_EQ(scan_sorted_set(redis, change).size(), 1'000U);
  EXPECT_GE(calls, 50);
}

/// Keeps the key "z" and a map of its scores in step.
class SortedSetModel {
 public:
  void put(const std::string& member, int score) {
    const bool is_new = scores_.insert_or_assign(member, score).second;
    EXPECT_EQ(redis_.run({"ZADD", "z", std::to_string(score), member}), is_new ? ":1" : ":0");
  }

  void remove(const std::string& member) {
    EXPECT_EQ(redis_.run({"ZREM", "z", member}), scores_.erase(member) != 0 ? ":1" : ":0");
  }

  void remove_ranks(std::size_t first, std::size_t last) {
    redis_.run({"ZREMRANGEBYRANK", "z", std::to_string(first), std::to_string(last)});
    std::size_t rank = 0;
    for (const auto& [score, member] : ordered()) {
      if (rank >= first && rank <= last) scores_.erase(member);
      ++rank;
    }
  }

  void check() {
    EXPECT_EQ(scan_sorted_set(redis_, [] {}), scores_);
    std::vector<std::string> add_all{"ZADD", "z"};
    for (const auto& [score, member] : ordered()) {
      add_all.insert(add_all.end(), {std::to_string(score), member});
    }
    RedisHarness fresh;
    fresh.run(add_all);
    EXPECT_EQ(redis_("ZRANGE z 0 -1 WITHSCORES"), fresh("ZRANGE z 0 -1 WITHSCORES"));
    EXPECT_EQ(redis_.service().used_bytes(), fresh.service().used_bytes());
  }

  std::size_t size() const { return scores_.size(); }

 private:
  std::set<std::pair<int, std::string>> ordered() const {
    std::set<std::pair<int, std::string>> all;
    for (const auto& [member, score] : scores_) all.emplace(score, member);
    return all;
  }

  RedisHarness redis_;
  std::map<std::string, int> scores_;
};

TEST(SortedSets, TheIndexDependsOnTheContentAloneAtEverySize) {
  SortedSetModel model;
  std::mt19937 random(1);
  const auto any_member = [&] {
    constexpr std::array<std::size_t, 6> kCommonBytes{0, 0, 13, 15, 40, 3'000};
    const std::size_t number = random() % 1'200;
    return std::string(kCommonBytes[number % 6], 'm') + std::to_string(number / 6 * 2 + number % 2);
  };
  for (int step = 0; model.size() < 750; ++step) {
    model.put(any_member(), static_cast<int>(random() % 9) - 4);
    if (step % 8 == 0) model.remove(any_member());
    if (step % 150 == 0) model.check();
  }
  while (model.size() > 30) {
    model.check();
    const std::size_t first = random() % (model.size() - 20) / (1 + random() % 4);
    model.remove_ranks(first, first + random() % 20);
    for (int i = 0; i < 60 && model.size() > 1; ++i) model.remove(any_member());
  }
}

TEST(SortedSets, NewScoresInALargeSetGiveTheItemsOfASetThatWasBuiltWithThem) {
  const auto [lower, higher] = members_with_one_hash();
  std::vector<std::string> moving = {lower, higher, "", "b", lower + "0", lower.substr(0, 3)};
  for (const char last : {'x', 'y'}) moving.push_back(std::string(20'000, 'b') + last);
  std::map<std::string, int> scores;
  for (int i = 0; i < 700; ++i) scores["a" + std::to_string(i)] = i % 200;
  for (const std::string& member : moving) scores[member] = 0;
  const auto add_all = [&scores](RedisHarness& redis) {
    std::vector<std::string> words = {"ZADD", "z"};
    for (const auto& [member, score] : scores)
      words.insert(words.end(), {std::to_string(score), member});
    redis.run(words);
  };
  RedisHarness redis;
  add_all(redis);
  std::mt19937 random(1);
  for (int step = 1; step <= 3'000; ++step) {
    const std::string member =
        step % 4 == 0 ? "a" + std::to_string(random() % 700) : moving[random() % moving.size()];
    const int score = std::array{-1, 0, 1, 199, 200}[random() % 5];
    const bool changes = std::exchange(scores[member], score) != score;
    ASSERT_EQ(redis.run({"ZADD", "z", "CH", std::to_string(score), member}), changes ? ":1" : ":0");
    if (step % 100 != 0) continue;
    RedisHarness fresh;
    add_all(fresh);
    ASSERT_TRUE(RedisHarness::hashes_of(redis.service()) ==
                RedisHarness::hashes_of(fresh.service()))
        << "after step " << step;
  }
}

// The order of insertion decides where leaves begin, which also differs between replicas.
TEST(SortedSets, TheWorkOfANewScoreDoesNotDependOnThePages) {
  const auto [lower, higher] = members_with_one_hash();
  std::vector<std::pair<int, std::string>> members = {{5'000, higher}, {6'000, lower}};
  for (int i = 0; i < 1'000; ++i) members.emplace_back(i, "a" + std::to_string(i));
  std::mt19937 random(1);
  std::set<std::int64_t> charges;
  for (int layout = 0; layout < 12; ++layout) {
    std::ranges::shuffle(members, random);
    std::vector<std::string> words = {"ZADD", "z"};
    for (const auto& [score, member] : members)
      words.insert(words.end(), {std::to_string(score), member});
    RedisHarness redis;
    redis.run(words);
    work_left = 0;
    redis("ZADD z 5000 " + lower);
    redis("ZADD z 6000 " + lower);
    charges.insert(work_left);
  }
  EXPECT_EQ(charges.size(), 1U);
}

TEST(SortedSets, EveryDigitOfALongScoreIsChecked) {
  RedisHarness redis;
  redis("ZADD z 1798765432109 a 99999999 b 12345678.5 c");
  EXPECT_EQ(redis("ZMSCORE z a b c"), "[1798765432109 99999999 12345678.5]");
  for (std::size_t at = 1; at < 9; ++at) {
    for (const char wrong : {'/', ':', '?', '\x10', '\xb5', '\xca'}) {
      EXPECT_EQ(redis.run({"ZADD", "z", std::string("1234567890").replace(at, 1, 1, wrong), "d"}),
                "-ERR value is not a valid float");
    }
  }
}

TEST(SortedSets, AnEqualScoreIsNeitherGreaterNorLess) {
  RedisHarness redis;
  EXPECT_EQ(redis("ZADD z 5 m"), ":1");
  EXPECT_EQ(redis("ZADD z GT INCR 0 m"), "nil");
  EXPECT_EQ(redis("ZADD z LT INCR 0 m"), "nil");
  EXPECT_EQ(redis("ZADD z INCR 0 m"), "5");
}

}  // namespace
}  // namespace annulus::statemachine::kv::redis
