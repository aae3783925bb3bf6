// When EXEC after WATCH aborts, as a Redis client sees it.
#include "tests/support/proxy_fixture.h"

namespace annulus::proxy {
namespace {

TEST_F(ProxyTest, OnlyAWriteToAWatchedKeyAbortsTheTransaction) {
  start();
  Socket client(proxy_->port());
  Socket other(proxy_->port());
  std::string watch = "WATCH";
  for (int i = 0; i < 100; ++i) watch += " account:" + std::to_string(i);
  watch += "\r\n";
  const std::string transaction = encode({"MULTI"}) + encode({"SET", "k", "v"}) + encode({"EXEC"});
  for (int round = 0; round < 50; ++round) {
    expect_answer(client, watch, "+OK\r\n");
    std::string writes;
    std::string answers;
    for (int i = 0; i < 1'000; ++i) {
      writes += encode({"SET", "session:" + std::to_string(round * 1'000 + i), "v"});
      answers += "+OK\r\n";
    }
    expect_answer(other, writes, answers);
    expect_answer(client, transaction, "+OK\r\n+QUEUED\r\n*1\r\n+OK\r\n");
    ASSERT_FALSE(HasFailure()) << "round " << round;
  }
  expect_answer(client, watch, "+OK\r\n");
  expect_answer(other, encode({"SET", "account:7", "v"}), "+OK\r\n");
  expect_answer(client, transaction, "+OK\r\n+QUEUED\r\n*-1\r\n");
}

// The cluster's reply is close to the limit, and is kept in the session like that of any write.
TEST_F(ProxyTest, AWatchOfManyLongKeysIsAnswered) {
  start();
  Socket client(proxy_->port());
  std::string watch = "*8001\r\n$5\r\nWATCH\r\n";
  for (int i = 0; i < 8'000; ++i) {
    watch += "$100\r\n" + std::to_string(10'000 + i) + std::string(95, 'k') + "\r\n";
  }
  expect_answer(client, watch, "+OK\r\n");
  expect_answer(client, encode({"MULTI"}) + encode({"SET", "k", "v"}) + encode({"EXEC"}),
                "+OK\r\n+QUEUED\r\n*1\r\n+OK\r\n");
}

TEST_F(ProxyTest, TheLimitOnWatchedKeysCountsAllWatchCommands) {
  start();
  Socket client(proxy_->port());
  expect_answer(client, "WATCH a b\r\n", "+OK\r\n");
  std::vector<std::string> watch(1 + 65'534, "k");
  watch[0] = "WATCH";
  EXPECT_EQ(ask(client, encode(watch), 1).substr(0, 26), "-ERR too many watched keys");
  expect_answer(client, "MULTI\r\nSET k v\r\nEXEC\r\n", "+OK\r\n+QUEUED\r\n*-1\r\n");
}

}  // namespace
}  // namespace annulus::proxy
