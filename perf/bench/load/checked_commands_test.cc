#include "perf/bench/load/checked_commands.h"

#include <gtest/gtest.h>

namespace annulus::bench {
namespace {

/// Returns the value in wire form, which is also the reply to a GET.
std::string set_key(CheckedCommands& commands, std::uint32_t key, bool is_acknowledged) {
  std::string request;
  const SentCommand write = commands.append_write(key, request);
  EXPECT_TRUE(!is_acknowledged || commands.accept(write, "+OK\r\n"));
  return request.substr(request.find("$100"));
}

TEST(CheckedCommands, AReadReturnsTheAcknowledgedValueOrAConcurrentOne) {
  CheckedCommands commands({}, 100, "");
  const std::string stale = set_key(commands, 7, true);
  std::string current = set_key(commands, 7, true);
  std::string request;
  const SentCommand read = commands.append_read(7, request);
  EXPECT_TRUE(commands.accept(read, set_key(commands, 7, false)));
  EXPECT_TRUE(commands.accept(read, current));
  EXPECT_FALSE(commands.accept(read, stale));
  EXPECT_FALSE(commands.accept(read, "$-1\r\n"));
  EXPECT_FALSE(commands.accept(read, "-ERR timeout\r\n"));
  set_key(commands, 8, true);
  EXPECT_FALSE(commands.accept(read, set_key(commands, 8, true)));
  current[50] ^= 1;
  EXPECT_FALSE(commands.accept(read, current));
}

TEST(CheckedCommands, AReadKeepsItsPlaceAmongTheWritesOfItsConnection) {
  CheckedCommands commands({.connections = 1, .read_percent = 100}, 1, "");
  const std::string acknowledged = set_key(commands, 0, true);
  const std::string before = set_key(commands, 0, false);
  std::string request;
  const SentCommand read = commands.append_next(0, request);
  EXPECT_FALSE(commands.accept(read, set_key(commands, 0, false)));
  EXPECT_FALSE(commands.accept(read, acknowledged));
  EXPECT_TRUE(commands.accept(read, before));
}

TEST(CheckedCommands, KeysHaveTheirPrefixAndTimeToLive) {
  CheckedCommands commands({.connections = 1}, 10, "", {"own:keys:", 500, 60});
  std::string request;
  commands.append_write(7, request);
  EXPECT_TRUE(request.starts_with("*5\r\n$3\r\nSET\r\n$17\r\nown:keys:00000507\r\n$100\r\n"));
  EXPECT_TRUE(request.ends_with("\r\n$2\r\nEX\r\n$2\r\n60\r\n"));
  request.clear();
  commands.append_read(7, request);
  EXPECT_EQ(request, "*2\r\n$3\r\nGET\r\n$17\r\nown:keys:00000507\r\n");
}

TEST(CheckedCommands, AFailedWriteTakesEffectAtAnyTimeOrNever) {
  CheckedCommands commands({.connections = 1, .read_percent = 100}, 1, "");
  const std::string stale = set_key(commands, 0, true);
  const std::string before = set_key(commands, 0, true);
  std::string request;
  commands.on_failure(commands.append_write(0, request));
  const std::string failed = request.substr(request.find("$100"));
  const SentCommand next_read = commands.append_next(0, request);
  EXPECT_TRUE(commands.accept(next_read, failed));
  EXPECT_TRUE(commands.accept(next_read, before));
  EXPECT_FALSE(commands.accept(next_read, stale));
  const std::string after = set_key(commands, 0, true);
  const SentCommand later_read = commands.append_read(0, request);
  EXPECT_TRUE(commands.accept(later_read, after));
  EXPECT_TRUE(commands.accept(later_read, failed));
  EXPECT_FALSE(commands.accept(later_read, before));
  EXPECT_FALSE(commands.accept(later_read, "$-1\r\n"));
}

TEST(CheckedCommands, WritesKeepToTheirHalfOfTheKeys) {
  CheckedCommands commands({.connections = 10}, 105, "");
  std::string request;
  for (std::uint32_t i = 0; i < 1'000; ++i) {
    EXPECT_LT(commands.append_next(i % 10, request, 100).key, 50U);
    EXPECT_GE(commands.append_next(i % 10, request, 0).key, 50U);
  }
}

TEST(CheckedCommands, AScriptIsNeitherLostNorRepeated) {
  CheckedCommands commands({.family = CommandFamily::kRateLimiter}, 100, std::string(40, 'a'));
  std::string request;
  EXPECT_TRUE(commands.accept(commands.append_write(3, request), ":1\r\n"));
  EXPECT_FALSE(commands.accept(commands.append_write(3, request), ":1\r\n"));
  EXPECT_FALSE(commands.accept(commands.append_write(3, request), ":4\r\n"));
  const SentCommand read = commands.append_read(3, request);
  EXPECT_TRUE(commands.accept(read, "$1\r\n3\r\n"));
  EXPECT_FALSE(commands.accept(read, "$1\r\n2\r\n"));
}

}  // namespace
}  // namespace annulus::bench
