#include <gtest/gtest.h>

#include <string>
#include <vector>

#include "tools/cli/demo/redis_link.h"
#include "tools/cli/follow/bookmark.h"
#include "tools/cli/follow/follow_options.h"
#include "tools/cli/follow/stream_translator.h"
#include "tools/cli/follow/value_digest.h"

namespace annulus::tools {
namespace {

using statemachine::kv::KvType;

std::string wire(const std::vector<RedisPort::Words>& commands) {
  std::string bytes;
  for (const RedisPort::Words& words : commands) append_command(words, bytes);
  return bytes;
}

std::string complete_steps(const CommandBatch& batch) {
  return std::string(batch.encoded(batch.boundary(0), batch.boundary(batch.steps())));
}

/// Returns the commands for the cluster, or the error.
std::string translated(const std::string& stream) {
  StreamTranslator translator(0, 0);
  const Status fed = translator.feed(stream);
  return fed ? complete_steps(translator.batch()) : fed.error().message;
}

Result<FollowOptions> options_of(std::string url, std::vector<std::string> proxies = {}) {
  return FollowOptions::from({.url = std::move(url), .proxies = std::move(proxies)}, {});
}

TEST(StreamTranslator, HoldsBackEveryFormOfExpiryTime) {
  EXPECT_EQ(translated(wire({{"set", "k", "PX", "NX", "pxat", "7"},
                             {"SET", "k", "v", "EX", "7"},
                             {"SETEX", "k", "7", "v"},
                             {"PSETEX", "k", "7", "v"},
                             {"expire", "k", "7"},
                             {"PEXPIREAT", "k", "7", "GT"},
                             {"RESTORE", "k", "7", "payload", "ABSTTL"}})),
            wire({{"set", "k", "PX", "NX", "pxat", "10000000000000007"},
                  {"SET", "k", "v", "EX", "10000000000007"},
                  {"SETEX", "k", "10000000000007", "v"},
                  {"PSETEX", "k", "10000000000000007", "v"},
                  {"expire", "k", "10000000000007"},
                  {"PEXPIREAT", "k", "10000000000000007", "GT"},
                  {"RESTORE", "k", "10000000000000007", "payload", "ABSTTL"}}));
}

TEST(StreamTranslator, HoldsBackTheExpiryTimesOfFields) {
  EXPECT_EQ(translated(wire({{"HPEXPIREAT", "k", "7", "GT", "FIELDS", "1", "f"},
                             {"hsetex", "k", "FNX", "FIELDS", "1", "PX", "1", "exat", "7"},
                             {"HSETEX", "k", "KEEPTTL", "FIELDS", "1", "f", "v"}})),
            wire({{"HPEXPIREAT", "k", "10000000000000007", "GT", "FIELDS", "1", "f"},
                  {"HSETEX", "k", "PXAT", "10000000000007000", "FIELDS", "1", "PX", "1"},
                  {"HSETEX", "k", "KEEPTTL", "FIELDS", "1", "f", "v"}}));
}

TEST(StreamTranslator, GivesNoExpiryTimeToOtherWrites) {
  const std::string stream = wire(
      {{"RESTORE", "k", "0", "payload"}, {"SET", "k", "EX", "KEEPTTL"}, {"HSET", "k", "EX", "7"}});
  EXPECT_EQ(translated(stream), stream);
  EXPECT_EQ(translated(wire({{"SET", "k", "v", "IFEQ", "EX"}})), wire({{"SET", "k", "v"}}));
}

TEST(StreamTranslator, RewritesFormsThatTheClusterWouldRefuse) {
  const std::pair<RedisPort::Words, RedisPort::Words> cases[] = {
      {{"XTRIM", "k", "MINID", "=", "5-0", "limit", "9", "KEEPREF"},
       {"XTRIM", "k", "MINID", "=", "5-0"}},
      {{"XADD", "LIMIT", "NOMKSTREAM", "LIMIT", "9", "MAXLEN", "=", "5", "1-1", "LIMIT", "3"},
       {"XADD", "LIMIT", "NOMKSTREAM", "MAXLEN", "=", "5", "1-1", "LIMIT", "3"}},
      {{"HSETEX", "k", "FIELDS", "1", "PX", "1.5"}, {"HSET", "k", "PX", "1.5"}},
      {{"LSET", "k", "9223372036854775807", "v"}, {"LSET", "k", "-1", "v"}},
      {{"SET", "k", "v", "IFNE", "EX"}, {"SET", "k", "v"}}};
  for (const auto& [sent, wanted] : cases) EXPECT_EQ(translated(wire({sent})), wire({wanted}));
}

TEST(StreamTranslator, KeepsTheLatestAnnouncementOfEachSentinel) {
  const std::string earlier = wire({{"PUBLISH", kSentinelChannel, "moved,1,id,0,name,old,2,0"},
                                    {"PUBLISH", kSentinelChannel, "not,an,announcement"}});
  StreamTranslator translator(0, 0);
  ASSERT_TRUE(
      translator.feed(earlier + wire({{"PUBLISH", kSentinelChannel, "s,1,id,1,name,new,3,1"}}))
          .ok());
  ASSERT_EQ(translator.sentinels().size(), 1U);
  EXPECT_EQ(translator.sentinels().at("s:1").primary, "new:3");
  EXPECT_EQ(translator.sentinels().at("s:1").offset, earlier.size());
  EXPECT_EQ(complete_steps(translator.batch()), "");
}

TEST(StreamTranslator, EndsAStepOnlyAfterAWholeTransaction) {
  const std::string before = wire({{"PING"}, {"SELECT", "3"}, {"REPLCONF", "GETACK", "*"}});
  const std::string stream =
      before + wire({{"MULTI"}, {"INCR", "a"}, {"SELECT", "4"}, {"INCR", "b"}, {"EXEC"}});
  StreamTranslator translator(100, 0);
  CommandBatch& batch = translator.batch();
  for (const char byte : stream.substr(0, stream.size() - 1)) {
    ASSERT_TRUE(translator.feed({&byte, 1}).ok());
  }
  batch.drop_steps();
  EXPECT_EQ(batch.boundary(0).offset, 100 + before.size());
  EXPECT_EQ(batch.boundary(0).database, 3U);
  ASSERT_TRUE(translator.feed("\n").ok());
  ASSERT_EQ(batch.steps(), 1U);
  EXPECT_EQ(complete_steps(batch), wire({{"INCR", "a"}, {"SELECT", "4"}, {"INCR", "b"}}));
  EXPECT_EQ(batch.boundary(1).offset, 100 + stream.size());
  EXPECT_EQ(batch.boundary(1).database, 4U);
  EXPECT_EQ(batch.describe(2), "the command 'INCR' on 'b'");
}

TEST(StreamTranslator, SplitsATransactionThatTheClusterWouldRefuse) {
  const std::string begin = wire({{"MULTI"}});
  const std::string write = wire({{"INCR", "a"}});
  std::string stream = begin;
  for (std::size_t i = 0; i <= StreamTranslator::kStepCommandsMax; ++i) stream += write;
  StreamTranslator translator(0, 0);
  ASSERT_TRUE(translator.feed(stream).ok());
  ASSERT_EQ(translator.batch().steps(), 1U);
  EXPECT_EQ(translator.batch().boundary(1).commands, StreamTranslator::kStepCommandsMax);
  EXPECT_EQ(translator.batch().boundary(1).offset, stream.size() - write.size());
}

TEST(StreamTranslator, StopsAtWhatItCannotTranslate) {
  const std::pair<std::string, std::string> cases[] = {
      {wire({{"SELECT", "16"}}), "databases 0 to 15"},
      {wire({{"SELECT"}}), "databases 0 to 15"},
      {wire({{"HSETEX", "k", "PXAT", "10000000000000000", "FIELDS", "1", "f", "v"}}),
       "300,000 years"},
      {wire({{"HSETEX", "k", "FIELDS", "2", "f", "v"}}), "wrong number"},
      {wire({{"HPEXPIREAT", "k", "7"}}), "too few"},
      {wire({{"EVALSHA", "abc", "0"}}), "lua-replicate-commands"},
      {wire({{"EXPIRE", "k", "10000000000000"}}), "300,000 years"},
      {"*1\r\n+OK\r\n", "damaged"},
      {"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$100000000\r\nabc", "too large"}};
  for (const auto& [stream, error] : cases) {
    EXPECT_NE(translated(stream).find(error), std::string::npos) << stream;
  }
}

TEST(Bookmark, ReadsOnlyWhatItHasWritten) {
  const Bookmark written{UINT64_MAX, 2, Bookmark::Phase::kFollowing, {"abc", 4}, 15};
  EXPECT_EQ(Bookmark::parse(written.text()).value_or(Bookmark{}).text(), written.text());
  EXPECT_EQ(Bookmark::parse("1 2 F a 4 5 6").value_or(Bookmark{}).sentinels, 6U);
  for (const char* text : {"1 2 F a 4 5 open", "1 2 F a 4 5 6 open"}) {
    EXPECT_TRUE(Bookmark::parse(text).value_or(Bookmark{}).has_open_results) << text;
  }
  for (const char* text :
       {"", "1 2 X abc 4 5", "1 2 F abc 4 16", "1 2 F abc 4", "1 2 F a 4 5 6 7"}) {
    EXPECT_FALSE(Bookmark::parse(text)) << text;
  }
}

TEST(FollowOptions, ReadsEveryPartOfAUrl) {
  const auto options = options_of("rediss://mo%76er:p:%40s@[::1]:7000/0", {"a:1", "b"});
  ASSERT_TRUE(options.ok());
  EXPECT_TRUE(options->source.server.tls.is_enabled);
  EXPECT_EQ(options->source.user, "mover");
  EXPECT_EQ(options->source.password, "p:@s");
  EXPECT_EQ(options->source.server.address(), "::1:7000");
  ASSERT_EQ(options->proxies.size(), 2U);
  EXPECT_EQ(options->proxies[0].server.address(), "a:1");
  EXPECT_EQ(options->proxies[1].server.address(), "b:6379");
}

TEST(FollowOptions, RefusesAMalformedUrlWithoutQuotingIt) {
  for (const char* url : {"", "secret", "http://secret", "redis://", "redis://u:secret",
                          "redis://:secret@h:0", "redis://:secret@h:65536", "redis://:secret@h/3",
                          "redis://:secret%4@h", "redis://[secret", "redis://h?password=secret"}) {
    const auto options = options_of(url);
    ASSERT_FALSE(options.ok()) << url;
    EXPECT_EQ(options.error().message.find("secret"), std::string::npos);
  }
  EXPECT_FALSE(options_of("redis://h", {"a:"}).ok());
}

TEST(ValueDigest, DependsOnTheOrderOfAListButNotOfASet) {
  const auto digest = [](KvType type, std::string_view first, std::string_view second) {
    ValueDigest value(type);
    EXPECT_TRUE(value.on_element(first).ok() && value.on_element(second).ok());
    return value.result();
  };
  EXPECT_NE(digest(KvType::kList, "a", "b"), digest(KvType::kList, "b", "a"));
  EXPECT_EQ(digest(KvType::kSet, "a", "b"), digest(KvType::kSet, "b", "a"));
}

TEST(ValueDigest, OutlinesAreNearOnlyIfFractionalScoresDifferInTheirLastBits) {
  const auto outline = [](double first, double second, std::string_view last_member = "b") {
    ValueDigest value(KvType::kSortedSet);
    EXPECT_TRUE(value.on_member("a", first).ok() && value.on_member(last_member, second).ok());
    return value.outline();
  };
  EXPECT_TRUE(outline(1.5, 2.5).is_near(outline(1.5 + 1e-15, 2.5 - 1e-15)));
  EXPECT_FALSE(outline(1.5, 2.5).is_near(outline(1.5, 2.5 + 1e-9)));
  EXPECT_FALSE(outline(1.5, 2.5).is_near(outline(2.5, 1.5)));
  EXPECT_FALSE(outline(1.5, 2.5).is_near(outline(1.5, 2.5, "c")));
  EXPECT_FALSE(outline(1.5, 4e15).is_near(outline(1.5, 4e15 + 1)));
}

TEST(ValueDigest, CountsAGroupOnceHoweverManyPiecesHaveIt) {
  const auto digest = [](const std::vector<std::vector<rdb::Group::Pending>>& pieces) {
    ValueDigest value(KvType::kStream);
    for (const auto& pending : pieces) {
      EXPECT_TRUE(value.on_group({"g", {9, 0}, 2, {{"ann"}, {"bob"}}, pending}).ok());
    }
    return value.result();
  };
  const rdb::Group::Pending first{.id = {1, 0}};
  const rdb::Group::Pending second{.id = {2, 0}};
  EXPECT_EQ(digest({{first, second}}), digest({{first}, {second}}));
  EXPECT_NE(digest({{first}}), digest({{{.id = {1, 0}, .consumer = 1}}}));
}

}  // namespace
}  // namespace annulus::tools
