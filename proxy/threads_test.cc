// What the threads of a proxy must do together. New connections go to the threads in turn,
// beginning with the second thread and the id 4. The fixture's own connection is on the first
// thread.
#include <poll.h>

#include <atomic>
#include <thread>

#include "tests/support/waiting_fixture.h"

namespace annulus::proxy {
namespace {

std::size_t occurrences(const std::string& text, const std::string& part) {
  std::size_t found = 0;
  for (auto at = text.find(part); at != std::string::npos; at = text.find(part, at + 1)) ++found;
  return found;
}

class ThreadsTest : public WaitingTest {
 protected:
  ThreadsTest() {
    threads_ = kThreadsMax;
    options_.clients_max = 8;
  }
  /// Returns one new client for each thread. The last is on the first thread.
  std::vector<Socket*> send_on_each_thread(const std::string& line) {
    std::vector<Socket*> sockets;
    while (sockets.size() < threads_) sockets.push_back(&send(line));
    return sockets;
  }
  ProxyThread& thread(std::size_t index) { return *proxy_->threads()[index]; }
  std::uint64_t commands_sent_by(std::size_t index) {
    const statemachine::Client& client = thread(index).client();
    return client.counters()[statemachine::ClientCounter::kCommands].get();
  }
  /// Returns whether the thread would wake up, if it slept.
  bool is_woken(std::size_t index) {
    pollfd wait{thread(index).wait_descriptor(), POLLIN, 0};
    return ::poll(&wait, 1, 0) == 1;
  }
};

TEST_F(ThreadsTest, EachThreadSendsTheCommandsOfItsOwnConnections) {
  for (const std::size_t index : {1U, 2U, 0U}) {
    Socket& socket = connect();
    const std::uint64_t before = commands_sent_by(index);
    for (int i = 0; i < 50; ++i) call(socket, "INCR n");
    EXPECT_GE(commands_sent_by(index) - before, 50U) << index;
  }
  EXPECT_EQ(call("GET n"), "$3\r\n150\r\n");
}

TEST_F(ThreadsTest, ClientListShowsAllThreadsInTheOrderOfIds) {
  for (Socket* each : send_on_each_thread("CLIENT SETNAME listed")) {
    const std::string list = call(*each, "CLIENT LIST");
    EXPECT_EQ(occurrences(list, "name=listed"), 3U);
    EXPECT_LT(list.find("id=1 "), list.find("id=4 "));
    EXPECT_LT(list.find("id=5 "), list.find("id=6 "));
    EXPECT_EQ(occurrences(call(*each, "CLIENT LIST ID 4 5"), "name=listed"), 2U);
  }
}

TEST_F(ThreadsTest, KilledClientsOfAllThreadsAreGoneForTheNextCommand) {
  const std::vector<Socket*> victims = send_on_each_thread("PING");
  const std::string replies = call("CLIENT KILL TYPE normal\r\nCLIENT LIST\r\nINFO clients");
  EXPECT_TRUE(replies.starts_with(":3\r\n")) << replies;
  EXPECT_EQ(occurrences(replies, " addr="), 1U);
  EXPECT_EQ(occurrences(replies, "connected_clients:1\r\n"), 1U);
  for (Socket* each : victims) {
    EXPECT_EQ(received(*each), "+PONG\r\n");
    EXPECT_TRUE(each->closed);
  }
}

TEST_F(ThreadsTest, ThreadIsWokenForANewClientAndForAKilledOne) {
  pass(5 * kMillisecond);
  EXPECT_FALSE(is_woken(1));
  connect();
  thread(0).poll(now_, 64);
  EXPECT_TRUE(is_woken(1));
  pass(5 * kMillisecond);
  EXPECT_FALSE(is_woken(1));
  admin_->queue("CLIENT KILL ID 4\r\n");
  admin_->send_some();
  // The command waits for a reading of the settings, so all but the other threads take turns.
  for (int turns = 0; turns < 100; ++turns) {
    now_ += 10 * kMicrosecond;
    thread(0).poll(now_, 64);
    for (auto& acceptor : ring_.acceptors) acceptor->poll(now_, 64);
    for (auto& replica : replicas_) replica->poll(now_);
  }
  EXPECT_TRUE(is_woken(1));
  EXPECT_FALSE(is_woken(2));
}

TEST_F(ThreadsTest, InfoAndSlowLogDescribeAllThreads) {
  call("CONFIG SET slowlog-log-slower-than 0 slowlog-max-len 100\r\nCONFIG RESETSTAT");
  const std::vector<Socket*> clients = send_on_each_thread("INCR n\r\nLPOP n");
  const std::string info = call(*clients[1], "INFO all");
  for (const char* part :
       {"connected_clients:4\r", "total_connections_received:3\r", "cmdstat_incr:calls=3,",
        "errorstat_WRONGTYPE:count=3\r", "proxy_threads:3\r"}) {
    EXPECT_EQ(occurrences(info, part), 1U) << part << " in " << info;
  }
  EXPECT_EQ(occurrences(call("SLOWLOG GET -1"), "$4\r\nincr\r\n"), 3U);
  call(*clients[0], "SLOWLOG RESET\r\nCONFIG RESETSTAT");
  EXPECT_EQ(occurrences(call("SLOWLOG GET -1"), "incr"), 0U);
  EXPECT_EQ(occurrences(call("INFO commandstats"), "cmdstat_incr"), 0U);
  pass(20 * kMillisecond);
  EXPECT_EQ(proxy_->counters()[ProxyCounter::kConnectionsOpen].get(), 4U);
}

TEST_F(ThreadsTest, LimitOfConnectionsIsThatOfTheWholeProxy) {
  std::vector<Socket*> clients = {admin_};
  while (clients.size() < options_.clients_max) clients.push_back(&send("PING"));
  EXPECT_EQ(received(send("")), "-ERR max number of clients reached\r\n");
  // The first thread must have room for all of them.
  for (std::size_t i = 1; i < clients.size(); ++i) call(*clients[i], "BLPOP q 0.001");
  EXPECT_EQ(received(send("")), "-ERR max number of clients reached\r\n");
  hang_up(*clients[1]);
  pass(5 * kMillisecond);
  EXPECT_EQ(received(send("PING")), "+PONG\r\n");
}

TEST_F(ThreadsTest, SubscribersOfAllThreadsGetTheMessagesOfAllThreads) {
  const std::vector<Socket*> subscribers = send_on_each_thread("SUBSCRIBE a");
  std::string wanted = confirmed("subscribe", "a", 1);
  for (const std::string message : {"x", "y", "z"}) {
    EXPECT_EQ(call(connect(), "PUBLISH a " + message), ":3\r\n");
    wanted += encode({"message", "a", message});
  }
  for (Socket* each : subscribers) EXPECT_EQ(received(*each), wanted);
  EXPECT_EQ(call("PUBSUB NUMSUB a"), "*2\r\n$1\r\na\r\n:3\r\n");
}

TEST_F(ThreadsTest, BlockedClientsOfAllThreadsAreServedInTheirOrder) {
  std::vector<Socket*> waiters;
  while (waiters.size() < 6) waiters.push_back(&connect());
  std::ranges::reverse(waiters);
  for (Socket* each : waiters) {
    each->queue("BLPOP q 0\r\n");
    EXPECT_EQ(received(*each), "");
  }
  EXPECT_TRUE(info_has("blocked_clients:6"));
  EXPECT_EQ(count(ProxyCounter::kConnectionsMoved), 4U);
  for (std::size_t i = 0; i < waiters.size(); ++i) {
    call("RPUSH q " + std::to_string(i));
    EXPECT_EQ(received(*waiters[i]), encode({"q", std::to_string(i)}));
  }
}

TEST_F(ThreadsTest, ConnectionKeepsItsStateAndItsReplyOrderWhenItMovesAndReturns) {
  Socket& socket = connect();
  call(socket, "HELLO 3 SETNAME mover\r\nSELECT 2");
  EXPECT_EQ(call(socket, "INCR n\r\nPING\r\nINCR n\r\nBLPOP q 0.001\r\nINCR n"),
            ":1\r\n+PONG\r\n:2\r\n_\r\n:3\r\n");
  EXPECT_EQ(count(ProxyCounter::kConnectionsMoved), 1U);
  for (int n = 4; n < 300; ++n) {
    ASSERT_EQ(call(socket, "INCR n"), ":" + std::to_string(n) + "\r\n");
  }
  EXPECT_EQ(count(ProxyCounter::kConnectionsMoved), 2U);
  EXPECT_EQ(call(socket, "CLIENT ID\r\nCLIENT GETNAME"), ":4\r\n$5\r\nmover\r\n");
  EXPECT_EQ(call("EXISTS n"), ":0\r\n");
}

TEST_F(ThreadsTest, ConnectionWithWatchedKeysOrSubscriptionsBlocksOnItsOwnThread) {
  Socket& watcher = send("WATCH k\r\nBLPOP q 0\r\nMULTI\r\nSET k 2\r\nEXEC");
  Socket& subscriber = send("HELLO 3\r\nSUBSCRIBE a\r\nBLPOP p 0");
  received(subscriber);
  EXPECT_TRUE(info_has("blocked_clients:2"));
  EXPECT_EQ(count(ProxyCounter::kConnectionsMoved), 0U);
  call("SET k 1\r\nRPUSH q x");
  EXPECT_EQ(received(watcher), "+OK\r\n" + encode({"q", "x"}) + "+OK\r\n+QUEUED\r\n*-1\r\n");
  EXPECT_EQ(call("CLIENT UNBLOCK 5"), ":1\r\n");
  EXPECT_EQ(received(subscriber), "_\r\n");
}

/// The only test with real threads, so it is the one in which ThreadSanitizer can find a race.
TEST_F(ThreadsTest, RunningThreadsPauseEachOtherWhileConnectionsMove) {
  constexpr std::size_t kRounds = 60;
  const std::string round =
      "INCR n\r\nINFO\r\nCLIENT LIST\r\nCONFIG SET slowlog-log-slower-than 0\r\nSLOWLOG GET 1\r\n"
      "CLIENT KILL TYPE pubsub\r\nCLIENT UNBLOCK 4\r\nCONFIG RESETSTAT\r\n";
  std::vector<Socket*> clients;
  for (std::size_t i = 0; i < 6; ++i) {
    clients.push_back(&connect());
    for (std::size_t n = 0; n < kRounds; ++n) {
      clients.back()->queue(n == 10 * i && i < 4 ? "BLPOP q 0.001\r\n" + round : round);
    }
    clients.back()->queue("QUIT\r\n");
  }
  connect().queue("SUBSCRIBE a\r\n");
  sockets_.back()->send_some();
  // These two are relaxed, so that they hide no race. join() orders what follows.
  std::atomic<Nanos> now = now_;
  std::atomic<bool> is_running = true;
  std::vector<std::thread> cores;
  for (std::size_t i = 0; i < threads_; ++i) {
    cores.emplace_back([&, i] {
      while (is_running.load(std::memory_order_relaxed)) {
        if (thread(i).poll(now.load(std::memory_order_relaxed), 64).work == 0) usleep(50);
      }
    });
  }
  for (int left = 400'000; left > 0 && !std::ranges::all_of(clients, &Socket::closed); --left) {
    for (Socket* each : clients) {
      each->send_some();
      each->receive_some();
    }
    now.store(now_ += 10 * kMicrosecond, std::memory_order_relaxed);
    for (auto& acceptor : ring_.acceptors) acceptor->poll(now_, 64);
    for (auto& replica : replicas_) replica->poll(now_);
    usleep(50);
  }
  is_running.store(false, std::memory_order_relaxed);
  for (std::thread& core : cores) core.join();
  for (Socket* each : clients) {
    EXPECT_EQ(occurrences(each->received, "# Clients"), kRounds);
    EXPECT_EQ(occurrences(each->received, "\r\n-"), 0U);
  }
  EXPECT_GE(count(ProxyCounter::kConnectionsMoved), 3U);
  EXPECT_EQ(call("GET n"), "$3\r\n360\r\n");
}

}  // namespace
}  // namespace annulus::proxy
