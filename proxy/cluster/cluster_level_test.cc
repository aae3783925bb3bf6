// What the proxy sends before and after the cluster reaches the level of the Redis types.
#include "proxy/commands/command_errors.h"
#include "services/redis/settings/settings_protocol.h"
#include "tests/support/proxy_fixture.h"

namespace annulus::proxy {
namespace {

/// The key-value store at a level that the test sets. It counts the Redis bodies that it gets,
/// apart from the readings of the settings.
class StoreAtLevel final : public statemachine::Service {
 public:
  void execute(std::span<const statemachine::Command> commands,
               statemachine::Replies& replies) override {
    for (const statemachine::Command& command : commands) {
      if (!redis::is_redis_body(command.body)) continue;
      const CommandInfo& row = redis::ParsedBody(command.body).command();
      if (row.name == redis::kReadSettingsCommand) continue;
      const bool writes = row.has(redis::kWrites);
      EXPECT_FALSE(writes && level < redis::kRedisLevel);
      ++redis_bodies;
    }
    replies.set_versions(level, 1);
    kv_.execute(commands, replies);
  }
  const char* name() const override { return kv_.name(); }
  void footprint(std::span<const std::byte> body, statemachine::Footprint& to) const override {
    kv_.footprint(body, to);
  }
  statemachine::SegmentStore& segments() override { return kv_.segments(); }
  Status on_segments_installed() override { return kv_.on_segments_installed(); }
  std::uint32_t key_classes() const override { return kv_.key_classes(); }
  void hashes(std::span<statemachine::ContentHash> to) const override { kv_.hashes(to); }
  void recompute_hashes(std::span<statemachine::ContentHash> to) const override {
    kv_.recompute_hashes(to);
  }

  std::uint16_t level = 1;
  std::uint32_t redis_bodies = 0;

 private:
  statemachine::kv::KvService kv_{{.service = 1, .limit_bytes = 64u << 20}};
};

class ProxyLevelTest : public ProxyTest {
 protected:
  ProxyLevelTest() {
    for (std::uint32_t i = 0; i < kReplicas; ++i) {
      stores_.push_back(std::make_unique<StoreAtLevel>());
      replicas_[i] = std::make_unique<Replica>(i, ring_, stores_.back().get());
    }
  }
  ~ProxyLevelTest() override {
    ring_.acceptors.clear();
    replicas_.clear();
  }
  void upgrade() {
    for (const auto& store : stores_) store->level = redis::kRedisLevel;
  }
  std::uint32_t redis_bodies() const {
    std::uint32_t sum = 0;
    for (const auto& store : stores_) sum += store->redis_bodies;
    return sum;
  }
  void pass(Nanos time) {
    for (Nanos passed = 0; passed < time; passed += 10 * kMillisecond) turn(10 * kMillisecond);
  }

  const std::string refusal_ = "-" + std::string(kUpgradeNeeded) + "\r\n";
  std::vector<std::unique_ptr<StoreAtLevel>> stores_;
};

TEST_F(ProxyLevelTest, RefusesWhatIsNewUntilTheClusterIsUpgraded) {
  start();
  Socket socket(proxy_->port());
  expect_answer(socket, "SET s 1\r\nGET s\r\n", "+OK\r\n$1\r\n1\r\n");
  EXPECT_EQ(redis_bodies(), 0u) << "strings must not wait for a probe";
  for (const char* line : {"HSET h f v", "HGET h f", "SELECT 1", "SET '' v", "WATCH ''"}) {
    expect_answer(socket, std::string(line) + "\r\n", refusal_);
  }
  expect_answer(
      socket, "MULTI\r\nHSET h f v\r\nEXEC\r\n",
      "+OK\r\n" + refusal_ + "-EXECABORT Transaction discarded because of previous errors.\r\n");
  expect_answer(socket, "TYPE s\r\nINCRBYFLOAT s 0.5\r\nSELECT 0\r\nFLUSHALL\r\n",
                "+string\r\n$3\r\n1.5\r\n+OK\r\n+OK\r\n");
  const std::uint32_t probes = redis_bodies();
  pass(3 * kSecond);
  EXPECT_EQ(redis_bodies(), probes) << "an idle proxy must not probe";
  expect_answer(socket, "HSET h f v\r\n", refusal_);
  upgrade();
  pass(kSecond);
  expect_answer(socket, "HSET h f v\r\nTYPE h\r\n", ":1\r\n+hash\r\n");
}

TEST_F(ProxyLevelTest, ReportsAndSendsRedis72OnlyAtLevelFour) {
  for (const auto& store : stores_) store->level = redis::kRedis72Level - 1;
  start();
  Socket socket(proxy_->port());
  const auto refusal = [](const char* name) {
    return "-" + level_4_error(*find_command(name)) + "\r\n";
  };
  const std::string lines =
      "MSETEX 1 k 1\r\nSET k 2 IFEQ 1\r\nDELIFEQ k 2\r\nZRANK z m WITHSCORE\r\nLOLWUT\r\n";
  expect_answer(socket, lines,
                refusal("msetex") + "-ERR syntax error\r\n" + refusal("delifeq") +
                    refusal("zrank") + "$18\r\nRedis ver. 7.0.15\n\r\n");
  EXPECT_EQ(redis_bodies(), 0u);
  for (const auto& store : stores_) store->level = redis::kRedis72Level;
  pass(2 * kSecond);
  expect_answer(socket, lines, ":1\r\n+OK\r\n:1\r\n*-1\r\n$17\r\nRedis ver. 7.2.4\n\r\n");
}

TEST_F(ProxyLevelTest, UsersAndNotificationsNeedLevelThree) {
  upgrade();
  start();
  Socket socket(proxy_->port());
  for (const char* line : {"ACL SETUSER u\r\n", "CONFIG SET notify-keyspace-events KA\r\n"}) {
    EXPECT_TRUE(ask(socket, line, 64).starts_with("-ERR users and keyspace notifications need"));
  }
  expect_answer(socket, "ACL USERS\r\nACL DELUSER u\r\nCONFIG SET notify-keyspace-events ''\r\n",
                "*1\r\n$7\r\ndefault\r\n:0\r\n+OK\r\n");
  for (const auto& store : stores_) store->level = redis::kSettingsLevel;
  expect_answer(socket, "ACL SETUSER u\r\n", "+OK\r\n");
}

TEST_F(ProxyLevelTest, FlushesThatWereMadeForLevelOneKeepTheirMeaningAtLevelTwo) {
  start();
  Socket one(proxy_->port());
  Socket all(proxy_->port());
  Socket writer(proxy_->port());
  expect_answer(one, "MULTI\r\nFLUSHDB\r\n", "+OK\r\n+QUEUED\r\n");
  expect_answer(all, "MULTI\r\nFLUSHALL\r\n", "+OK\r\n+QUEUED\r\n");
  upgrade();
  pass(kSecond);
  expect_answer(writer, "SELECT 5\r\nSET k v\r\n", "+OK\r\n+OK\r\n");
  expect_answer(one, "EXEC\r\n", "*1\r\n+OK\r\n");
  expect_answer(writer, "EXISTS k\r\n", ":1\r\n");
  expect_answer(all, "EXEC\r\n", "*1\r\n+OK\r\n");
  expect_answer(writer, "EXISTS k\r\n", ":0\r\n");
}

TEST_F(ProxyLevelTest, ATransactionWaitsForTheLevelAndFollowsSelect) {
  upgrade();
  start();
  Socket socket(proxy_->port());
  expect_answer(socket,
                "MULTI\r\nHSET k f v\r\nSELECT 3\r\nSELECT 16\r\nSET k 3\r\nEXEC\r\nGET k\r\n",
                "+OK\r\n+QUEUED\r\n+QUEUED\r\n+QUEUED\r\n+QUEUED\r\n"
                "*4\r\n:1\r\n+OK\r\n-ERR DB index is out of range\r\n+OK\r\n$1\r\n3\r\n");
  expect_answer(socket, "MULTI\r\nSELECT 0\r\nDISCARD\r\nTYPE k\r\n",
                "+OK\r\n+QUEUED\r\n+OK\r\n+string\r\n");
  const std::string info =
      "# Keyspace\r\ndb0:keys=1,expires=0,avg_ttl=0\r\ndb3:keys=1,expires=1,avg_ttl=0\r\n";
  expect_answer(socket, "EXPIRE k 100\r\nINFO keyspace\r\n",
                ":1\r\n$" + std::to_string(info.size()) + "\r\n" + info + "\r\n");
}

TEST_F(ProxyLevelTest, WatchSeesCollectionsOfItsOwnDatabase) {
  upgrade();
  start();
  Socket client(proxy_->port());
  Socket other(proxy_->port());
  const auto expect_exec = [&](const std::string& change, const std::string& answer, bool aborts) {
    expect_answer(client, "SELECT 2\r\nWATCH h\r\n", "+OK\r\n+OK\r\n");
    expect_answer(other, change, answer);
    expect_answer(client, "MULTI\r\nEXEC\r\n", aborts ? "+OK\r\n*-1\r\n" : "+OK\r\n*0\r\n");
  };
  expect_exec("HSET h f v\r\n", ":1\r\n", false);
  expect_exec("SELECT 2\r\nHSET h f v\r\n", "+OK\r\n:1\r\n", true);
  expect_exec("HSET h g v\r\n", ":1\r\n", true);
  expect_exec("HDEL h absent\r\n", ":0\r\n", false);
  expect_exec("SELECT 0\r\nFLUSHDB\r\n", "+OK\r\n+OK\r\n", false);
  expect_exec("FLUSHALL\r\n", "+OK\r\n", true);
}

TEST_F(ProxyLevelTest, WithoutAClusterAWaitingCommandIsNotExecuted) {
  alive_ = false;
  start();
  Socket socket(proxy_->port());
  socket.queue("HSET h f v\r\n");
  ASSERT_TRUE(run_until(
      {&socket}, [&] { return !socket.received.empty(); }, 20'000, kMillisecond));
  EXPECT_EQ(socket.received.substr(0, 22), "-LOADING not executed:");
}

}  // namespace
}  // namespace annulus::proxy
