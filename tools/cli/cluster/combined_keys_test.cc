// The way from executed commands to proposed tag rules: patterns, sampling, the record and its
// transfer.
#include "consensus/wire/paged_report.h"
#include "node/server/combination_keeper.h"
#include "services/kv/combinations/key_pattern.h"
#include "services/redis/redis_harness.h"
#include "tools/cli/cluster/rule_proposals.h"

namespace annulus::tools {
namespace {

namespace kv = statemachine::kv;
using kv::CombinationRecord;
using Words = std::vector<std::string>;

/// Returns a word without digits that is different for each number.
std::string letters_of(std::size_t number) {
  std::string word = std::to_string(number);
  for (char& each : word) each = static_cast<char>(each - '0' + 'k');
  return word;
}

class CombinedKeysTest : public testing::Test {
 protected:
  CombinedKeysTest() {
    redis_.use_hash_tags();
    observer_.set_time(1'000);
  }
  CombinationRecord record() { return CombinationRecord::decode(observer_.save()).value(); }
  /// Returns "COMMAND NAME PATTERN..." for each line, sorted.
  Words proposed(std::vector<kv::TagRule> rules = {}) {
    Words lines;
    for (const auto& line : propose_rules(record(), kv::TagRules::make(std::move(rules)).value())) {
      lines.push_back(line.command + " " + line.rule.name);
      for (const auto& each : line.rule.patterns) lines.back() += " " + kv::escape_pattern(each);
    }
    std::ranges::sort(lines);
    return lines;
  }

  /// Returns the patterns for a store with keys of these MiB, and "!" before each too large family.
  Words families(const std::map<std::string, std::uint64_t>& keys) {
    const auto measure = [&keys](const std::vector<TagRule>& rules) {
      std::vector<TagRuleSize> sizes(rules.size());
      for (const auto& [key, size] : keys) {
        sizes[kv::TagRules::make(rules)->find(0, key).value()].bytes += size << 20U;
      }
      return sizes;
    };
    CombinedKeys found;
    EXPECT_TRUE(propose_families(record(), {}, measure, found).ok());
    Words all;
    for (const TagRule& rule : found.proposed_rules()) {
      all.insert(all.end(), rule.patterns.begin(), rule.patterns.end());
    }
    for (const auto& each : found.too_large) all.push_back("!" + each.first);
    std::ranges::sort(all);
    return all;
  }

  kv::redis::RedisHarness redis_;
  statemachine::CombinationObserver& observer_ = *redis_.service().combination_observer();
};

TEST(KeyPattern, ReplacesIdsAndKeepsNames) {
  EXPECT_EQ(kv::pattern_of_key("user:17:cart"), "user:*:cart");
  EXPECT_EQ(kv::pattern_of_key("s3:v2:job1234"), "s3:v2:job*");
  EXPECT_EQ(kv::pattern_of_key("task-abcdefab-dead-4bee-8f00-0123456789ab.t"), "task-*.t");
  EXPECT_EQ(kv::pattern_of_key("rate:10.0.0.1"), "rate:*");
}

TEST(KeyPattern, AlwaysMatchesItsKeyAndSurvivesEscaping) {
  constexpr std::string_view kAlphabet = "aaz019:.-* ',\\x\n\xff";
  std::uint64_t random = 1;
  for (std::size_t i = 0; i < 3'000; ++i) {
    std::string key;
    while (key.size() <= i % 200) {
      random = random * 6364136223846793005 + 1;
      key += kAlphabet[(random >> 40U) % kAlphabet.size()];
    }
    const std::string pattern = kv::pattern_of_key(key);
    ASSERT_LE(pattern.size(), kv::kKeyPatternBytesMax);
    ASSERT_TRUE(kv::TagRules::make({{"rule", {pattern}}})->find(0, key)) << key;
    ASSERT_EQ(kv::unescape_pattern(kv::escape_pattern(pattern)), pattern);
    const std::string quoted = kv::quote_pattern(pattern);
    ASSERT_EQ(kv::pattern_of_argument(quoted), pattern);
    ASSERT_EQ(kv::pattern_of_argument(quoted.substr(1, quoted.size() - 2)), pattern);
  }
}

TEST_F(CombinedKeysTest, IndependentKeysAndCommonTagsNeedNoNote) {
  for (const char* const line :
       {"MSET a 1 b 2", "MGET a b", "DEL a b", "UNLINK a b", "EXISTS a b", "TOUCH a b", "DBSIZE",
        "SINTER {u}a {u}b u", "BRPOP a 1", "PUBLISH a b", "EVAL return(1) 0", "SCRIPT FLUSH",
        "EVAL redis.call('GET','{u}x')redis.call('KEYS','{u}*')redis.call('PUBLISH',1,2) 1 {u}a"}) {
    EXPECT_FALSE(redis_(line).starts_with('-')) << line;
    EXPECT_EQ(proposed(), Words{}) << line;
  }
}

TEST_F(CombinedKeysTest, EachWayToCombineKeysIsNoted) {
  redis_("RENAME draft:1 page:1");
  redis_("MSETNX lock:1 1 lock:2 1");
  redis_("SINTER x{red} x{blue}");
  redis_("MOVE moved 1");
  redis_("EVAL redis.call('GET','active:7') 1 waiting:7");
  redis_("EVAL redis.call('GET','lone') 0");
  redis_("RPUSH ids 5");
  redis_("SORT ids BY weight_*");
  redis_("SWAPDB 1 2");
  EXPECT_EQ(proposed(),
            (Words{"EVAL active active:* waiting:*", "EVAL lone lone", "MOVE moved moved",
                   "MSETNX lock lock:*", "RENAME draft draft:* page:*", "SINTER blue blue red",
                   "SORT ids ids weight_*", "SWAPDB "}));
}

TEST_F(CombinedKeysTest, NoRuleCoversAScriptThatNeedsEveryKey) {
  redis_("EVAL redis.call('KEYS','cache:*') 1 a");
  EXPECT_EQ(proposed({{"all", {"*"}}}), Words{"KEYS in a script "});
}

TEST_F(CombinedKeysTest, AFrequentScriptIsSampledAndDoesNotHideItsRareBranch) {
  for (int i = 0; i < 2'000; ++i) {
    redis_.run({"EVAL", "redis.call('GET', ARGV[1])", "1", "home",
                i == 1'500 ? "rare" : "usual:" + std::to_string(i)});
  }
  EXPECT_EQ(proposed(), Words{"EVAL home home rare usual:*"});
  EXPECT_NEAR(static_cast<double>(record().uses().at("usual:*").count), 2'000, 260);
}

TEST_F(CombinedKeysTest, KnownQueuesGetTheirWholeRulesExceptWhatIsCovered) {
  redis_(
      "BRPOP mail mail\x06\x16"
      "3 1");
  redis_("BRPOP queue:low queue:default 1");
  redis_("EVAL return(1) 2 bull:mail:wait bull:mail:active");
  redis_("EVAL return(1) 2 shop:jobs:mail:wait shop:jobs:mail:stalled-check");
  EXPECT_EQ(proposed(),
            (Words{"BRPOP celery *.reply.celery.pidbox* mail mail\\x06\\x16* unacked unacked_index",
                   "BRPOP sidekiq queue:*", "EVAL bullmq bull:* shop:jobs:*"}));
  EXPECT_EQ(
      proposed({{"one", {"mail*", "unacked*", "queue:low"}}, {"two", {"bull*", "shop:*"}, 2}}),
      (Words{"BRPOP celery *.reply.celery.pidbox*", "BRPOP sidekiq queue:*"}));
  EXPECT_EQ(proposed({{"database", {}, 1}}), Words{});
}

TEST_F(CombinedKeysTest, ARuleForOneDatabaseDoesNotCoverTheSameNamesInAnother) {
  redis_("RENAME draft page");
  redis_.head().database = 1;
  redis_("RENAME draft page");
  EXPECT_EQ(proposed({{"first", {}, 0b01}}), Words{"RENAME draft draft page"});
  EXPECT_EQ(proposed({{"both", {}, 0b11}}), Words{});
}

TEST_F(CombinedKeysTest, OneCommandIsEnoughToProposeItsWholeFamilies) {
  redis_("SINTER my-app:worker:host mail.wait shard1 7:lock 7:jobs:done plain");
  redis_("BRPOP rq:queue:high rq:queue:low 1");
  EXPECT_EQ(families({}),
            (Words{"*:jobs:*", "*:lock", "mail.*", "my-app:*", "plain", "rq:*", "shard*"}));
}

TEST_F(CombinedKeysTest, FamiliesAreNarrowedOnlyIfTheirOtherKeysAreMostOfTheData) {
  redis_("RENAME app:jobs:wait log:last");
  EXPECT_EQ(families({{"app:jobs:wait", 900}, {"app:page", 9}}), (Words{"app:*", "log:*"}));
  EXPECT_EQ(families({{"app:page", 40}, {"log:old", 30}, {"other", 30}}),
            (Words{"!app:*", "app:jobs:*", "log:*"}));
  EXPECT_EQ(families({{"app:jobs:old", 9}}),
            (Words{"!app:*", "!app:jobs:*", "app:jobs:wait", "log:*"}));
}

TEST(CombinedKeys, AReportHasAPartForEachService) {
  const std::string report = "a\n\nservice jobs2\nb\n\nservice jobs\nc\n";
  EXPECT_EQ(record_of_service(report, "kv"), "a\n");
  EXPECT_EQ(record_of_service(report, "jobs2"), "b\n");
  EXPECT_EQ(record_of_service(report, "jobs"), "c\n");
  EXPECT_EQ(record_of_service(report, "job"), "");
}

TEST(CombinedKeys, RulesSufficeOnlyIfEachLineIsKnownAndHasOne) {
  CombinedKeys found;
  found.lines.emplace_back().rule = {"jobs", {"job:*"}};
  EXPECT_TRUE(found.do_rules_suffice());
  found.has_overflowed = true;
  EXPECT_FALSE(found.do_rules_suffice());
  found.has_overflowed = false;
  found.lines.emplace_back().command = "SWAPDB";
  EXPECT_FALSE(found.do_rules_suffice());
}

TEST_F(CombinedKeysTest, ATruncatedRecordIsRefused) {
  redis_("RENAME a b");
  const std::string saved = observer_.save();
  for (std::size_t bytes = 0; bytes < saved.size(); ++bytes) {
    EXPECT_FALSE(observer_.load(saved.substr(0, bytes))) << bytes;
  }
  EXPECT_TRUE(observer_.load(saved));
  EXPECT_EQ(observer_.save(), saved);
}

TEST(CombinationRecord, FoldsSimilarPatternsThenOverflowsAndFinallyForgets) {
  CombinationRecord record;
  record.set_time(1'000);
  record.add({"app:lock", "app:queue"}, 1, "EVAL", 1);
  for (std::size_t i = 0; i < 1'000; ++i) record.add({"app:user:" + letters_of(i)}, 1, "EVAL", 1);
  EXPECT_EQ(record.uses().size(), 3U);
  EXPECT_TRUE(record.uses().contains("app:user:*"));
  EXPECT_FALSE(record.has_overflowed());
  for (std::size_t i = 0; i < 1'000; ++i) record.add({letters_of(i)}, 1, "EVAL", 1);
  EXPECT_EQ(record.uses().size(), CombinationRecord::kPatternsMax);
  EXPECT_TRUE(CombinationRecord::decode(record.encode())->has_overflowed());
  record.set_time(2'000 + CombinationRecord::kRememberedSeconds);
  EXPECT_TRUE(record.uses().empty() && !record.has_overflowed());
  EXPECT_EQ(record.reach_s(), CombinationRecord::kRememberedSeconds);
}

TEST(CombinationRecord, MergesTheRecordOfAReplicaWithAnotherClock) {
  CombinationRecord one;
  CombinationRecord other;
  one.set_time(1'000);
  one.add({"a", "b"}, 1, "RENAME", 5);
  other.set_time(5'000);
  other.add({"b", "c"}, 1, "SINTER", 4);
  other.set_time(5'060);
  one.merge(other, 1'000 - 5'060);
  EXPECT_EQ(one.reach_s(), 60U);
  EXPECT_EQ(one.age_of(one.uses().at("c").last_s), 60U);
  EXPECT_EQ(one.uses().at("b").count, 5U);
  EXPECT_EQ(one.uses().at("a").family, one.uses().at("c").family);
}

TEST(PagedReport, AReaderNeverMixesTwoEditions) {
  consensus::PagedReport report;
  consensus::PagedReportReader reader(1);
  char filler = 'a';
  for (int turn = 0; turn < 20 && !reader.is_complete(); ++turn) {
    const std::string answer = report.answer(reader.question());
    reader.on_answer(answer);
    EXPECT_FALSE(reader.on_answer(answer));
    if (turn == 2) report.answer(consensus::PagedReportReader(2).question());
    report.renew([&filler] { return std::string(5'000, filler++); });
  }
  EXPECT_EQ(reader.text(), std::string(5'000, 'c'));
  for (const char* const malformed : {"?", "?1", "?1 ", "?1 x\n", "?1 -1\n"}) {
    EXPECT_EQ(report.answer(malformed), "");
  }
}

}  // namespace
}  // namespace annulus::tools
