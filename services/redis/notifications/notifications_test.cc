// The harness checks after every command that a replay of its effects gives the same state.
#include "services/kv/kv_bodies.h"
#include "services/redis/acl/permissions.h"
#include "services/redis/notifications/events.h"
#include "services/redis/pubsub/pubsub_protocol.h"
#include "services/redis/redis_harness.h"
#include "services/redis/settings/settings_protocol.h"

namespace annulus::statemachine::kv::redis {
namespace {

class NotificationsTest : public testing::Test {
 protected:
  NotificationsTest() {
    redis_.translate_on_replica();
    const HubRequest request{0, HubAction::kJoin, 1U << 20U, 1, 0};
    redis_.run({std::string(kHubUpdateCommand), std::string(wire_text(request)),
                std::string(wire_text(HubSubscription{ChannelKind::kPattern, 1})) + "*"});
  }

  /// Runs a command with the events of the key space on.
  std::string notifying(const std::string& line) {
    set_events(redis_.head(), effective_events(*parse_events("KA")));
    std::string reply = redis_(line);
    set_events(redis_.head(), 0);
    return reply;
  }
  /// Returns the events since the last call, each as "key=event".
  std::string events() {
    const HubRequest request{.member = 1, .cursor = cursor_};
    std::string reply = redis_.run({std::string(kHubReadCommand), std::string(wire_text(request))});
    if (reply.starts_with("-ERR")) return reply;
    std::string_view rest = reply;
    HubReading reading{};
    take_wire(rest, reading);
    cursor_ = reading.cursor;
    std::string shown;
    HubMessage message{};
    for (HubRecord record{}; take_wire(rest, record) && take_wire(rest, message);) {
      const std::string_view text = rest.substr(0, record.bytes - sizeof message);
      const std::string_view channel = text.substr(0, message.channel_bytes);
      shown.append(shown.empty() ? "" : " ").append(channel.substr(channel.find(':') + 1));
      shown.append("=").append(text.substr(channel.size()));
      rest.remove_prefix(text.size());
    }
    return shown;
  }
  CommandStatus tick_without_sweep(std::int64_t later_ms) {
    const auto time = static_cast<std::int64_t>(redis_.head().time.get()) + later_ms;
    const KvRequest request{.op = KvOp::kTime, .flags = kNoSweep, .first = time};
    std::string body(kv::body_bytes(request), '\0');
    kv::encode(request, std::as_writable_bytes(std::span{body}));
    return redis_.run_body(body).status;
  }

  RedisHarness redis_{4U << 20U};
  std::uint64_t cursor_ = 0;
};

TEST_F(NotificationsTest, OnlyAWriteThatHasTheSettingPublishes) {
  redis_("RPUSH silent x");
  EXPECT_EQ(notifying("LMOVE silent loud LEFT LEFT"), "x");
  EXPECT_EQ(notifying("LPOP silent"), "nil");
  EXPECT_EQ(notifying("BITFIELD bits SET u8 0 1"), "[:0]");
  EXPECT_EQ(events(), "loud=lpush silent=lpop silent=del bits=setbit");
  EXPECT_EQ(notifying("LLEN loud"), "(malformed)");
}

TEST_F(NotificationsTest, AnExpiredKeyHasOneEventWhoeverFindsIt) {
  redis_("SET found v PX 10");
  redis_("SET swept v PX 10");
  redis_("SET later v PX 1000");
  ASSERT_EQ(tick_without_sweep(20), CommandStatus::kOk);
  EXPECT_EQ(redis_("DBSIZE"), ":3");
  notifying("APPEND found x");
  EXPECT_EQ(events(), "found=expired found=append");
  EXPECT_EQ(notifying(std::string(kExpireKeysCommand)), ":0");
  notifying(std::string(kExpireKeysCommand));
  EXPECT_EQ(events(), "swept=expired");
  EXPECT_EQ(redis_("DBSIZE"), ":2");
}

TEST_F(NotificationsTest, ASweepRemovesFewKeysAndSaysThatThereAreMore) {
  for (int i = 0; i < 200; ++i) redis_("SET k" + std::to_string(i) + " v PX 10");
  tick_without_sweep(20);
  EXPECT_EQ(notifying(std::string(kExpireKeysCommand)), ":1");
  EXPECT_EQ(redis_("DBSIZE"), ":72");
  EXPECT_EQ(notifying(std::string(kExpireKeysCommand)), ":0");
  EXPECT_EQ(std::ranges::count(events(), '='), 200);
}

TEST_F(NotificationsTest, WithoutRoomForAnEventTheWriteSucceedsAndTheSubscribersAreDropped) {
  redis_("SET k v");
  redis_("SETRANGE ballast 2000000 x");
  redis_.service().set_limit(1U << 20U);
  EXPECT_EQ(notifying("DEL k"), ":1");
  EXPECT_EQ(events(), "-ERR the proxy has missed pub/sub messages");
}

TEST_F(NotificationsTest, LevelTwoAnswersWhatIsNewAsItsReleaseDoes) {
  redis_.set_feature_level(2);
  EXPECT_EQ(notifying("SET k v"), "(malformed)");
  EXPECT_EQ(tick_without_sweep(20), CommandStatus::kMalformed);
  EXPECT_EQ(redis_.run({std::string(kWriteSettingsCommand), std::string(8, '\0'), "text"}),
            "(malformed)");
  for (const char* call : {"return redis.pcall('waitaof', 0, 0, 0)", "return redis.pcall('acl')",
                           "return redis.pcall('acl', 'whoami')"}) {
    EXPECT_EQ(redis_.run({"EVAL", call, "0"}), "-ERR Unknown Redis command called from script");
  }
  redis_.head().flags = kRestricted;
  EXPECT_EQ(redis_.run({"EVAL", "return 1", "0", "+@all"}), "(malformed)");
}

TEST_F(NotificationsTest, LevelThreeRefusesOutputsAndSearches) {
  redis_.set_feature_level(3);
  const EventMask events = kExpiredEvents | kKeyeventChannels | kAsOutputs;
  std::string put = put_body("k", "v");
  set_native_events(std::as_writable_bytes(std::span{put}), events);
  EXPECT_EQ(redis_.run_body(put).status, CommandStatus::kMalformed);
  EXPECT_EQ(redis_.run_body(kv::body_of({.op = KvOp::kTime, .flags = kSearch})).status,
            CommandStatus::kMalformed);
  set_events(redis_.head(), events);
  EXPECT_EQ(redis_("SADD k v"), "(malformed)");
}

TEST_F(NotificationsTest, AScriptWithDeclaredKeysIsReplayedWithItsUsersPermissions) {
  redis_.head().flags = kRestricted;
  const std::string script =
      "redis.pcall('set', KEYS[1], 1) return redis.call('rpush', KEYS[1], 1)";
  const Answer answer =
      redis_.run_body(redis_.body_of({"EVAL_KEYS", script, "1", "k", "+rpush ~k"}));
  std::string_view reply = answer.bytes;
  const std::optional<acl::Refusal> refusal = acl::take_note(reply);
  ASSERT_TRUE(refusal.has_value());
  EXPECT_EQ(refusal.value_or(acl::Refusal{}).object, "set");
  EXPECT_EQ(reply, ":1\r\n");
}

}  // namespace
}  // namespace annulus::statemachine::kv::redis
