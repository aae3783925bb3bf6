#include <gtest/gtest.h>

#include "proxy/sentinel/proxy_directory.h"
#include "tests/support/proxy_fixture.h"

namespace annulus::proxy {
namespace {

using consensus::NodeId;
using consensus::PeerBeacons;

AnnouncedProxy announced_proxy(std::uint32_t id) {
  return {{NodeId{id}, {0x0a000000 + id, 4'002}}, "host" + std::to_string(id), 6'379, 26'379};
}

class ProxyDirectoryTest : public testing::Test {
 protected:
  /// In each round, the proxies with these ids are ready. This one has the id 1.
  void rounds(std::uint32_t count, const std::set<std::uint32_t>& ready) {
    for (; count > 0; --count) {
      consensus::Effects effects;
      now_ = beacons_.poll(now_, effects);
      for (const std::uint32_t id : ready) beacons_.on_beacon(NodeId{id}, {1});
      directory_.update(ready.contains(1));
    }
  }
  static std::string host(const ProxyDirectory::Entry* entry) {
    return entry == nullptr ? "none" : entry->proxy.host;
  }

  Nanos now_ = 0;
  PeerBeacons beacons_;
  ProxyDirectory directory_{
      {.self = announced_proxy(1), .others = {announced_proxy(2), announced_proxy(3)}}, beacons_};
};

TEST_F(ProxyDirectoryTest, NamesItselfOrElseAReadyProxyOrElseNone) {
  rounds(1, {1, 2, 3});
  EXPECT_EQ(host(directory_.master()), "host1");
  beacons_.on_beacon(NodeId{2}, {0});
  rounds(1, {3});
  EXPECT_EQ(host(directory_.master()), "host3");
  rounds(PeerBeacons::kSilentRoundsMax + 1, {});
  EXPECT_EQ(host(directory_.master()), "none");
}

TEST_F(ProxyDirectoryTest, AnnouncesAFailureOnceAndNoReturn) {
  rounds(1, {1, 2});
  rounds(PeerBeacons::kSilentRoundsMax, {1});
  EXPECT_EQ(host(directory_.take_failure(true)), "none");
  rounds(1, {1});
  EXPECT_EQ(host(directory_.take_failure(true)), "host2");
  rounds(1, {1});
  EXPECT_EQ(host(directory_.take_failure(true)), "none");
  rounds(1, {1, 2, 3});
  EXPECT_EQ(host(directory_.take_failure(true)), "none");
}

TEST_F(ProxyDirectoryTest, OneThatMayBeCutOffCallsNoClientsToItself) {
  rounds(1, {1, 2, 3});
  rounds(PeerBeacons::kSilentRoundsMax + 1, {1});
  EXPECT_EQ(host(directory_.take_failure(false)), "none");
  rounds(1, {});
  EXPECT_EQ(host(directory_.take_failure(false)), "none");
  // The majority is back, but without the third server, to which clients may still hold on.
  rounds(1, {1, 2});
  EXPECT_EQ(host(directory_.take_failure(true)), "host3");
}

class SentinelTest : public ProxyTest {
 protected:
  void start_ready(const std::string& password = "") {
    options_.password = "redis";
    options_.sentinel = {.password = password, .self = announced_proxy(1)};
    options_.sentinel->self.sentinel_port = 0;
    options_.sentinel->others = {announced_proxy(2)};
    start();
  }
  std::string call(Socket& socket, const std::vector<std::string>& command) {
    return ask(socket, encode(command), 1);
  }
  /// Does what a beacon of the other proxy does.
  void hear_other(bool is_ready) {
    proxy_->threads().front()->client().lanes().front()->peer_beacons().on_beacon(
        NodeId{2}, {static_cast<std::uint8_t>(is_ready)});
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

TEST_F(SentinelTest, PublishesTheFailureOfAnotherProxyAndItsOwnStop) {
  start_ready();
  Socket by_name(proxy_->sentinel_port());
  Socket by_pattern(proxy_->sentinel_port());
  call(by_name, {"SUBSCRIBE", "+switch-master", "+sdown"});
  call(by_pattern, {"PSUBSCRIBE", "*"});
  EXPECT_EQ(call(by_name, {"PING"}), encode({"pong", ""}));
  hear_other(true);
  hear_other(false);
  const std::string text = "annulus host2 6379 host1 6379";
  expect_answer(by_name, "", encode({"message", "+switch-master", text}));
  expect_answer(by_pattern, "", encode({"pmessage", "*", "+switch-master", text}));
  hear_other(true);
  proxy_->begin_stop();
  expect_answer(by_name, "",
                encode({"message", "+switch-master", "annulus host1 6379 host2 6379"}));
}

}  // namespace
}  // namespace annulus::proxy
