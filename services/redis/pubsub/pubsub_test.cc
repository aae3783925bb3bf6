#include "services/redis/pubsub/pubsub_protocol.h"
#include "services/redis/redis_harness.h"

namespace annulus::statemachine::kv::redis {
namespace {

class PubsubTest : public testing::Test {
 protected:
  struct Wanted {
    ChannelKind kind;
    std::string name;
    std::uint32_t clients;
  };

  std::string update(HubAction action, std::uint64_t member, const std::vector<Wanted>& wanted = {},
                     std::uint64_t cursor = 0) {
    const HubRequest request{0, action, log_bytes_max_, member, cursor};
    std::vector<std::string> words{std::string(kHubUpdateCommand), std::string(wire_text(request))};
    for (const Wanted& each : wanted) {
      words.push_back(std::string(wire_text(HubSubscription{each.kind, each.clients})) + each.name);
    }
    return redis_.run(words);
  }
  std::string join(std::uint64_t member, const std::string& channel, std::uint32_t clients = 1) {
    return update(HubAction::kJoin, member, {{ChannelKind::kChannel, channel, clients}});
  }
  /// Shows each message as its number, channel and payload, and then the next cursor. A notice of
  /// dropped messages has "missed" in place of the number. It is recognized as a proxy of release
  /// 0.3 does, which delivers every record that is long enough for its channel.
  std::string read(std::uint64_t member, std::uint64_t cursor) {
    const HubRequest request{.member = member, .cursor = cursor};
    std::string reply = redis_.run({std::string(kHubReadCommand), std::string(wire_text(request))});
    if (reply.starts_with("-ERR")) return reply;
    std::string_view rest = reply;
    HubReading reading{};
    take_wire(rest, reading);
    std::string shown;
    HubMessage message{};
    for (HubRecord record{}; take_wire(rest, record) && take_wire(rest, message);) {
      const bool is_notice = message.channel_bytes > record.bytes - sizeof message;
      EXPECT_EQ(is_notice, message.channel_bytes == kMissedChannelMark);
      shown += is_notice ? "missed:" : std::to_string(record.number) + ":";
      shown.append(rest.substr(0, record.bytes - sizeof message)).append(" ");
      rest.remove_prefix(record.bytes - sizeof message);
    }
    return shown + std::to_string(reading.cursor);
  }

  std::uint64_t backlog() {
    const std::string reply =
        redis_.run({std::string(kHubReadCommand), std::string(wire_text(HubRequest{}))});
    std::string_view rest = reply;
    HubBacklog backlog{};
    EXPECT_TRUE(take_wire(rest, backlog) && rest.empty()) << reply;
    return backlog.bytes;
  }
  void publish(const std::string& channel, int count) {
    for (int i = 0; i < count; ++i) redis_.run({"PUBLISH", channel, std::string(1'000, 'm')});
  }

  std::uint32_t log_bytes_max_ = 1U << 16U;
  RedisHarness redis_{1U << 20U};
};

TEST_F(PubsubTest, PublishCountsTheClientsOfAllMembersAndPatterns) {
  EXPECT_EQ(redis_("PUBLISH news x"), ":0");
  EXPECT_EQ(redis_.service().used_bytes(), 0U);
  join(1, "news", 2);
  update(HubAction::kJoin, 2,
         {{ChannelKind::kChannel, "news", 3},
          {ChannelKind::kPattern, "n*", 10},
          {ChannelKind::kShardChannel, "news", 100}});
  EXPECT_EQ(redis_("PUBLISH news x"), ":15");
  EXPECT_EQ(redis_("PUBLISH new x"), ":10");
  EXPECT_EQ(redis_("SPUBLISH news x"), ":100");
  EXPECT_EQ(redis_("PUBSUB CHANNELS"), "[news]");
  EXPECT_EQ(redis_("PUBSUB CHANNELS x*"), "[]");
  EXPECT_EQ(redis_("PUBSUB NUMSUB news new"), "[news :5 new :0]");
  EXPECT_EQ(redis_("PUBSUB SHARDNUMSUB news"), "[news :100]");
  EXPECT_EQ(redis_("PUBSUB NUMPAT"), ":1");
}

TEST_F(PubsubTest, MembersReadOnlyTheirMessagesFromWhereTheyJoined) {
  EXPECT_EQ(join(1, "a"), ":0");
  redis_("PUBLISH a x");
  EXPECT_EQ(join(2, "b"), ":1");
  redis_("PUBLISH b y");
  redis_("PUBLISH nobody y");
  redis_("PUBLISH a z");
  EXPECT_EQ(read(1, 0), "0:ax 2:az 3");
  EXPECT_EQ(read(2, 1), "1:by 3");
  EXPECT_EQ(read(1, 3), "3");
  EXPECT_TRUE(read(3, 0).starts_with("-ERR"));
}

TEST_F(PubsubTest, AReadingNamesTheClassesThatDeliverToItsHub) {
  const auto sources_of = [this](std::uint8_t key_class) {
    const auto run = [&](std::string_view command, HubAction action) {
      const HubRequest request{key_class, action, log_bytes_max_, 1};
      return redis_.run({std::string(command), std::string(wire_text(request))});
    };
    run(kHubUpdateCommand, HubAction::kJoin);
    const std::string reply = run(kHubReadCommand, HubAction::kDeliver);
    std::string_view rest = std::string_view(reply).substr(sizeof(HubReading) + sizeof(HubRecord));
    HubMessage notice{};
    EXPECT_TRUE(take_wire(rest, notice) && notice.channel_bytes == kSourcesMark && rest.empty());
    return notice.members.get();
  };
  EXPECT_EQ(sources_of(0), 256U);
  EXPECT_EQ(sources_of(64), 0U);
  redis_.hold({64, 191});
  EXPECT_EQ(sources_of(64), 128U);
  EXPECT_EQ(sources_of(128), 0U);
}

TEST_F(PubsubTest, MessagesStayUntilAllHaveReadThemAndNothingStaysAfterTheLastMember) {
  join(1, "a");
  join(2, "a");
  const std::uint64_t without_messages = redis_.service().used_bytes();
  for (int i = 0; i < 50; ++i) redis_.run({"PUBLISH", "a", std::string(300, 'm')});
  update(HubAction::kUnsubscribe, 1, {}, 50);
  EXPECT_TRUE(read(2, 0).starts_with("0:amm"));
  update(HubAction::kUnsubscribe, 2, {}, 50);
  EXPECT_EQ(redis_.service().used_bytes(), without_messages);
  update(HubAction::kLeave, 1);
  EXPECT_EQ(redis_("PUBLISH a x"), ":1");
  update(HubAction::kLeave, 2);
  EXPECT_EQ(redis_.service().used_bytes(), 0U);
}

TEST_F(PubsubTest, MemberThatFallsBehindAFullLogOfLevel2IsToldSo) {
  redis_.set_feature_level(2);
  join(1, "a");
  for (int i = 0; i < 100; ++i) redis_.run({"PUBLISH", "a", std::string(1'000, 'm')});
  EXPECT_LT(redis_.service().used_bytes(), log_bytes_max_ + 1'000);
  EXPECT_EQ(read(1, 0), "-ERR the proxy has missed pub/sub messages");
  EXPECT_TRUE(read(1, 99).starts_with("99:amm"));
  redis_.set_feature_level(3);
  publish("a", 1);
  EXPECT_EQ(read(1, 0), "-ERR the proxy has missed pub/sub messages");
  EXPECT_TRUE(read(1, 99).starts_with("99:amm"));
}

TEST_F(PubsubTest, MemberThatFallsBehindAFullLogLearnsWhichChannelsItHasMissed) {
  update(HubAction::kJoin, 1, {{ChannelKind::kPattern, "*", 1}});
  publish("a", 1);
  const std::uint64_t with_one_message = redis_.service().used_bytes();
  publish("b", 40);
  publish("c", 59);
  EXPECT_LT(redis_.service().used_bytes(), log_bytes_max_ + 2'000);
  EXPECT_EQ(read(1, 0), "missed:a missed:b 38");
  EXPECT_EQ(read(1, 1), "missed:b 38");
  EXPECT_TRUE(read(1, 38).starts_with("38:bmm"));
  update(HubAction::kUnsubscribe, 1, {}, 99);
  EXPECT_EQ(redis_.service().used_bytes(), with_one_message);
}

TEST_F(PubsubTest, MemberThatHasMissedTooManyChannelsCannotGoOn) {
  update(HubAction::kJoin, 1, {{ChannelKind::kPattern, "*", 1}});
  for (int i = 0; i < 1'100; ++i) publish(std::to_string(i), 1);
  EXPECT_EQ(read(1, 0), "-ERR the proxy has missed pub/sub messages");
  EXPECT_TRUE(read(1, 1'030).starts_with("missed:1030 "));
}

TEST_F(PubsubTest, BacklogIsThatOfTheSlowestMemberThatResponds) {
  join(1, "a");
  join(2, "a");
  publish("a", 1);
  const std::uint64_t each = backlog();
  EXPECT_GT(each, 1'000U);
  publish("a", 9);
  update(HubAction::kUnsubscribe, 1, {}, 2);
  EXPECT_EQ(backlog(), 10 * each);
  redis_.head().time = redis_.head().time + kHubPatienceMs;
  update(HubAction::kUnsubscribe, 1, {}, 7);
  EXPECT_EQ(backlog(), 3 * each);
  EXPECT_TRUE(read(2, 0).starts_with("0:amm"));
}

TEST_F(PubsubTest, MessageThatIsLongerThanTheLogPushesNoOtherOut) {
  join(1, "a");
  redis_("PUBLISH a x");
  redis_.run({"PUBLISH", "a", std::string(2 * log_bytes_max_, 'm')});
  redis_("PUBLISH a y");
  EXPECT_TRUE(read(1, 0).starts_with("0:ax 1:amm"));
}

TEST_F(PubsubTest, MessageMayBeAsLongAsAValueFromLevel3On) {
  RedisHarness roomy;
  const std::string longest(kValueBytesMax, 'm');
  EXPECT_EQ(roomy.run({"PUBLISH", "a", longest}), ":0");
  EXPECT_TRUE(roomy.run({"PUBLISH", "a", longest + "m"}).starts_with("-ERR message is too large"));
  EXPECT_EQ(redis_.run({"PUBLISH", "a", longest}), "(no_space)");
  redis_.set_feature_level(2);
  EXPECT_EQ(redis_.run({"PUBLISH", "a", longest}),
            "-ERR message is too large: 16777216 bytes, at most 1048576; store it in a key, and "
            "publish the key's name");
}

TEST_F(PubsubTest, SilentMemberIsDroppedAndCannotGoOn) {
  join(1, "a");
  join(2, "a");
  redis_.head().time = redis_.head().time + kHubLeaseMs;
  EXPECT_EQ(redis_("PUBSUB NUMSUB a"), "[a :0]");
  EXPECT_EQ(update(HubAction::kUnsubscribe, 2), ":0");
  EXPECT_EQ(redis_("PUBLISH a x"), ":1");
  EXPECT_TRUE(update(HubAction::kSubscribe, 1).starts_with("-ERR"));
  EXPECT_TRUE(read(1, 0).starts_with("-ERR"));
}

TEST_F(PubsubTest, ItWorksInAFullStoreAndOutlivesFlushall) {
  for (int i = 0; redis_.run({"HSET", "h", std::to_string(i), std::string(20'000, 'v')}) == ":1";)
    ++i;
  for (int i = 0; redis_.run({"HSET", "g", std::to_string(i), std::string(200, 'v')}) == ":1";) ++i;
  EXPECT_EQ(join(1, "a"), ":0");
  EXPECT_EQ(redis_.run({"PUBLISH", "a", std::string(20'000, 'm')}), ":1");
  EXPECT_EQ(redis_("FLUSHALL"), "OK");
  EXPECT_EQ(redis_("DBSIZE"), ":0");
  EXPECT_TRUE(read(1, 0).starts_with("0:amm"));
}

TEST_F(PubsubTest, BadInputChangesNothing) {
  const std::string long_name(kChannelBytesMax + 1, 'c');
  EXPECT_TRUE(redis_.run({"PUBLISH", long_name, "x"}).starts_with("-ERR channel is too long"));
  EXPECT_TRUE(join(1, long_name).starts_with("-ERR malformed"));
  EXPECT_TRUE(
      update(HubAction::kJoin, 1, {{ChannelKind{3}, "a", 1}}).starts_with("-ERR malformed"));
  EXPECT_TRUE(redis_.run({std::string(kHubReadCommand), "x"}).starts_with("-ERR malformed"));
  EXPECT_EQ(redis_.service().used_bytes(), 0U);
  join(1, "a");
  update(HubAction::kUnsubscribe, 1, {{ChannelKind::kChannel, "b", 1}}, ~std::uint64_t{0});
  EXPECT_EQ(redis_("PUBSUB CHANNELS"), "[a]");
}

TEST_F(PubsubTest, OnlyAWriteReplacesAStringThatANativeClientPutInPlaceOfTheHub) {
  const StoredKey key(kInternalSpace, hub_key(0));
  const KvRequest put{.op = KvOp::kPut, .key = key.bytes(), .value = as_bytes("x")};
  std::string body(kv::body_bytes(put), '\0');
  kv::encode(put, std::as_writable_bytes(std::span{body}));
  ASSERT_EQ(redis_.run_body(body).status, CommandStatus::kOk);
  for (const char* line : {"PUBSUB CHANNELS", "PUBSUB NUMSUB a", "PUBSUB NUMPAT"}) {
    EXPECT_TRUE(redis_(line).starts_with("-ERR a native client")) << line;
  }
  EXPECT_TRUE(read(1, 0).starts_with("-ERR a native client"));
  EXPECT_EQ(redis_("PUBLISH a x"), ":0");
  EXPECT_EQ(redis_("PUBSUB NUMPAT"), ":0");
}

}  // namespace
}  // namespace annulus::statemachine::kv::redis
