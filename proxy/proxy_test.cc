// What clients of the proxy see of it and of the cluster behind it.
#include "tests/support/proxy_fixture.h"

namespace annulus::proxy {
namespace {

using consensus::Endpoint;
using consensus::NodeId;

TEST_F(ProxyTest, AnswersInOrderWhateverTheClusterDoes) {
  start();
  Socket socket(proxy_->port());
  std::string stream = encode({"SET", "k", "0"});
  std::string wanted = "+OK\r\n";
  for (int i = 1; i <= 3'000; ++i) {
    stream += encode({"INCR", "k"}) + (i % 3 == 0 ? encode({"PING"}) : encode({"GET", "k"}));
    const std::string number = std::to_string(i);
    wanted += ":" + number + "\r\n";
    wanted +=
        i % 3 == 0 ? "+PONG\r\n" : "$" + std::to_string(number.size()) + "\r\n" + number + "\r\n";
  }
  expect_answer(socket, stream, wanted);
}

TEST_F(ProxyTest, WithoutAClusterSaysSoInTimeAndRecovers) {
  options_.waits_while_unready = true;
  alive_ = false;
  start();
  Socket socket(proxy_->port());
  // Each thread finds out by itself that the cluster is silent, so `other` must be on the same.
  std::deque<Socket> on_other_threads;
  while (on_other_threads.size() + 1 < threads_) on_other_threads.emplace_back(proxy_->port());
  Socket other(proxy_->port());
  socket.queue(encode({"SET", "k", "v"}));
  const Nanos before = now_;
  ASSERT_TRUE(run_until(
      {&socket}, [&] { return !socket.received.empty(); }, 20'000, kMillisecond));
  EXPECT_EQ(socket.received.substr(0, 22), "-LOADING not executed:");
  EXPECT_LE(now_ - before, options_.deadline + kSecond);
  expect_answer(socket, encode({"ECHO", "x"}), "$1\r\nx\r\n");
  // Others do not each wait their time out.
  const Nanos asked = now_;
  EXPECT_EQ(ask(other, encode({"GET", "k"}), 22).substr(0, 22), "-LOADING not executed:");
  EXPECT_LE(now_ - asked, kMillisecond);
  EXPECT_EQ(count(ProxyCounter::kNotAcceptedInTime), 2u);
  alive_ = true;
  ASSERT_TRUE(run_until(
      {},
      [&] {
        return ask(socket, encode({"SET", "k", "v"}), 5) == "+OK\r\n";
      },
      100, 5 * kMillisecond))
      << "not found within half a second of its return";
  expect_answer(other, encode({"GET", "k"}), "$1\r\nv\r\n");
}

TEST_F(ProxyTest, WhoSendsForLongerThanTheDeadlineIsNotRefused) {
  options_.deadline = kMillisecond;
  start();
  Socket socket(proxy_->port());
  constexpr std::size_t kCount = 40'000;
  for (std::size_t i = 0; i < kCount; ++i) socket.queue(encode({"SET", "k", "v"}));
  const Nanos before = now_;
  ASSERT_TRUE(run_until({&socket}, [&] { return socket.received.size() >= 5 * kCount; }));
  EXPECT_GT(now_ - before, options_.deadline);
  EXPECT_EQ(socket.received.find("-ERR"), std::string::npos);
  EXPECT_EQ(count(ProxyCounter::kNotAcceptedInTime), 0u);
}

TEST_F(ProxyTest, AClusterThatStopsLeavesTheOutcomeUnknown) {
  start();
  Socket socket(proxy_->port());
  expect_answer(socket, encode({"INCR", "n"}), ":1\r\n");
  alive_ = false;
  socket.received.clear();
  socket.queue(encode({"INCR", "n"}) + encode({"PING"}));
  ASSERT_TRUE(run_until(
      {&socket}, [&] { return socket.received.ends_with("+PONG\r\n"); }, 20'000, kMillisecond));
  EXPECT_EQ(socket.received.substr(0, 20), "-ERR outcome unknown");
  alive_ = true;
  ASSERT_TRUE(run_until({}, [&] { return proxy_->health() == Health::kReady; }));
  // Executed late or never, but at most once.
  const std::string late = ask(socket, encode({"INCR", "n"}), 4);
  EXPECT_TRUE(late == ":2\r\n" || late == ":3\r\n") << late;
}

TEST_F(ProxyTest, AReadSettlesTheWriteOfItsConnectionThatHasTimedOut) {
  options_.deadline = 5 * kMillisecond;
  start();
  Socket socket(proxy_->port());
  expect_answer(socket, encode({"INCR", "n"}), ":1\r\n");
  alive_ = false;
  socket.received.clear();
  socket.queue(encode({"INCR", "n"}));
  ASSERT_TRUE(run_until({&socket}, [&] { return socket.received.ends_with("\r\n"); }));
  EXPECT_EQ(socket.received.substr(0, 20), "-ERR outcome unknown");

  alive_ = true;
  const std::string seen = ask(socket, encode({"GET", "n"}), 7);
  ASSERT_TRUE(seen == "$1\r\n1\r\n" || seen == "$1\r\n2\r\n") << seen;
  const Nanos later = now_ + 100 * kMillisecond;
  run_until({}, [&] { return now_ >= later; });
  expect_answer(socket, encode({"GET", "n"}), seen);
}

TEST_F(ProxyTest, RefusesClientsOverTheLimitAsRedisDoes) {
  options_.clients_max = 2;
  start();
  Socket first(proxy_->port());
  auto second = std::make_unique<Socket>(proxy_->port());
  expect_answer(first, encode({"PING"}), "+PONG\r\n");
  Socket third(proxy_->port());
  ASSERT_TRUE(run_until({&third}, [&] { return third.closed; }));
  EXPECT_EQ(third.received, "-ERR max number of clients reached\r\n");
  EXPECT_EQ(count(ProxyCounter::kRefuseClientsMax), 1u);
  second.reset();
  ASSERT_TRUE(run_until({}, [&] { return count(ProxyCounter::kConnectionsOpen) == 1; }));
  Socket fourth(proxy_->port());
  expect_answer(fourth, encode({"SET", "k", "v"}), "+OK\r\n");
}

TEST_F(ProxyTest, AClientMaySendAllItHasAndReadAnHourLater) {
  start();
  constexpr std::uint64_t kCount = 10'000;
  const std::string value(1'000, 'v');
  Socket good(proxy_->port());
  expect_answer(good, encode({"SET", "k", value}), "+OK\r\n");
  Socket late(proxy_->port(), 4'096);
  for (std::uint64_t i = 0; i < kCount; ++i) late.queue(encode({"GETSET", "k", value}));
  ASSERT_TRUE(run_until({}, [&] {
    late.send_some();
    return count(ProxyCounter::kCommandsReplicated) == kCount + 1 && outstanding() == 0;
  })) << "commands wait for a client that has not sent all of them yet";
  for (int minute = 0; minute < 60; ++minute) {
    turn(60 * kSecond);
    expect_answer(good, encode({"PING"}), "+PONG\r\n");
  }
  const std::size_t whole = kCount * (value.size() + 9);
  ASSERT_TRUE(run_until({&late}, [&] { return late.received.size() >= whole || late.closed; }));
  EXPECT_EQ(late.received.size(), whole);
}

TEST_F(ProxyTest, ClientsThatNeverReadAreClosedOnlyWhenOthersNeedTheirMemory) {
  options_.output_chunks = 32'768;  // 64 MiB
  start();
  const std::string value(40'000, 'v');
  Socket good(proxy_->port());
  expect_answer(good, encode({"SET", "big", value}), "+OK\r\n");
  std::string requests = encode({"CLIENT", "NO-EVICT", "ON"});
  std::vector<std::unique_ptr<Socket>> slow;
  for (int i = 0; i < 2'000; ++i) requests += encode({"GET", "big"});
  for (int i = 0; i < 12; ++i) {
    slow.push_back(std::make_unique<Socket>(proxy_->port(), 4'096));
    slow.back()->queue(i == 1 ? requests : requests.substr(requests.find("*2")));
    slow.back()->send_some();
  }
  ASSERT_TRUE(run_until({}, [&] { return count(ProxyCounter::kPausedOutput) >= 12; }));
  for (int i = 0; i < 100; ++i) {
    expect_answer(good, encode({"GET", "big"}), "$40000\r\n" + value + "\r\n");
  }
  turn(options_.output_stall / 2);
  EXPECT_EQ(count(ProxyCounter::kConnectionsOpen), 13u);
  // One of them starts to read, and gets all it asked for.
  const std::size_t whole = 2'000 * (value.size() + 10);
  ASSERT_TRUE(run_until({slow[0].get()}, [&] { return slow[0]->received.size() >= whole; }));
  EXPECT_EQ(slow[0]->received.size(), whole);
  run_until(
      {}, [] { return false; }, 2'000, 100 * kMillisecond);
  EXPECT_GE(count(ProxyCounter::kCloseOutputStalled), 3u);
  EXPECT_GE(count(ProxyCounter::kConnectionsOpen), 3u) << "more were closed than had to be";
  EXPECT_EQ(count(ProxyCounter::kCloseNoMemory) + count(ProxyCounter::kCloseOutputFull), 0u);
  slow[1]->receive_some();
  EXPECT_FALSE(slow[1]->closed) << "closed in spite of CLIENT NO-EVICT";
  expect_answer(good, encode({"GET", "big"}), "$40000\r\n" + value + "\r\n");
}

TEST_F(ProxyTest, CommandsThatWaitForRoomGoOnWhenAnotherClientLeaves) {
  options_.output_chunks = 32'768;  // 64 MiB: the first that does not read gets 16, the next 8
  start();
  const std::string value(40'000, 'v');
  // How many commands were taken when no more are.
  const auto taken = [&] {
    std::uint64_t before = 0;
    do {
      before = count(ProxyCounter::kCommandsReplicated);
      run_until(
          {}, [] { return false; }, 1'000);
    } while (count(ProxyCounter::kCommandsReplicated) > before);
    return before;
  };
  const auto send_reads = [&](Socket& socket, int reads) {
    socket.queue(encode({"SET", "big", value}));
    for (int i = 0; i < reads; ++i) socket.queue(encode({"GET", "big"}));
    socket.send_some();
    return taken();
  };
  auto first = std::make_unique<Socket>(proxy_->port(), 4'096);
  const std::uint64_t of_first = send_reads(*first, 1'000);
  EXPECT_LT(of_first, 1'001u);
  Socket second(proxy_->port(), 4'096);
  EXPECT_LT(send_reads(second, 350), of_first + 351);
  first.reset();
  EXPECT_EQ(taken(), of_first + 351) << "it waits although there is room";
}

TEST_F(ProxyTest, ClientsThatWantNoRepliesAreExecutedWhole) {
  start();
  Socket socket(proxy_->port());
  std::string stream = encode({"CLIENT", "REPLY", "OFF"}) + encode({"PING"}) + encode({"NOPE"});
  for (int i = 0; i < 5'000; ++i) stream += encode({"INCR", "k"});
  stream += encode({"MULTI"}) + encode({"INCR", "k"}) + encode({"PING"}) + encode({"EXEC"}) +
            encode({"CLIENT", "REPLY", "ON"}) + encode({"CLIENT", "REPLY", "SKIP"}) +
            encode({"INCR", "k"}) + encode({"GET", "k"});
  expect_answer(socket, stream, "+OK\r\n$4\r\n5002\r\n");
}

/// Another replica may answer a read in a slow one's place, with what it has by then.
TEST_F(ProxyTest, WithoutItsOwnReplicaAWriteWaitsForTheEarlierReads) {
  start();
  Socket first(proxy_->port());
  Socket second(proxy_->port());
  expect_answer(first, encode({"MSET", "a", "0", "b", "0"}), "+OK\r\n");
  expect_answer(second, encode({"PING"}), "+PONG\r\n");
  alive_ = false;
  replicas_.front()->local_reads.set_state(consensus::LocalReads::State::kBehind);
  turn();
  const auto replicated_with = [&](Socket& socket, const std::string& stream) {
    const std::uint64_t before = count(ProxyCounter::kCommandsReplicated);
    socket.received.clear();
    socket.queue(stream);
    run_until(
        {&socket}, [] { return false; }, 200);
    return count(ProxyCounter::kCommandsReplicated) - before;
  };
  const std::string writes = encode({"SET", "c", "1"}) + encode({"MSET", "d", "1", "a", "1"});
  EXPECT_EQ(replicated_with(first, encode({"MGET", "a", "b"}) + writes), 1u);
  const std::string transaction = encode({"MULTI"}) + encode({"DEL", "a"}) + encode({"EXEC"});
  EXPECT_EQ(replicated_with(second, encode({"GET", "b"}) + transaction), 1u);
  alive_ = true;
  EXPECT_TRUE(run_until({&first, &second},
                        [&] {
                          return first.received == "*2\r\n$1\r\n0\r\n$1\r\n0\r\n+OK\r\n+OK\r\n" &&
                                 second.received == "$1\r\n0\r\n+OK\r\n+QUEUED\r\n*1\r\n:1\r\n";
                        }))
      << first.received << second.received;
}

TEST_F(ProxyTest, WhatFollowsATransactionSeesWhatItChangedOfTheConnection) {
  start();
  Socket socket(proxy_->port());
  const std::string stream = encode({"MULTI"}) + encode({"CLIENT", "SETNAME", "n"}) +
                             encode({"SET", "k", "v"}) + encode({"EXEC"}) +
                             encode({"CLIENT", "GETNAME"});
  expect_answer(socket, stream, "+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n+OK\r\n+OK\r\n$1\r\nn\r\n");
}

TEST_F(ProxyTest, WantsThePasswordFirst) {
  options_.password = "secret";
  start();
  Socket socket(proxy_->port());
  const std::string refused = "-NOAUTH Authentication required.\r\n";
  const std::string wrong = "-WRONGPASS invalid username-password pair or user is disabled.\r\n";
  for (const auto& words : {std::vector<std::string>{"GET", "k"}, {"PING"}, {"MULTI"}, {"INFO"}}) {
    expect_answer(socket, encode(words), refused);
  }
  for (const char* password : {"", "secre", "secrets", "SECRET", "secretsecret"}) {
    expect_answer(socket, encode({"AUTH", password}), wrong);
  }
  expect_answer(socket, encode({"AUTH", "other", "secret"}), wrong);
  EXPECT_EQ(ask(socket, encode({"HELLO", "3"}), 12).substr(0, 13), "-NOAUTH HELLO");
  expect_answer(socket, encode({"GET", "k"}), refused);
  expect_answer(socket, encode({"AUTH", "secret"}), "+OK\r\n");
  expect_answer(socket, encode({"GET", "k"}), "$-1\r\n");
  Socket other(proxy_->port());
  expect_answer(other, encode({"GET", "k"}), refused);
  EXPECT_EQ(ask(other, encode({"HELLO", "2", "AUTH", "default", "secret"}), 100)[0], '*');
  expect_answer(other, encode({"GET", "k"}), "$-1\r\n");
}

TEST_F(ProxyTest, BackPressureOfTheClusterLosesNothing) {
  options_.sessions = 1;
  options_.session_window = 16;
  start();
  std::vector<std::unique_ptr<Socket>> sockets;
  std::vector<Socket*> all;
  for (int i = 0; i < 20; ++i) {
    sockets.push_back(std::make_unique<Socket>(proxy_->port()));
    all.push_back(sockets.back().get());
    for (int n = 0; n < 100; ++n) all.back()->queue(encode({"INCR", "k" + std::to_string(i)}));
  }
  std::string wanted;
  for (int n = 1; n <= 100; ++n) wanted += ":" + std::to_string(n) + "\r\n";
  ASSERT_TRUE(run_until(all, [&] {
    for (Socket* each : all) {
      if (each->received.size() < wanted.size()) return false;
    }
    return true;
  }));
  for (Socket* each : all) EXPECT_EQ(each->received, wanted);
  EXPECT_GT(count(ProxyCounter::kBackPressure), 0u);
}

TEST_F(ProxyTest, ClientsThatVanishLeaveNothingBehind) {
  start();
  for (int round = 0; round < 20; ++round) {
    std::vector<std::unique_ptr<Socket>> sockets;
    for (int i = 0; i < 10; ++i) {
      sockets.push_back(std::make_unique<Socket>(proxy_->port()));
      for (int n = 0; n < 50; ++n) sockets.back()->queue(encode({"INCR", "k"}));
      sockets.back()->queue(encode({"MULTI"}) + encode({"SET", "a", "b"}) + "*3\r\n$3");
      sockets.back()->send_some();
    }
    for (int i = 0; i < round; ++i) turn();  // gone before, during and after execution
  }
  Socket last(proxy_->port());
  expect_answer(last, encode({"PING"}), "+PONG\r\n");
  ASSERT_TRUE(run_until(
      {}, [&] { return count(ProxyCounter::kConnectionsOpen) == 1 && outstanding() == 0; }));
  expect_answer(last, encode({"SET", "k", "v"}), "+OK\r\n");
}

TEST(ProxyCreate, SaysWhatIsWrongWithTheAddress) {
  ProxyOptions options;
  options.clients_max = 4;
  options.address = "example";
  const Endpoint endpoint{0x0a000001, 1};
  dataplane::LocalSwitch network({&endpoint, 1}, dataplane::LocalOptions{});
  const std::array<ThreadClient, 1> client{{{{}, &network.transport(0)}}};
  consensus::Configuration configuration;
  configuration.acceptors.push_back({NodeId{1}, LocalRing::endpoint(1)});
  configuration.learners.push_back({NodeId{2}, LocalRing::endpoint(2), consensus::kAllPartitions});
  auto bad = Proxy::create(options, client, configuration);
  ASSERT_FALSE(bad.ok());
  EXPECT_NE(bad.error().message.find("'example' is not an IP address"), std::string::npos);
  options.address = "127.0.0.1";
  options.port = 0;
  auto good = Proxy::create(options, client, configuration);
  ASSERT_TRUE(good.ok());
  options.port = (*good)->port();
  auto taken = Proxy::create(options, client, configuration);
  ASSERT_FALSE(taken.ok());
  EXPECT_NE(taken.error().message.find("choose another port"), std::string::npos);
}

}  // namespace
}  // namespace annulus::proxy
