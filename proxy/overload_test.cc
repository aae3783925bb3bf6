// Connections with costly commands take turns, and what cannot be served in time is not executed.
#include <algorithm>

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
  static std::ptrdiff_t replies(const Socket& socket) {
    return std::ranges::count(socket.received, '\n');
  }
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

}  // namespace
}  // namespace annulus::proxy
