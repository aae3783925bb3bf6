#include <string>

#include "services/lua/script_harness.h"
#include "services/redis/redis_harness.h"
#include "services/redis/streams/stream_call.h"

namespace annulus::statemachine::kv::redis {
namespace {

/// The entries have the ids `first`-0 to `last`-0.
void add_entries(RedisHarness& redis, int first, int last, const std::string& value = "v") {
  for (int i = first; i <= last; ++i) redis.run({"XADD", "s", std::to_string(i), "f", value});
}

/// The command that a blocked one asks its sender to repeat, after its timeout.
std::string retry_of(RedisHarness& redis, const std::vector<std::string>& words) {
  const Answer answer = redis.run_body(redis.body_of(words));
  if (answer.status != CommandStatus::kNotFound) return "(not blocked)";
  std::string_view rest = answer.bytes;
  std::string shown = std::to_string(stream_items::read_record<BlockedHead>(rest).timeout_ms.get());
  for (rest.remove_prefix(sizeof(BlockedHead)); !rest.empty();) {
    const auto bytes = stream_items::read_record<u32le>(stream_items::take_bytes(rest, 4));
    shown.append(" ").append(stream_items::take_bytes(rest, bytes));
  }
  return shown;
}

TEST(StreamItems, EncodedIdsKeepTheirOrder) {
  const std::vector<std::uint64_t> numbers = {0,    1,     0xf7,        0xf8,
                                              0xff, 0x100, 1ULL << 56U, UINT64_MAX};
  std::string before(1, stream_items::kGroupContent);
  for (const std::uint64_t ms : numbers) {
    for (const std::uint64_t sequence : numbers) {
      const std::string key = stream_items::with_id({}, {ms, sequence});
      EXPECT_LT(before, key);
      std::string_view rest = key;
      EXPECT_TRUE(stream_items::take_id(rest) == (StreamId{ms, sequence}) && rest.empty());
      before = key;
    }
  }
}

TEST(Streams, IdsFollowTheClockAndNeverGoBack) {
  RedisHarness redis;
  redis.head().time = 5'000;
  EXPECT_EQ(redis("XADD s * a 1"), "5000-0");
  redis.head().time = 4'000;
  EXPECT_EQ(redis("XADD s * a 2"), "5000-1");
  EXPECT_EQ(redis("XADD s 5000-* a 3"), "5000-2");
  EXPECT_EQ(redis("XADD s 6000-18446744073709551615 a 4"), "6000-18446744073709551615");
  EXPECT_TRUE(redis("XADD s 6000-* a 5").ends_with("smaller than the target stream top item"));
  EXPECT_EQ(redis("XADD s * a 5"), "6001-0");
  EXPECT_EQ(redis("XSETID s 18446744073709551615-18446744073709551615"), "OK");
  EXPECT_TRUE(redis("XADD s * a 6").starts_with("-ERR The stream has exhausted"));
}

TEST(Streams, ARefusedEntryCreatesNoStream) {
  RedisHarness redis;
  EXPECT_EQ(redis("XADD s 0 a 1"), "-ERR The ID specified in XADD must be greater than 0-0");
  EXPECT_EQ(redis("XADD s 1-2-* a 1"), "-" + std::string(kInvalidStreamId));
  EXPECT_EQ(redis("XADD s MAXLEN ~ 1"), "-ERR wrong number of arguments for 'xadd' command");
  EXPECT_EQ(redis("XADD s NOMKSTREAM * a 1"), "nil");
  EXPECT_EQ(redis("XGROUP CREATE s g x MKSTREAM"), "-" + std::string(kInvalidStreamId));
  EXPECT_EQ(redis("XTRIM s MINID ~ 5"), ":0");
  EXPECT_EQ(redis.service().used_bytes(), 0U);
}

TEST(Streams, RangesIncludeOrExcludeTheirEnds) {
  RedisHarness redis;
  add_entries(redis, 1, 300);
  EXPECT_EQ(redis("XDEL s 249 249 999"), ":1");
  EXPECT_EQ(redis("XRANGE s (247-0 250"), "[[248-0 [f v]] [250-0 [f v]]]");
  EXPECT_EQ(redis("XREVRANGE s (251-0 - COUNT 2"), "[[250-0 [f v]] [248-0 [f v]]]");
  EXPECT_EQ(redis("XRANGE s 5 4"), "[]");
  EXPECT_EQ(redis("XRANGE s - (0-0"), "-ERR invalid end ID for the interval");
}

TEST(Streams, EntriesKeepTheirFieldsWithOrWithoutATemplate) {
  RedisHarness redis;
  for (int i = 1; i <= 60; ++i) {
    const std::string id = std::to_string(i) + "-0";
    const std::string name = "a-field-name-" + std::to_string(i % 40);
    const std::string value(static_cast<std::size_t>(i * i * 3), 'v');
    redis.run({"XADD", "s", id, name, value, "", ""});
    EXPECT_EQ(redis("XRANGE s " + id + " +"), "[[" + id + " [" + name + " " + value + "  ]]]");
  }
}

TEST(Streams, RepeatedFieldNamesTakeNoMemory) {
  RedisHarness redis;
  redis.head().time = 1'800'000'000'000;
  for (int i = 0; i < 200; ++i) redis("XADD s * temperature 20.5 humidity 40");
  const std::uint64_t before = redis.service().used_bytes();
  redis("XADD s * temperature 20.5 humidity 40");
  EXPECT_EQ(redis.service().used_bytes() - before, 19U);
}

TEST(Streams, ApproximateTrimmingRemovesWholeBlocks) {
  RedisHarness redis;
  add_entries(redis, 1, 550);
  EXPECT_EQ(redis("XTRIM s MAXLEN = 505"), ":45");
  EXPECT_EQ(redis("XTRIM s MAXLEN ~ 460"), ":0");
  EXPECT_EQ(redis("XTRIM s MAXLEN ~ 0 LIMIT 154"), ":55");
  EXPECT_EQ(redis("XTRIM s MINID ~ 300"), ":100");
  EXPECT_EQ(redis("XADD s MAXLEN ~ 251 551 f v"), "551-0");
  EXPECT_EQ(redis("XLEN s"), ":251");
  EXPECT_EQ(redis("XTRIM s MAXLEN ~ 0"), ":251");
  EXPECT_EQ(redis("XINFO GROUPS s"), "[]");
  add_entries(redis, 600, 620, std::string(10'000, 'v'));
  EXPECT_EQ(redis("XTRIM s MAXLEN ~ 3"), ":18");
}

TEST(Streams, AWaitingReadKeepsTheIdThatTheDollarMeant) {
  RedisHarness redis;
  add_entries(redis, 7, 7);
  EXPECT_EQ(redis("XREAD BLOCK 50 STREAMS s $"), "nil");
  redis.head().flags = kMayBlock | kResp3;
  EXPECT_EQ(redis("XREAD STREAMS s $"), "nil");
  EXPECT_EQ(retry_of(redis, {"XREAD", "BLOCK", "50", "STREAMS", "s", "t", "$", "$"}),
            "50 XREAD BLOCK 50 COUNT 1000 STREAMS s t 7-0 0-0");
  add_entries(redis, 8, 9);
  EXPECT_EQ(redis("XREAD BLOCK 50 COUNT 1 STREAMS s t 7-0 0-0"), "{s [[8-0 [f v]]]}");
}

TEST(StreamGroups, AnEntryIsPendingUntilItIsAcknowledged) {
  RedisHarness redis;
  add_entries(redis, 1, 3);
  EXPECT_EQ(redis("XGROUP CREATE s g 0"), "OK");
  EXPECT_EQ(redis("XREADGROUP GROUP g bob COUNT 2 STREAMS s >"), "[[s [[1-0 [f v]] [2-0 [f v]]]]]");
  EXPECT_EQ(redis("XREADGROUP GROUP g ann STREAMS s s > >"), "[[s [[3-0 [f v]]]]]");
  EXPECT_EQ(redis("XPENDING s g"), "[:3 1-0 3-0 [[ann 1] [bob 2]]]");
  redis("XDEL s 1");
  redis.head().time = redis.head().time + 30;
  EXPECT_EQ(redis("XREADGROUP GROUP g bob STREAMS s 0"), "[[s [[1-0 nil] [2-0 [f v]]]]]");
  EXPECT_EQ(redis("XPENDING s g - + 9 bob"), "[[1-0 bob :30 :1] [2-0 bob :0 :2]]");
  EXPECT_EQ(redis("XACK s g 1 x"), "-" + std::string(kInvalidStreamId));
  EXPECT_EQ(redis("XACK s g 1 1 9"), ":1");
  EXPECT_EQ(redis("XPENDING s g IDLE 30 - + 9"), "[[3-0 ann :30 :1]]");
}

TEST(StreamGroups, OnlyIdleEntriesAreClaimed) {
  RedisHarness redis;
  add_entries(redis, 1, 4);
  redis("XGROUP CREATE s g 0");
  redis("XREADGROUP GROUP g ann COUNT 3 STREAMS s >");
  EXPECT_EQ(redis("XCLAIM s g bob 10 1"), "[]");
  redis.head().time = redis.head().time + 10;
  EXPECT_EQ(redis("XCLAIM s g bob 10 1 1 4"), "[[1-0 [f v]]]");
  redis("XDEL s 2");
  EXPECT_EQ(redis("XAUTOCLAIM s g cat 10 - COUNT 1"), "[3-0 [] [2-0]]");
  EXPECT_EQ(redis("XAUTOCLAIM s g cat 10 3-0 JUSTID"), "[0-0 [3-0] []]");
  EXPECT_EQ(redis("XCLAIM s g bob 0 4 FORCE JUSTID IDLE 7 RETRYCOUNT 5"), "[4-0]");
  EXPECT_EQ(redis("XPENDING s g - + 9"), "[[1-0 bob :0 :2] [3-0 cat :0 :1] [4-0 bob :7 :5]]");
  EXPECT_EQ(redis("XPENDING s g - + 9 ann"), "[]");
}

TEST(StreamGroups, TheLagIsUnknownBeforeADeletedEntry) {
  RedisHarness redis;
  redis.head().flags = kResp3;
  add_entries(redis, 1, 4);
  redis("XGROUP CREATE s g 0");
  EXPECT_EQ(redis("XINFO GROUPS s"),
            "[{name g consumers :0 pending :0 last-delivered-id 0-0 entries-read nil lag :4}]");
  redis("XREADGROUP GROUP g c COUNT 1 NOACK STREAMS s >");
  EXPECT_TRUE(
      redis("XINFO GROUPS s").ends_with(":0 last-delivered-id 1-0 entries-read :1 lag :3}]"));
  redis("XDEL s 3");
  EXPECT_TRUE(redis("XINFO GROUPS s").ends_with("entries-read :1 lag nil}]"));
  redis("XREADGROUP GROUP g c STREAMS s >");
  EXPECT_TRUE(redis("XINFO GROUPS s").ends_with("entries-read :4 lag :0}]"));
}

TEST(StreamGroups, EntriesThatAreRemovedUnreadLeaveTheLag) {
  for (const std::string removal : {"XTRIM s MAXLEN 3", "XTRIM s MINID 7", "XDEL s 1 2 3 4 5 6"}) {
    SCOPED_TRACE(removal);
    RedisHarness redis;
    add_entries(redis, 1, 9);
    redis("XGROUP CREATE s g 0");
    redis("XREADGROUP GROUP g c COUNT 2 NOACK STREAMS s >");
    redis(removal);
    EXPECT_CONTAINS(redis("XINFO GROUPS s"), "entries-read :2 lag :3]");
    redis("XREADGROUP GROUP g c COUNT 1 NOACK STREAMS s >");
    EXPECT_CONTAINS(redis("XINFO STREAM s FULL"), "entries-read :7 lag :2 ");
    redis("XTRIM s MAXLEN 0");
    EXPECT_CONTAINS(redis("XINFO GROUPS s"), "lag :0]");
    add_entries(redis, 10, 11);
    redis("XREADGROUP GROUP g c NOACK STREAMS s >");
    EXPECT_CONTAINS(redis("XINFO GROUPS s"), "entries-read :11 lag :0]");
  }
}

TEST(StreamGroups, ALagThatWasWrongAtLevel4IsRightAfterTheUpgrade) {
  RedisHarness redis;
  redis.set_feature_level(4);
  add_entries(redis, 1, 9);
  redis("XGROUP CREATE s g 0");
  redis("XREADGROUP GROUP g c COUNT 2 NOACK STREAMS s >");
  redis("XTRIM s MAXLEN 3");
  redis("XREADGROUP GROUP g c NOACK STREAMS s >");
  EXPECT_CONTAINS(redis("XINFO GROUPS s"), "entries-read :5 lag :4]");
  redis.set_feature_level(5);
  EXPECT_CONTAINS(redis("XINFO GROUPS s"), "lag :0]");
  add_entries(redis, 10, 10);
  redis("XREADGROUP GROUP g c NOACK STREAMS s >");
  EXPECT_CONTAINS(redis("XINFO GROUPS s"), "entries-read :10 lag :0]");
}

TEST(StreamGroups, RemovingAConsumerOrAGroupFreesAllThatItHad) {
  RedisHarness redis;
  add_entries(redis, 1, 400);
  redis("XGROUP CREATE s other 0");
  redis("XREADGROUP GROUP other c COUNT 2 STREAMS s >");
  const std::uint64_t without_group = redis.service().used_bytes();
  redis("XGROUP CREATE s g 0");
  redis("XREADGROUP GROUP g ann COUNT 100 STREAMS s >");
  const std::uint64_t without_consumer = redis.service().used_bytes();
  const std::string name(20'000, 'n');
  redis("XREADGROUP GROUP g " + name + " STREAMS s >");
  EXPECT_EQ(redis("XGROUP DELCONSUMER s g " + name), ":300");
  EXPECT_EQ(redis.service().used_bytes(), without_consumer);
  EXPECT_EQ(redis("XGROUP DESTROY s g"), ":1");
  EXPECT_EQ(redis.service().used_bytes(), without_group);
  EXPECT_EQ(redis("XPENDING s other"), "[:2 1-0 2-0 [[c 2]]]");
}

TEST(StreamGroups, AReplyThatDoesNotFitDeliversNothing) {
  RedisHarness redis(1U << 20U, 4'096);
  add_entries(redis, 1, 2, std::string(3'000, 'v'));
  redis("XGROUP CREATE s g 0");
  EXPECT_EQ(redis("XREADGROUP GROUP g c STREAMS s >"), "(too_large)");
  EXPECT_EQ(redis("XCLAIM s g c 0 1 2 FORCE LASTID 2"), "(too_large)");
  EXPECT_EQ(redis("XINFO GROUPS s"),
            "[[name g consumers :0 pending :0 last-delivered-id 0-0 entries-read nil lag :2]]");
}

TEST(StreamGroups, AFullStoreCanStillBeDrained) {
  RedisHarness redis(100'000);
  redis("XGROUP CREATE s g 0 MKSTREAM");
  add_entries(redis, 1, 120, std::string(900, 'v'));
  EXPECT_EQ(redis.run({"XADD", "s", "*", "f", std::string(900, 'v')}), "(no_space)");
  EXPECT_TRUE(redis("XREADGROUP GROUP g c COUNT 2 STREAMS s >").starts_with("[[s [[1-0"));
  EXPECT_EQ(redis("XACK s g 1 2"), ":2");
  EXPECT_EQ(redis("XTRIM s MINID 3"), ":2");
}

TEST(StreamGroups, ACountBoundsTheGrowthOfARead) {
  RedisHarness redis;
  const auto is_bounded = [&redis](const std::vector<std::string>& words) {
    const std::string body = redis.body_of(words);
    const ParsedBody parsed(as_bytes(body));
    return growth_of(parsed.command(), parsed.arguments()) != kUnboundedGrowth;
  };
  EXPECT_TRUE(is_bounded({"XREADGROUP", "GROUP", "g", "c", "COUNT", "1000", "STREAMS", "s", ">"}));
  EXPECT_TRUE(is_bounded({"XREADGROUP", "GROUP", "g", "c", "NOACK", "STREAMS", "s", ">"}));
  EXPECT_TRUE(is_bounded({"XAUTOCLAIM", "s", "g", "c", "0", "-"}));
  EXPECT_FALSE(is_bounded({"XAUTOCLAIM", "s", "g", "c", "0", "-", "COUNT", "576460752303423487"}));
}

}  // namespace
}  // namespace annulus::statemachine::kv::redis
