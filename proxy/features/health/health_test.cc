#include <gtest/gtest.h>

#include "tests/support/proxy_fixture.h"

namespace annulus::proxy {
namespace {

class HealthTest : public ProxyTest {
 protected:
  /// The other proxy never sends a beacon.
  void add_sentinel() {
    options_.sentinel = {.others = {{.member = {consensus::NodeId{99}, {0x0a000063, 4'002}}}}};
  }
  bool becomes(Health health, Nanos within = kSecond) {
    return run_until(
        {}, [&] { return proxy_->health() == health; }, static_cast<int>(within / kMillisecond),
        kMillisecond);
  }
  /// The acceptors and replicas are not polled from here on.
  void cut_off() {
    alive_ = false;
    ASSERT_TRUE(becomes(Health::kCutOff));
    for (int i = 0; i < 200; ++i) turn(kMillisecond);  // Other threads find out a little later.
  }
  /// The cluster executes the pop after the client has left.
  void pop_and_leave(std::unique_ptr<Socket> client) {
    alive_ = false;
    client->queue(encode({"BLPOP", "jobs", "0"}));
    client->send_some();
    for (int i = 0; i < 10; ++i) turn(kMillisecond);
    client.reset();
    turn();
    alive_ = true;
  }
  /// Returns the reply, which is complete because it is short.
  std::string call(Socket& socket, const std::vector<std::string>& command) {
    return ask(socket, encode(command), 1);
  }
};

TEST_F(HealthTest, IsNotReadyBeforeTheClusterHasAnswered) {
  alive_ = false;
  start();
  Socket socket(proxy_->port());
  EXPECT_TRUE(call(socket, {"PING"}).starts_with("-LOADING the proxy has had no answer"));
  alive_ = true;
  ASSERT_TRUE(becomes(Health::kReady));
  EXPECT_EQ(call(socket, {"PING"}), "+PONG\r\n");
}

TEST_F(HealthTest, AnIdleProxyThatIsCutOffSaysSoToEveryCheck) {
  start();
  Socket socket(proxy_->port());
  cut_off();
  EXPECT_TRUE(call(socket, {"PING"}).starts_with("-LOADING the proxy cannot get commands"));
  EXPECT_TRUE(call(socket, {"ROLE"}).starts_with("*5\r\n$5\r\nslave"));
  const std::string info = call(socket, {"INFO", "replication", "annulus", "keyspace"});
  EXPECT_NE(info.find("role:slave"), std::string::npos) << info;
  EXPECT_NE(info.find("health:cut_off"), std::string::npos) << info;
  alive_ = true;
  ASSERT_TRUE(becomes(Health::kReady));
  EXPECT_EQ(call(socket, {"SET", "k", "v"}), "+OK\r\n");
}

TEST_F(HealthTest, RefusesEveryKindOfCommandAtOnce) {
  start();
  Socket socket(proxy_->port());
  cut_off();
  const Nanos before = now_;
  EXPECT_EQ(call(socket, {"MULTI"}), "+OK\r\n");
  EXPECT_EQ(call(socket, {"SET", "k", "v"}), "+QUEUED\r\n");
  for (const std::vector<std::string>& command : {std::vector<std::string>{"EXEC"},
                                                  {"GET", "k"},
                                                  {"LPUSH", "k", "v"},
                                                  {"BLPOP", "k", "0"},
                                                  {"SUBSCRIBE", "c"}}) {
    EXPECT_TRUE(call(socket, command).starts_with("-LOADING not executed:")) << command[0];
  }
  EXPECT_LT(now_ - before, 10 * kMillisecond);
}

TEST_F(HealthTest, CommandsCanWaitInstead) {
  options_.waits_while_unready = true;
  add_sentinel();
  start();
  Socket socket(proxy_->port());
  cut_off();
  socket.queue(encode({"SET", "k", "v"}));
  EXPECT_FALSE(run_until(
      {&socket}, [&] { return !socket.received.empty(); }, 1'000, kMillisecond));
  alive_ = true;
  expect_answer(socket, "", "+OK\r\n");
}

TEST_F(HealthTest, SlowReplicasDoNotMakeItUnready) {
  start();
  Socket socket(proxy_->port());
  socket.queue(encode({"SET", "k", "v"}));
  socket.send_some();
  alive_ = false;
  for (int i = 0; i < 3'000; ++i) {
    turn(kMillisecond);
    for (auto& acceptor : ring_.acceptors) acceptor->poll(now_, 64);
    ASSERT_EQ(proxy_->health(), Health::kReady);
  }
  alive_ = true;
  expect_answer(socket, "", "+OK\r\n");
}

TEST_F(HealthTest, WithASentinelOnlyReadOnlyConnectionsStayAndRead) {
  add_sentinel();
  start();
  Socket writer(proxy_->port());
  Socket reader(proxy_->port());
  EXPECT_EQ(call(writer, {"SET", "k", "v"}), "+OK\r\n");
  EXPECT_EQ(call(reader, {"READONLY"}), "+OK\r\n");
  cut_off();
  EXPECT_TRUE(run_until({&writer}, [&] { return writer.closed; }));
  EXPECT_EQ(call(reader, {"PING"}), "+PONG\r\n");
  reader.received.clear();
  reader.queue(encode({"GET", "k"}));
  run_until({&reader}, [&] {
    for (auto& replica : replicas_) replica->poll(now_);
    return !reader.received.empty();
  });
  EXPECT_EQ(reader.received, "$1\r\nv\r\n");
}

TEST_F(HealthTest, ConnectionsStayWhileNoOtherProxyIsReadyEither) {
  add_sentinel();
  start();
  Socket socket(proxy_->port());
  alive_ = false;
  auto& beacons = proxy_->threads().front()->peer_beacons();
  for (int i = 0; i < 2'000; ++i) {
    beacons.on_beacon(consensus::NodeId{99}, {0});
    turn(kMillisecond);
  }
  EXPECT_TRUE(call(socket, {"GET", "k"}).starts_with("-LOADING"));
}

TEST_F(HealthTest, StopDeliversEveryReplyToAClientThatKeepsSending) {
  start();
  Socket socket(proxy_->port(), 4'096);
  const std::string command = encode({"ECHO", std::string(1'000, 'x')});
  for (int i = 0; i < 100; ++i) socket.queue(command);
  socket.queue("*2\r\n");  // The connection is never quiet.
  socket.send_some();
  turn();
  proxy_->begin_stop();
  for (int i = 0; i < 1'100; ++i) turn(kMillisecond);
  socket.queue("$4\r\nECHO\r\n");
  ASSERT_TRUE(run_until(
      {&socket}, [&] { return socket.closed; }, 10'000'000));
  EXPECT_EQ(socket.received.size(), 100 * 1'009U);
}

TEST_F(HealthTest, StopDoesNotLeaveALateCommandWaiting) {
  start();
  Socket socket(proxy_->port());
  socket.delay_acknowledgement();
  EXPECT_EQ(call(socket, {"PING"}), "+PONG\r\n");
  proxy_->begin_stop();
  turn();
  socket.queue(encode({"INCR", "k"}));
  EXPECT_TRUE(run_until(
      {&socket}, [&] { return socket.closed; }, 10'000));
}

TEST_F(HealthTest, StopFinishesCommandsAndTransactionsThenCloses) {
  start();
  Socket busy(proxy_->port());
  Socket in_multi(proxy_->port());
  Socket blocked(proxy_->port());
  blocked.queue(encode({"BLPOP", "list", "0"}));
  blocked.send_some();
  expect_answer(in_multi, encode({"MULTI"}) + encode({"INCR", "m"}), "+OK\r\n+QUEUED\r\n");
  alive_ = false;
  busy.queue(encode({"INCR", "k"}) + encode({"INCR", "k"}));
  busy.send_some();
  for (int i = 0; i < 10; ++i) turn();
  proxy_->begin_stop();
  EXPECT_EQ(proxy_->health(), Health::kStopping);
  for (int i = 0; i < 10; ++i) turn(kMillisecond);
  EXPECT_FALSE(proxy_->is_drained());
  alive_ = true;
  ASSERT_TRUE(run_until({&busy, &blocked}, [&] { return busy.closed && blocked.closed; }));
  EXPECT_EQ(busy.received, ":1\r\n:2\r\n");
  EXPECT_EQ(blocked.received, "");
  expect_answer(in_multi, encode({"EXEC"}), "*1\r\n:1\r\n");
  EXPECT_TRUE(run_until({&in_multi}, [&] { return in_multi.closed && proxy_->is_drained(); }));
}

TEST_F(HealthTest, StopLetsAWorkerRecordItsJobAndGivesItNoOther) {
  start();
  Socket popper(proxy_->port());
  Socket waiter(proxy_->port());
  Socket recorder(proxy_->port());
  waiter.queue(encode({"BLPOP", "other", "0"}));
  waiter.send_some();
  call(recorder, {"RPUSH", "jobs", "a", "b"});
  EXPECT_TRUE(call(popper, {"BRPOPLPUSH", "jobs", "moved", "0"}).ends_with("b\r\n"));
  proxy_->begin_stop();
  ASSERT_FALSE(run_until(
      {&recorder, &waiter}, [&] { return recorder.closed; }, 300, kMillisecond));
  EXPECT_TRUE(waiter.closed);
  popper.queue(encode({"BLPOP", "jobs", "0"}));
  ASSERT_TRUE(run_until(
      {&popper}, [&] { return popper.closed; }, 10'000'000, 1));
  EXPECT_EQ(call(recorder, {"HSET", "taken", "b", "1"}), ":1\r\n");
  EXPECT_TRUE(call(recorder, {"XREADGROUP", "GROUP", "g", "c", "STREAMS", "s", ">"})
                  .starts_with("-NOGROUP"));
  EXPECT_EQ(call(recorder, {"LLEN", "jobs"}), ":1\r\n");
  EXPECT_TRUE(run_until(
      {&recorder}, [&] { return recorder.closed; }, 10'000'000));
}

TEST_F(HealthTest, StopDoesNotWaitForAClusterThatIsGone) {
  start();
  Socket socket(proxy_->port());
  alive_ = false;
  socket.queue(encode({"INCR", "k"}));
  socket.send_some();
  for (int i = 0; i < 10; ++i) turn();
  proxy_->begin_stop();
  EXPECT_TRUE(run_until(
      {}, [&] { return proxy_->is_drained(); }, 1'000, kMillisecond));
}

TEST_F(HealthTest, TimeoutClosesOnlyClientsThatWaitForNothing) {
  add_sentinel();
  start();
  Socket idle(proxy_->port());
  Socket active(proxy_->port());
  Socket blocked(proxy_->port());
  Socket subscriber(proxy_->port());
  Socket sentinel(proxy_->sentinel_port());
  call(subscriber, {"SUBSCRIBE", "c"});
  blocked.queue(encode({"BLPOP", "list", "3"}));
  EXPECT_EQ(call(active, {"CONFIG", "SET", "timeout", "2"}), "+OK\r\n");
  for (int i = 1; i <= 3; ++i) {
    run_until(
        {&idle, &blocked}, [] { return false; }, 1'600, kMillisecond);
    EXPECT_EQ(call(active, {"PING"}), "+PONG\r\n");
    EXPECT_EQ(idle.closed, i > 1);
  }
  EXPECT_EQ(blocked.received, "*-1\r\n");
  EXPECT_EQ(count(ProxyCounter::kCloseIdle), 1U);
}

TEST_F(HealthTest, MaxclientsCanBeSetUpToItsValueAtTheStart) {
  start();
  Socket socket(proxy_->port());
  EXPECT_NE(call(socket, {"CONFIG", "SET", "maxclients", "65"}).find("room for 64 clients"),
            std::string::npos);
  EXPECT_EQ(call(socket, {"CONFIG", "SET", "maxclients", "1"}), "+OK\r\n");
  Socket refused(proxy_->port());
  expect_answer(refused, "", "-ERR max number of clients reached\r\n");
  EXPECT_EQ(call(socket, {"CONFIG", "SET", "maxclients", "64"}), "+OK\r\n");
  Socket admitted(proxy_->port());
  EXPECT_EQ(call(admitted, {"CONFIG", "REWRITE"}), "+OK\r\n");
}

/// The pop is executed after its client has left: by itself, or because the proxy has closed it.
TEST_F(HealthTest, ElementsPoppedForAClientThatHasLeftArePutBack) {
  add_sentinel();
  start();
  const std::vector<std::vector<std::string>> pops = {
      {"BLPOP", "none", "l", "0"},
      {"BRPOP", "l", "0"},
      {"BLMPOP", "0", "1", "l", "LEFT", "COUNT", "2"},
      {"BLMPOP", "0", "3", "l", "LEFT", "COUNT", "RIGHT"},
      {"BZPOPMAX", "z", "0"},
      {"BZMPOP", "0", "1", "z", "MIN", "COUNT", "9"}};
  const std::string fill =
      encode({"RPUSH", "l", "a", "", "$1\r\n"}) + encode({"ZADD", "z", "0.1", "x", "inf", "y"});
  const std::string look =
      encode({"LRANGE", "l", "0", "-1"}) + encode({"ZRANGE", "z", "0", "-1", "WITHSCORES"});
  std::string before;
  std::uint64_t undone = 0;
  for (const bool is_closed_by_proxy : {false, true}) {
    for (const std::vector<std::string>& pop : pops) {
      auto leaving = std::make_unique<Socket>(proxy_->port());
      call(*leaving, {"BLPOP", "none", "0.001"});  // Its session for blocking commands is open.
      if (before.empty()) {
        ask(*leaving, fill, 8);
        before = ask(*leaving, look, 60);
      }
      call(*leaving, {"HELLO", is_closed_by_proxy ? "3" : "2"});
      alive_ = false;
      leaving->queue(encode(pop));
      leaving->send_some();
      for (int i = 0; i < 10; ++i) turn(kMillisecond);
      is_closed_by_proxy ? cut_off() : leaving.reset();
      turn();
      alive_ = true;
      ++undone;
      ASSERT_TRUE(run_until(
          {}, [&] { return count(ProxyCounter::kPopsUndone) == undone; }, 5'000, kMillisecond))
          << pop[0];
      ASSERT_TRUE(becomes(Health::kReady));
      Socket checker(proxy_->port());
      expect_answer(checker, look, before);
    }
  }
}

TEST_F(HealthTest, AnElementIsPutBackIntoAFullStoreWithItsTtl) {
  start();
  Socket socket(proxy_->port());
  auto leaving = std::make_unique<Socket>(proxy_->port());
  const std::string job(2'000, 'j');
  call(socket, {"RPUSH", "jobs", "first", job});
  call(socket, {"EXPIRE", "jobs", "1000"});
  EXPECT_EQ(call(*leaving, {"BLPOP", "jobs", "0"}), "*2\r\n$4\r\njobs\r\n$5\r\nfirst\r\n");
  ASSERT_EQ(call(socket, {"CONFIG", "SET", "maxmemory", "2000000"}), "+OK\r\n");
  while (call(socket, {"RPUSH", "filler", job}).starts_with(':')) {
  }
  pop_and_leave(std::move(leaving));
  ASSERT_TRUE(run_until(
      {}, [&] { return count(ProxyCounter::kPopsUndone) == 1; }, 10'000));
  EXPECT_EQ(call(socket, {"LLEN", "jobs"}), ":1\r\n");
  EXPECT_GT(std::stoi(call(socket, {"TTL", "jobs"}).substr(1)), 900);
}

TEST_F(HealthTest, AnElementWaitsForRoomIfEvenTheHeadroomIsFull) {
  start();
  Socket socket(proxy_->port());
  auto leaving = std::make_unique<Socket>(proxy_->port());
  call(*leaving, {"BLPOP", "none", "0.001"});
  call(socket, {"RPUSH", "jobs", "job"});
  for (int i = 0; i < 100; ++i) call(socket, {"RPUSH", "filler", std::string(40'000, 'x')});
  ASSERT_EQ(call(socket, {"CONFIG", "SET", "maxmemory", "2000000"}), "+OK\r\n");
  pop_and_leave(std::move(leaving));
  for (int i = 0; i < 500; ++i) turn(kMillisecond);
  EXPECT_EQ(call(socket, {"LLEN", "jobs"}), ":0\r\n");
  ASSERT_EQ(call(socket, {"CONFIG", "SET", "maxmemory", "8000000"}), "+OK\r\n");
  for (int i = 0; i < 500; ++i) turn(kMillisecond);
  EXPECT_EQ(call(socket, {"LLEN", "jobs"}), ":1\r\n");
  EXPECT_EQ(count(ProxyCounter::kPopsLost), 0U);
}

TEST_F(HealthTest, APipelineThatHasWrittenGetsNoLoading) {
  start();
  Socket socket(proxy_->port());
  EXPECT_EQ(call(socket, {"INCR", "n"}), ":1\r\n");
  alive_ = false;
  socket.received.clear();
  socket.queue("INCR n\r\nBLPOP none 0\r\nPING\r\n");
  socket.send_some();
  cut_off();
  ASSERT_TRUE(run_until(
      {&socket}, [&] { return std::ranges::count(socket.received, '\n') == 3; }, 10'000,
      kMillisecond));
  EXPECT_TRUE(socket.received.contains("\r\n-UNAVAILABLE not executed")) << socket.received;
  EXPECT_FALSE(socket.received.contains("LOADING")) << socket.received;
  EXPECT_TRUE(call(socket, {"INCR", "n"}).starts_with("-LOADING not executed"));
}

TEST_F(HealthTest, NothingIsExecutedAfterLoading) {
  alive_ = false;
  start();
  Socket socket(proxy_->port());
  socket.queue("PING\r\nINCR n\r\n");
  ASSERT_TRUE(run_until({&socket}, [&] { return !socket.received.empty(); }));
  alive_ = true;
  ASSERT_TRUE(run_until({&socket}, [&] { return std::ranges::count(socket.received, '\n') == 2; }));
  EXPECT_TRUE(socket.received.starts_with("-LOADING"));
  EXPECT_TRUE(socket.received.contains("\r\n-UNAVAILABLE not executed")) << socket.received;
  ASSERT_TRUE(becomes(Health::kReady));
  EXPECT_EQ(call(socket, {"INCR", "n"}), ":1\r\n");
}

TEST_F(HealthTest, StopAnswersABlockingCommandIfItsPipelineHasWritten) {
  start();
  Socket socket(proxy_->port());
  EXPECT_EQ(ask(socket, "RPUSH requests a\r\nBLPOP replies 0\r\nINCR n\r\n", 4), ":1\r\n");
  for (int i = 0; i < 50; ++i) turn(kMillisecond);
  proxy_->begin_stop();
  ASSERT_TRUE(run_until(
      {&socket}, [&] { return socket.closed; }, 5'000, kMillisecond));
  EXPECT_EQ(socket.received,
            ":1\r\n-UNAVAILABLE not executed: the proxy is stopping; connect to another one\r\n"
            "-UNAVAILABLE " +
                std::string(kAfterRefusal) + "\r\n");
}

class CutOffUsersTest : public HealthTest {
 protected:
  /// Returns a connection with stale reads of the user `shop`, once the cut has lasted 6 s.
  std::unique_ptr<Socket> cut_off_with_user() {
    start();
    auto socket = std::make_unique<Socket>(proxy_->port());
    EXPECT_EQ(call(*socket, {"SET", "k", "v"}), "+OK\r\n");
    EXPECT_EQ(call(*socket, {"ACL", "SETUSER", "shop", "on", ">pw", "~*", "+@all"}), "+OK\r\n");
    EXPECT_EQ(call(*socket, {"AUTH", "shop", "pw"}), "+OK\r\n");
    EXPECT_EQ(call(*socket, {"READONLY"}), "+OK\r\n");
    cut_off();
    EXPECT_EQ(read(*socket), "$1\r\nv\r\n");
    for (int i = 0; i < 6'000; ++i) turn(kMillisecond);
    return socket;
  }
  /// Only the replicas are polled, as on a server that is cut off.
  std::string read(Socket& socket) {
    socket.received.clear();
    socket.queue(encode({"GET", "k"}));
    run_until({&socket}, [&] {
      for (auto& replica : replicas_) replica->poll(now_);
      return !socket.received.empty();
    });
    return socket.received;
  }
};

TEST_F(CutOffUsersTest, AStoredUserIsRefusedUntilTheUsersAreReadAgain) {
  const std::unique_ptr<Socket> shop = cut_off_with_user();
  EXPECT_TRUE(read(*shop).starts_with("-LOADING not executed"));
  EXPECT_TRUE(call(*shop, {"ACL", "LIST"}).contains("cannot read the users"));
  EXPECT_TRUE(call(*shop, {"MONITOR"}).contains("cannot read the users"));
  Socket late(proxy_->port());
  EXPECT_TRUE(call(late, {"AUTH", "shop", "pw"}).contains("cannot read the users"));
  EXPECT_TRUE(call(late, {"HELLO", "2", "AUTH", "shop", "pw"}).contains("cannot read the users"));
  Socket own(proxy_->port());
  EXPECT_EQ(call(own, {"READONLY"}), "+OK\r\n");
  EXPECT_EQ(read(own), "$1\r\nv\r\n");
  alive_ = true;
  ASSERT_TRUE(becomes(Health::kReady, 5 * kSecond));
  for (int i = 0; i < 100; ++i) turn(kMillisecond);
  EXPECT_EQ(call(late, {"AUTH", "shop", "pw"}), "+OK\r\n");
  EXPECT_EQ(read(*shop), "$1\r\nv\r\n");
}

TEST_F(CutOffUsersTest, AnOptionKeepsStoredUsers) {
  options_.trusts_stale_users = true;
  const std::unique_ptr<Socket> shop = cut_off_with_user();
  EXPECT_EQ(call(*shop, {"AUTH", "shop", "pw"}), "+OK\r\n");
  EXPECT_EQ(read(*shop), "$1\r\nv\r\n");
}

}  // namespace
}  // namespace annulus::proxy
