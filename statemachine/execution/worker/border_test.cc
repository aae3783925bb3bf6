// Scripts and transactions that need a key of another group of replicas change nothing.
#include "services/kv/kv_tag.h"
#include "statemachine/border_refusal.h"
#include "statemachine/conditional_group.h"
#include "tests/support/engine_fixture.h"
#include "tests/support/redis_body.h"

namespace annulus::statemachine {
namespace {

/// The first replica holds the lower half of the key classes.
class BorderTest : public EachSetupFixture {
 protected:
  BorderTest() : EachSetupFixture({.partitions = 2}) {
    raise_level(first_level_with(&Rules::rolls_back_at_borders) - 1);
    first_.exchange.partitions().assign({consensus::PartitionMask{0b01}, 0});
    second_.exchange.partitions().assign({consensus::PartitionMask{0b10}, 0});
    const DivideState body{static_cast<std::uint8_t>(SystemCommand::kDivide), {}, 0b10};
    decide({{0, 1, system_body(body), kSystemService}});
  }

  static std::string key_of_group(std::uint64_t group, const std::string& stem) {
    for (int i = 0;; ++i) {
      std::string key = stem + std::to_string(i);
      if (kv::hash_with_class_of_tag(kv::bytes(key)) >> 63U == group) return key;
    }
  }
  /// Names with this tag are in the class of the key.
  static std::string tag_of(const std::string& key) { return "{" + key + "}"; }
  void raise_level(std::uint16_t level = first_level_with(&Rules::rolls_back_at_borders)) {
    ++instance_;
    for (Replica* replica : {&first_, &second_}) {
      replica->push_upgrade(consensus::Versions::at_level(level), instance_);
    }
  }
  Answer run(Bytes body, std::uint8_t service = kKv) {
    ++writes_;
    return first_.answer(decide({{session_, writes_, std::move(body), service, 0, writes_}}));
  }
  Answer run_transaction(const GroupParts& parts) {
    Bytes group = atomic_body(parts);
    make_all_or_nothing(*reinterpret_cast<AtomicHead*>(group.data()));
    return run(std::move(group), kSystemService);
  }
  /// The script adds to the list `home_`, and then makes the call, whose error it ignores.
  Bytes push_and_call(const std::string& call, const std::string& argument) const {
    const std::string script =
        "redis.call('RPUSH', KEYS[1], 1) pcall(redis.pcall, " + call + ") return 1";
    return redis_body({"EVAL", script, "1", home_, argument});
  }
  std::string length_of(const std::string& list) { return run(redis_body({"LLEN", list})).bytes; }

  const std::string home_ = key_of_group(0, "home");
  const std::string near_ = key_of_group(0, "near");
  const std::string far_ = key_of_group(1, "far");
  std::uint64_t writes_ = 0;
};
INSTANTIATE_FOR_EACH_SETUP(BorderTest);

TEST_P(BorderTest, ATransactionThatOnlyReadsInOtherGroupsIsUndoneAtItsBudget) {
  raise_level(first_level_with(&Rules::undoes_failed_groups));
  run(redis_body({"SCRIPT", "BUDGET", "INSTRUCTIONS", "10000"}));
  const Answer answer =
      run_transaction({{kKv, redis_body({"RPUSH", home_, "1"})},
                       {kKv, redis_body({"LLEN", far_})},
                       {kKv, redis_body({"EVAL", "while 1 do end", "1", home_})}});
  EXPECT_EQ(answer.status, CommandStatus::kTooLarge);
  EXPECT_EQ(length_of(home_), ":0\r\n");
}

TEST_P(BorderTest, AScriptKeepsItsWritesBelowTheLevel) {
  EXPECT_EQ(run(push_and_call("'GET', ARGV[1]", far_)).bytes, ":1\r\n");
  EXPECT_EQ(length_of(home_), ":1\r\n");
}

TEST_P(BorderTest, AScriptIsUndonePastEveryPcallAndNamesBothKeys) {
  raise_level();
  // After a few calls, the script runs on a guess.
  for (int i = 0; i < 5; ++i)
    EXPECT_EQ(run(push_and_call("'GET', ARGV[1]", near_)).bytes, ":1\r\n");
  const Answer refused = run(push_and_call("'GET', ARGV[1]", tag_of(far_) + "\r\n+OK"));
  EXPECT_EQ(refused.status, CommandStatus::kOtherPartition);
  EXPECT_TRUE(refused.bytes.starts_with("-CROSSSLOT")) << refused.bytes;
  EXPECT_LT(refused.bytes.find(home_), refused.bytes.find(far_));
  EXPECT_NE(refused.bytes.find(far_), std::string::npos);
  EXPECT_EQ(refused.bytes.find('\n'), refused.bytes.size() - 1);
  EXPECT_EQ(length_of(home_), ":5\r\n");
  EXPECT_EQ(first_.hashes().kept, first_.hashes().recomputed);
}

TEST_P(BorderTest, ASearchCrossesUnlessItsPatternLiesWithinOneLocalTag) {
  raise_level();
  for (const char* const call : {"'KEYS', ARGV[1]", "'SCAN', 0, 'COUNT', 5, 'MATCH', ARGV[1]"}) {
    for (const std::string& pattern : {std::string("*"), "*" + tag_of(near_), tag_of(far_) + "*"}) {
      EXPECT_EQ(run(push_and_call(call, pattern)).status, CommandStatus::kOtherPartition)
          << pattern;
    }
    EXPECT_EQ(run(push_and_call(call, "bull:" + tag_of(near_) + ":*")).status, CommandStatus::kOk);
  }
  EXPECT_EQ(run(push_and_call("'SCAN', 0", "")).status, CommandStatus::kOtherPartition);
  EXPECT_EQ(run(push_and_call("'SORT', KEYS[1], 'BY', ARGV[1]", tag_of(far_) + "*")).status,
            CommandStatus::kOtherPartition);
  EXPECT_EQ(length_of(home_), ":2\r\n");
}

TEST_P(BorderTest, ATransactionWithinOneGroupIsUndoneWhole) {
  raise_level();
  const Bytes push = redis_body({"RPUSH", near_, "job"});
  const Answer refused = run_transaction({{kKv, push},
                                          {kKv, push_and_call("'GET', ARGV[1]", near_)},
                                          {kKv, push_and_call("'GET', ARGV[1]", far_)},
                                          {kKv, push}});
  EXPECT_TRUE(is_border_refusal(refused.status, refused.bytes.size()));
  EXPECT_EQ(length_of(near_) + length_of(home_), ":0\r\n:0\r\n");
}

TEST_P(BorderTest, ATransactionAcrossGroupsLosesOnlyTheScript) {
  raise_level();
  const Answer answer = run_transaction({{kKv, redis_body({"RPUSH", near_, "job"})},
                                         {kKv, push_and_call("'GET', ARGV[1]", far_)},
                                         {kKv, redis_body({"RPUSH", far_, "job"})}});
  EXPECT_EQ(answer.status, CommandStatus::kOk);
  EXPECT_EQ(length_of(near_) + length_of(home_), ":1\r\n:0\r\n");
}

TEST_P(BorderTest, ARefusalCarriesNoNoteOfTheKeysThatWereRead) {
  raise_level();
  Bytes body = redis_body(
      {"EVAL", "redis.call('GET', KEYS[1]) return redis.call('GET', ARGV[1])", "1", home_, far_});
  reinterpret_cast<kv::redis::BodyHead*>(body.data())->flags |= kv::redis::kListsReads;
  const Answer refused = run(std::move(body));
  EXPECT_TRUE(refused.bytes.starts_with("-CROSSSLOT")) << refused.bytes;
}

TEST_P(BorderTest, EveryWildcardBeforeTheTagMakesASearchCross) {
  raise_level();
  for (const char* const wildcard : {"?", "[ab]", "\\a"}) {
    EXPECT_EQ(run(push_and_call("'KEYS', ARGV[1]", wildcard + tag_of(near_))).status,
              CommandStatus::kOtherPartition)
        << wildcard;
  }
}

TEST_P(BorderTest, AScriptCannotCatchTheRefusalBeforeItsFirstWrite) {
  raise_level();
  const char* const script = "redis.pcall('GET', ARGV[1]) return redis.call('RPUSH', KEYS[1], 1)";
  EXPECT_EQ(run(redis_body({"EVAL", script, "1", home_, far_})).status,
            CommandStatus::kOtherPartition);
  EXPECT_EQ(length_of(home_), ":0\r\n");
}

}  // namespace
}  // namespace annulus::statemachine
