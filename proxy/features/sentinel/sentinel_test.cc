#include <gtest/gtest.h>

#include "tests/support/proxy_fixture.h"

namespace annulus::proxy {
namespace {

using consensus::NodeId;

AnnouncedProxy announced_proxy(std::uint32_t id) {
  return {{NodeId{id}, {0x0a000000 + id, 4'002}}, "host" + std::to_string(id), 6'379, 26'379};
}

class SentinelTest : public ProxyTest {
 protected:
  void start_ready(const std::string& password = "") {
    options_.password = "redis";
    options_.sentinel = {.password = password, .self = announced_proxy(1)};
    options_.sentinel->self.sentinel_port = 0;
    options_.sentinel->others = {announced_proxy(2)};
    options_.sentinel->clients_max = 2;
    start();
    for (int i = 0; i < 800; ++i) turn(kMillisecond);  // It waits for the other proxy.
  }
  std::string call(Socket& socket, const std::vector<std::string>& command) {
    return ask(socket, encode(command), 1);
  }
  /// Does what a beacon of the other proxy does.
  void hear_other(std::uint64_t epoch, std::uint32_t master) {
    proxy_->threads().front()->peer_beacons().on_beacon(
        NodeId{2}, {.epoch = epoch, .master = master, .is_ready = 1});
    turn();
  }
};

TEST_F(SentinelTest, HasItsOwnPasswordAndNoDataCommands) {
  start_ready("sentinel");
  Socket socket(proxy_->sentinel_port());
  EXPECT_TRUE(call(socket, {"SENTINEL", "MASTERS"}).starts_with("-NOAUTH"));
  EXPECT_TRUE(call(socket, {"SUBSCRIBE", "+switch-master"}).starts_with("-NOAUTH"));
  EXPECT_TRUE(call(socket, {"AUTH", "redis"}).starts_with("-WRONGPASS"));
  EXPECT_NE(call(socket, {"HELLO", "3", "AUTH", "default", "sentinel"}).find("sentinel"),
            std::string::npos);
  EXPECT_TRUE(call(socket, {"SENTINEL", "MASTERS"}).starts_with("*1\r\n%10\r\n"));
  for (const CommandInfo* command : all_commands()) {
    if (!is_replicated(*command) || command->is_container() || command->is_subcommand()) continue;
    EXPECT_TRUE(call(socket, {std::string(command->name), "k"}).starts_with("-ERR unknown command"))
        << command->name;
  }
  Socket data(proxy_->port());
  EXPECT_TRUE(call(data, {"AUTH", "sentinel"}).starts_with("-WRONGPASS"));
}

TEST_F(SentinelTest, AFailoverNeedsThePasswordButQuestionsDoNot) {
  start_ready();
  Socket socket(proxy_->sentinel_port());
  const std::vector<std::string> failover = {"sentinel", "Failover", "annulus"};
  EXPECT_NE(call(socket, {"HELLO", "2"}).find("sentinel"), std::string::npos);
  EXPECT_TRUE(call(socket, {"SENTINEL", "MASTERS"}).starts_with("*1"));
  EXPECT_TRUE(call(socket, failover).starts_with("-NOAUTH"));
  EXPECT_TRUE(call(socket, {"AUTH", "default", "wrong"}).starts_with("-WRONGPASS"));
  EXPECT_TRUE(call(socket, failover).starts_with("-NOAUTH"));
  EXPECT_EQ(call(socket, {"AUTH", "redis"}), "+OK\r\n");
  EXPECT_TRUE(call(socket, failover).starts_with("-NOGOODSLAVE"));
}

TEST_F(SentinelTest, AnswersBadInputAsRedisDoes) {
  start_ready();
  Socket socket(proxy_->sentinel_port());
  EXPECT_EQ(call(socket, {"SENTINEL"}),
            "-ERR wrong number of arguments for 'sentinel' command\r\n");
  EXPECT_EQ(call(socket, {"sentinel", "Master"}),
            "-ERR wrong number of arguments for 'sentinel|master' command\r\n");
  EXPECT_EQ(call(socket, {"SENTINEL", "x"}), "-ERR unknown subcommand 'x'. Try SENTINEL HELP.\r\n");
  EXPECT_EQ(call(socket, {"SENTINEL", "REPLICAS", "x"}), "-ERR No such master with that name\r\n");
  EXPECT_EQ(call(socket, {"SENTINEL", "GET-MASTER-ADDR-BY-NAME", "x"}), "*-1\r\n");
  EXPECT_TRUE(call(socket, {"SUBSCRIBE", std::string(129, 'c')}).starts_with("-ERR a client"));
  EXPECT_EQ(call(socket, {"UNSUBSCRIBE"}), "*3\r\n$11\r\nunsubscribe\r\n$-1\r\n:0\r\n");
}

TEST_F(SentinelTest, NamesNoProxyWhileItIsCutOff) {
  start_ready();
  Socket socket(proxy_->sentinel_port());
  const std::vector<std::string> question = {"SENTINEL", "GET-MASTER-ADDR-BY-NAME", "annulus"};
  EXPECT_EQ(call(socket, question), encode({"host1", "6379"}));
  alive_ = false;
  for (int i = 0; i < 1'000; ++i) turn(kMillisecond);
  EXPECT_EQ(call(socket, question), "*-1\r\n");
  EXPECT_NE(call(socket, {"SENTINEL", "MASTERS"}).find("s_down"), std::string::npos);
  EXPECT_EQ(call(socket, {"PING"}), "+PONG\r\n");
}

TEST_F(SentinelTest, PublishesAFailoverByNameAndByPattern) {
  start_ready();
  Socket by_name(proxy_->sentinel_port());
  Socket by_pattern(proxy_->sentinel_port());
  call(by_name, {"SUBSCRIBE", "+switch-master", "+sdown"});
  call(by_pattern, {"PSUBSCRIBE", "*master"});
  EXPECT_EQ(call(by_name, {"PING"}), encode({"pong", ""}));
  hear_other(1, 2);
  const std::string text = "annulus host1 6379 host2 6379";
  expect_answer(by_name, "", encode({"message", "+switch-master", text}));
  expect_answer(by_pattern, "", encode({"pmessage", "*master", "+switch-master", text}));
}

TEST_F(SentinelTest, AfterAFailureItNamesTheNewMasterBeforeItPublishesTheSwitch) {
  start_ready();
  hear_other(1, 2);
  Socket early(proxy_->sentinel_port());
  call(early, {"SUBSCRIBE", "+switch-master"});
  early.received.clear();
  const auto is_told = [&] { return !early.received.empty(); };
  EXPECT_FALSE(run_until({&early}, is_told, 800, kMillisecond));
  Socket late(proxy_->sentinel_port());
  EXPECT_EQ(call(late, {"SENTINEL", "GET-MASTER-ADDR-BY-NAME", "annulus"}),
            encode({"host1", "6379"}));
  call(late, {"SUBSCRIBE", "+switch-master"});
  expect_answer(early, "", encode({"message", "+switch-master", "annulus host2 6379 host1 6379"}));
  EXPECT_EQ(call(late, {"PING"}), encode({"pong", ""}));
}

TEST_F(SentinelTest, AStoppingMasterKeepsItsClientsUntilTheOthersNameItsSuccessor) {
  start_ready();
  Socket subscriber(proxy_->sentinel_port());
  Socket client(proxy_->port());
  call(subscriber, {"SUBSCRIBE", "+switch-master"});
  hear_other(0, 1);
  proxy_->begin_stop();
  expect_answer(subscriber, "",
                encode({"message", "+switch-master", "annulus host1 6379 host2 6379"}));
  const auto is_closed = [&] { return client.closed; };
  EXPECT_FALSE(run_until({&client}, is_closed, 50, kMillisecond));
  Socket late(proxy_->port());
  EXPECT_EQ(call(late, {"AUTH", "redis"}), "+OK\r\n");
  hear_other(1, 2);
  EXPECT_TRUE(run_until({&client}, is_closed, 5'000));
}

TEST_F(SentinelTest, EachPortHasItsOwnLimit) {
  options_.clients_max = 1;
  start_ready();
  Socket first(proxy_->sentinel_port());
  EXPECT_EQ(call(first, {"PING"}), "+PONG\r\n");
  Socket data(proxy_->port());
  EXPECT_EQ(call(data, {"AUTH", "redis"}), "+OK\r\n");
  Socket second(proxy_->sentinel_port());
  EXPECT_EQ(call(second, {"PING"}), "+PONG\r\n");
  for (const std::uint16_t port : {proxy_->port(), proxy_->sentinel_port()}) {
    Socket refused(port);
    expect_answer(refused, "", "-ERR max number of clients reached\r\n");
  }
}

}  // namespace
}  // namespace annulus::proxy
