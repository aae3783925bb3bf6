// When the proxy tells the cluster what time it is, by which keys expire.
#include <chrono>
#include <thread>

#include "tests/support/proxy_fixture.h"

namespace annulus::proxy {
namespace {

TEST_F(ProxyTest, AnIdleProxyTellsNobodyTheTime) {
  start();
  Socket socket(proxy_->port());
  expect_answer(socket, encode({"GET", "k"}), "$-1\r\n");
  const std::uint64_t told = count(ProxyCounter::kTimesTold);
  EXPECT_EQ(told, 1u);
  for (int i = 0; i < 100; ++i) turn(100 * kMillisecond);
  EXPECT_EQ(count(ProxyCounter::kTimesTold), told);
  // Once a key expires, it does so before every command that comes late enough.
  expect_answer(socket, encode({"SET", "k", "v", "EX", "1000"}), "+OK\r\n");
  for (int i = 1; i < 5; ++i) {
    turn(10 * kMillisecond);
    expect_answer(socket, encode({"GET", "k"}), "$1\r\nv\r\n");
    expect_answer(socket, encode({"GET", "k"}), "$1\r\nv\r\n");
    EXPECT_EQ(count(ProxyCounter::kTimesTold), told + 1 + static_cast<std::uint64_t>(i));
  }
}

/// Whichever session takes the command: others may still wait for what was sent to them.
TEST_F(ProxyTest, KeyIsGoneForWhoAsksAfterItsTimeThoughASessionTakesNothing) {
  options_.sessions = 2;
  options_.session_window = 4;
  start();
  Socket first(proxy_->port());
  Socket second(proxy_->port());
  expect_answer(first, encode({"SET", "k", "v", "PX", "20"}), "+OK\r\n");
  alive_ = false;
  for (int i = 0; i < 8; ++i) first.queue(encode({"GET", "other"}));
  run_until(
      {&first}, [] { return false; }, 20, kMillisecond);
  std::this_thread::sleep_for(std::chrono::milliseconds(40));
  second.queue(encode({"GET", "k"}));
  run_until(
      {&second}, [] { return false; }, 20, kMillisecond);
  alive_ = true;
  EXPECT_TRUE(run_until({&first, &second}, [&] { return !second.received.empty(); }));
  EXPECT_EQ(second.received, "$-1\r\n");
}

}  // namespace
}  // namespace annulus::proxy
