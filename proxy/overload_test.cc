// Connections with costly commands take turns, and what cannot be served in time is not executed.
#include <algorithm>
#include <deque>

#include "tests/support/proxy_fixture.h"

namespace annulus::proxy {
namespace {

class OverloadTest : public ProxyTest {
 protected:
  OverloadTest() { threads_ = 1; }

  /// The proxy learns that the script takes 15 ms, and that INCR takes no time.
  void start_with_costly_script() {
    start();
    Socket socket(proxy_->port());
    expect_answer(socket, "INCR cheap\r\n", ":1\r\n");
    for (const auto& replica : replicas_) replica->stopwatch->per_call = 15 * kMillisecond;
    expect_answer(socket, scripts("first", 1), ":1\r\n");
  }
  static std::string scripts(const std::string& key, int count) {
    std::string all;
    while (count-- > 0) all += encode({"EVAL", "return redis.call('INCR', KEYS[1])", "1", key});
    return all;
  }
  void set_cost(Nanos cost) {
    for (const auto& replica : replicas_) replica->stopwatch->per_call = cost;
  }
  /// Opens so many connections, which send `bytes` each.
  std::vector<Socket*> crowd(int count, const std::string& bytes) {
    std::vector<Socket*> sockets;
    while (count-- > 0) {
      sockets.push_back(&sockets_.emplace_back(proxy_->port()));
      sockets.back()->queue(bytes);
    }
    return sockets;
  }
  /// Returns how many more commands are under way afterwards, while the cluster is stalled.
  std::uint32_t sent_by(const std::vector<Socket*>& sockets) {
    const std::uint32_t before = outstanding();
    alive_ = false;
    run_until(
        sockets, [] { return false; }, 50);
    return outstanding() - before;
  }
  bool all_end_with(const std::vector<Socket*>& sockets, std::string_view end) {
    alive_ = true;
    const auto has_ended = [&](const Socket* each) { return each->received.ends_with(end); };
    return run_until(sockets, [&] { return std::ranges::all_of(sockets, has_ended); });
  }
  static std::ptrdiff_t replies(const Socket& socket) {
    return std::ranges::count(socket.received, '\n');
  }

  std::deque<Socket> sockets_;
};

TEST_F(OverloadTest, APoliteConnectionIsServedBesideAGreedyOne) {
  start_with_costly_script();
  Socket greedy(proxy_->port());
  Socket polite(proxy_->port());
  greedy.queue(scripts("greedy", 300));
  ASSERT_TRUE(run_until({&greedy}, [&] { return replies(greedy) >= 2; }));
  EXPECT_LT(outstanding(), 10U);
  polite.queue(scripts("polite", 1));
  ASSERT_TRUE(run_until({&greedy, &polite}, [&] { return replies(polite) == 1; }));
  EXPECT_LT(replies(greedy), 15);
  ASSERT_TRUE(run_until(
      {&greedy}, [&] { return replies(greedy) == 300; }, 2'000'000));
  EXPECT_TRUE(greedy.received.ends_with(":299\r\n:300\r\n"));
  EXPECT_EQ(proxy_->overload_causes().snapshot().at(0).text, "EVAL from 127.0.0.1");
}

TEST_F(OverloadTest, ARefusalCoversTheRestOfThePipelineButNotWhatIsSentAfterIt) {
  options_.deadline = 20 * kMillisecond;
  start_with_costly_script();
  Socket first(proxy_->port());
  Socket second(proxy_->port());
  Socket third(proxy_->port());
  alive_ = false;
  first.queue(scripts("first", 1));
  run_until(
      {&first}, [] { return false; }, 10);
  second.queue(scripts("second", 1));
  run_until(
      {&second}, [] { return false; }, 10);
  third.queue(scripts("refused", 1) + "INCR refused\r\nBLPOP refused 1\r\n");
  ASSERT_TRUE(run_until({&third}, [&] { return replies(third) == 3; }));
  EXPECT_EQ(count(ProxyCounter::kRefusedOverload), 3U) << third.received;
  EXPECT_TRUE(third.received.starts_with("-UNAVAILABLE not executed: too many costly commands"));
  alive_ = true;
  for (const auto& replica : replicas_) replica->stopwatch->per_call = 0;
  expect_answer(third, "INCR refused\r\n", ":1\r\n");
}

TEST_F(OverloadTest, ANewConnectionDoesNotInheritTheWaitOfAKilledOne) {
  start_with_costly_script();
  Socket first(proxy_->port());
  Socket killed(proxy_->port());
  Socket killer(proxy_->port());
  killed.queue("CLIENT ID\r\n");
  ASSERT_TRUE(run_until({&killed}, [&] { return replies(killed) == 1; }));
  first.queue(scripts("first", 300));
  killed.queue(scripts("killed", 300));
  ASSERT_TRUE(run_until({&first, &killed}, [&] { return replies(killed) >= 3; }));
  killer.queue("CLIENT KILL ID " + killed.received.substr(1, killed.received.find('\n')));
  ASSERT_TRUE(run_until({&killer}, [&] { return replies(killer) == 1; }));
  alive_ = false;
  Socket next(proxy_->port());
  next.queue("PING\r\n");
  EXPECT_TRUE(run_until(
      {&next}, [&] { return replies(next) == 1; }, 200));
  alive_ = true;
}

TEST_F(OverloadTest, AnUnknownCommandWaitsOnlyForItsOwnKind) {
  start();
  Socket keys(proxy_->port());
  Socket others(proxy_->port());
  alive_ = false;
  const std::uint32_t before = outstanding();
  keys.queue("KEYS a*\r\nKEYS b*\r\nKEYS c*\r\n");
  others.queue("GET a\r\nGET b\r\nLRANGE a 0 -1\r\n");
  run_until(
      {&keys, &others}, [] { return false; }, 20);
  EXPECT_EQ(count(ProxyCounter::kCommandsReplicated), 4U);
  EXPECT_GE(outstanding(), before + 4);
  alive_ = true;
  EXPECT_TRUE(run_until({&keys, &others}, [&] { return replies(keys) + replies(others) == 6; }));
}

TEST_F(OverloadTest, CheapAndLightCommandsPassAQueueOfHeavyOnes) {
  start_with_costly_script();
  set_cost(150 * kMicrosecond);
  const std::string others = "SET a 1\r\nLRANGE list 0 9\r\n";
  ASSERT_TRUE(all_end_with(crowd(1, others), "*0\r\n"));
  EXPECT_LT(sent_by(crowd(20, scripts("greedy", 1))), 4U);
  EXPECT_EQ(sent_by(crowd(5, others)), 10U);
}

TEST_F(OverloadTest, AScriptThatOneConnectionHasPipelinedGoesOnlyForAFewOthersAtOnce) {
  start();
  ASSERT_TRUE(all_end_with(crowd(1, scripts("one", 300)), ":300\r\n"));
  const std::vector<Socket*> many = crowd(40, scripts("many", 1));
  sent_by(many);
  EXPECT_EQ(count(ProxyCounter::kCommandsReplicated), 300U + 8U);
  EXPECT_TRUE(all_end_with(many, "\r\n"));
}

TEST_F(OverloadTest, TheKindOfATransactionComesFromItsCommands) {
  start();
  const auto transaction = [](const std::string& command) {
    return "MULTI\r\n" + command + "EXEC\r\n";
  };
  const std::string cheap = transaction("LRANGE list 0 9\r\n");
  const std::string costly = transaction(scripts("n", 1));
  ASSERT_TRUE(all_end_with(crowd(1, cheap), "*0\r\n"));
  set_cost(15 * kMillisecond);
  ASSERT_TRUE(all_end_with(crowd(1, costly), ":1\r\n"));
  EXPECT_LT(sent_by(crowd(10, costly)), 4U);
  EXPECT_EQ(sent_by(crowd(5, cheap)), 5U);
  EXPECT_EQ(sent_by(crowd(20, transaction("INCR a\r\nGET b\r\n"))), 20U);
}

TEST_F(OverloadTest, BlockingReadsTakeTurnsAndAreRefusedWithoutOne) {
  options_.deadline = 50 * kMillisecond;
  start();
  const std::string read = "XREAD BLOCK 0 STREAMS events 0\r\n";
  ASSERT_TRUE(all_end_with(crowd(1, "XADD events 1 a b\r\n"), "1-0\r\n"));
  set_cost(15 * kMillisecond);
  ASSERT_TRUE(all_end_with(crowd(1, read), "b\r\n"));
  const std::vector<Socket*> served = crowd(20, read);
  EXPECT_LT(sent_by(served), 4U);
  ASSERT_TRUE(all_end_with(served, "b\r\n"));
  const std::vector<Socket*> late = crowd(20, read);
  sent_by(late);
  ASSERT_TRUE(run_until(late, [&] { return count(ProxyCounter::kRefusedOverload) != 0; }));
  const auto is_refused = [](const Socket* each) {
    return each->received.contains("too many costly");
  };
  EXPECT_TRUE(run_until(late, [&] { return std::ranges::any_of(late, is_refused); }));
}

TEST_F(OverloadTest, BlockedReadsThatAreWokenTogetherTakeTurns) {
  start();
  // The first to listen for a key is woken once, in case it has missed a hint.
  const std::string read = "XREAD BLOCK 0 STREAMS events $\r\n";
  run_until(
      crowd(1, read), [] { return false; }, 2'000);
  const std::vector<Socket*> readers = crowd(40, read);
  run_until(
      readers, [] { return false; }, 2'000);
  Socket writer(proxy_->port());
  writer.queue("XADD events 1 a b\r\n");
  const std::uint32_t before = outstanding();
  std::uint32_t most = 0;
  std::vector<Socket*> all = readers;
  all.push_back(&writer);
  ASSERT_TRUE(run_until(all, [&] {
    most = std::max(most, outstanding());
    return std::ranges::any_of(readers, [](const Socket* each) { return replies(*each) != 0; });
  }));
  EXPECT_LT(most, before + 20);
  EXPECT_TRUE(all_end_with(readers, "b\r\n"));
}

TEST_F(OverloadTest, ABlockedConnectionIsReadWhileItWaitsForItsTurn) {
  start();
  set_cost(300 * kMillisecond);
  const std::vector<Socket*> reader = crowd(1, "XREAD BLOCK 0 STREAMS events $\r\n");
  run_until(
      reader, [] { return false; }, 300, kMillisecond);
  ASSERT_GE(sent_by(crowd(1, "XREAD BLOCK 0 STREAMS others $\r\n")), 1U);
  run_until(
      reader, [] { return false; }, 1'500, kMillisecond);
  const std::uint64_t before = count(ProxyCounter::kBytesIn);
  reader[0]->queue("PING\r\n");
  EXPECT_TRUE(run_until(
      reader, [&] { return count(ProxyCounter::kBytesIn) != before; }, 100));
}

TEST_F(OverloadTest, ABlockedReadThatEndsWhileItWaitsForItsTurnLeavesTheQueue) {
  start();
  set_cost(300 * kMillisecond);  // One command uses up the window, and exceeds any usual load.
  const std::vector<Socket*> reader = crowd(1, "XREAD BLOCK 1200 STREAMS events $\r\nECHO a\r\n");
  run_until(
      reader, [] { return false; }, 300, kMillisecond);
  ASSERT_GE(sent_by(crowd(1, "XREAD BLOCK 0 STREAMS others $\r\n")), 1U);
  run_until(
      reader, [&] { return replies(*reader[0]) == 3; }, 1'500, kMillisecond);
  EXPECT_EQ(reader[0]->received, "*-1\r\n$1\r\na\r\n");
}

}  // namespace
}  // namespace annulus::proxy
