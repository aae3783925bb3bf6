// No single client can take the time or the memory of a proxy from the others.
#include <gtest/gtest.h>

#include <ctime>
#include <string>
#include <vector>

#include "tests/support/waiting_fixture.h"

namespace annulus::proxy {
namespace {

class ProxyLimitsTest : public WaitingTest {
 protected:
  using Words = std::vector<std::string>;

  /// Returns the first line of the reply.
  std::string run(Socket& socket, const Words& words) {
    socket.received.clear();
    socket.queue(encode(words));
    run_until({&socket}, [&] { return socket.received.contains('\n') || socket.closed; });
    return socket.received.substr(0, socket.received.find('\r'));
  }
  std::string run(const Words& words) { return run(connect(), words); }
  static Words with_numbered(Words words, int count, const std::string& prefix,
                             const std::string& suffix = "") {
    for (int i = 0; i < count; ++i) words.push_back(prefix + std::to_string(i) + suffix);
    return words;
  }
  /// Returns once the proxy has read the bytes.
  void upload(Socket& socket, const std::string& bytes) {
    const std::uint64_t wanted = count(ProxyCounter::kBytesIn) + bytes.size();
    socket.queue(bytes);
    ASSERT_TRUE(run_until({&socket}, [&] { return count(ProxyCounter::kBytesIn) >= wanted; }));
  }
  Socket& begin_upload(std::size_t bytes) {
    Socket& socket = connect();
    upload(socket, "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$8000000\r\n" + std::string(bytes, 'v'));
    return socket;
  }
  void pass_seconds(int seconds) {
    const Nanos until = now_ + seconds * kSecond;
    run_until(
        {}, [&] { return now_ >= until; }, 1'000'000, 2 * kMillisecond);
  }
};

#define EXPECT_BEGINS(text, prefix) EXPECT_EQ((text).substr(0, std::string(prefix).size()), prefix)

TEST_F(ProxyLimitsTest, PatternsHaveAGreatestLengthAndNumber) {
  const std::string pattern(4'097, '*');
  for (Words words : std::vector<Words>{
           {"KEYS"}, {"CONFIG", "GET"}, {"COMMAND", "LIST", "FILTERBY", "PATTERN"}}) {
    words.push_back(pattern);
    EXPECT_BEGINS(run(words), "-ERR pattern is too long: 4097 bytes");
    words.back().pop_back();
    EXPECT_BEGINS(run(words), "*");
  }
  EXPECT_BEGINS(run(with_numbered({"CONFIG", "GET"}, 1'001, "p")), "-ERR too many parameters");
  EXPECT_EQ(run({"CONFIG", "GET", "TCP-KEEP[^x]*"}), "*2");
}

TEST_F(ProxyLimitsTest, OneRequestAsksForFewDescriptionsOfTheServer) {
  EXPECT_EQ(run(with_numbered({"COMMAND", "INFO"}, 1'000, "c")), "*1000");
  EXPECT_BEGINS(run(with_numbered({"COMMAND", "INFO"}, 1'001, "c")), "-ERR too many names");
  std::string commands = "MULTI\r\n";
  for (int i = 0; i < 256; ++i) commands += "PING\r\nINFO cluster\r\n";
  EXPECT_TRUE(call(commands + "EXEC").contains("*512\r\n"));
  EXPECT_TRUE(call(commands + "INFO\r\nEXEC").contains("-EXECABORT"));
}

TEST_F(ProxyLimitsTest, TheTimeOfAclSetuserIsLinearInItsRules) {
  const auto seconds_for = [this](int rules) {
    const std::clock_t begin = std::clock();
    for (const char* kind : {"~", "&"}) {
      EXPECT_EQ(run(with_numbered({"ACL", "SETUSER", "u", "reset"}, rules, kind)), "+OK");
      EXPECT_EQ(run({"ACL", "SETUSER", "u", "+get"}), "+OK");
    }
    Words repeated = with_numbered({"ACL", "SETUSER", "u", "reset"}, rules / 2, "~");
    for (int i = 0; i < rules / 2; ++i) repeated.insert(repeated.end(), {"user", "u"});
    EXPECT_EQ(run(repeated), "+OK");
    return static_cast<double>(std::clock() - begin) / CLOCKS_PER_SEC;
  };
  const double few = seconds_for(5'000);
  EXPECT_LT(seconds_for(80'000), 80 * few) << "A quadratic time would be 256 times as long.";
}

TEST_F(ProxyLimitsTest, ResetForgetsTheCommandsAndTheIndexedPatterns) {
  ASSERT_EQ(call("ACL SETUSER u on nopass +@all ~a ~b &c (~d +get)"), "+OK\r\n");
  ASSERT_EQ(call("ACL SETUSER u ~e reset ~b &c"), "+OK\r\n");
  ASSERT_EQ(call("ACL SETUSER fresh ~b &c"), "+OK\r\n");
  EXPECT_EQ(call("ACL GETUSER u"), call("ACL GETUSER fresh"));
}

TEST_F(ProxyLimitsTest, RulesThatAreComparedWithEachOtherHaveLimits) {
  const Words set{"ACL", "SETUSER", "u", "reset"};
  EXPECT_BEGINS(run(with_numbered(set, 200'000, "~")), "-ERR ACL SETUSER is too large");
  for (const auto& [prefix, suffix] : {std::pair{">", ""}, {"+select|", ""}, {"(~", ")"}}) {
    EXPECT_EQ(run(with_numbered(set, 1'000, prefix, suffix)), "+OK");
    EXPECT_TRUE(run(with_numbered(set, 1'001, prefix, suffix)).contains("may have at most 1000"));
  }
}

TEST_F(ProxyLimitsTest, TheCheckOfManyKeysAgainstManyPatternsIsBounded) {
  const std::string prefix(60, 'p');
  Words set = with_numbered({"ACL", "SETUSER", "u", "on", "nopass", "+@all"}, 10'000, "~" + prefix);
  set.push_back("~" + prefix + "x*");
  ASSERT_EQ(run(set), "+OK");
  Socket& socket = connect();
  ASSERT_EQ(run(socket, {"AUTH", "u", "any"}), "+OK");
  EXPECT_EQ(run(socket, with_numbered({"EXISTS"}, 10, prefix + "x")), ":0");
  EXPECT_BEGINS(run(socket, with_numbered({"EXISTS"}, 60'000, prefix + "x")),
                "-ERR the command has too many or too long keys");
}

TEST_F(ProxyLimitsTest, ExecSaysThatATransactionHasExceededItsBudget) {
  ASSERT_EQ(call("SCRIPT BUDGET INSTRUCTIONS 10000"), "+OK\r\n");
  const std::string endless = "EVAL 'while true do end' 0\r\n";
  EXPECT_TRUE(call("MULTI\r\nSET k v\r\n" + endless + "EXEC")
                  .contains("-EXECABORT Transaction discarded because of: ERR it has exceeded its "
                            "budget, so nothing was changed"));
  EXPECT_EQ(call("EXISTS k"), ":0\r\n");
  ASSERT_EQ(call("SET old precious"), "+OK\r\n");
  EXPECT_TRUE(call("MULTI\r\nFLUSHDB\r\n" + endless + "SET k v\r\nEXEC").contains("-EXECABORT"));
  EXPECT_EQ(call("EXISTS k old old"), ":2\r\n");
}

TEST_F(ProxyLimitsTest, ExecNamesTheLimitThatHasUndoneATransaction) {
  EXPECT_TRUE(
      call("MULTI\r\nSET k v\r\nPUBLISH " + std::string(2'000, 'c') + " m\r\nEXEC")
          .contains("-EXECABORT Transaction discarded because of: ERR channel is too long"));
  EXPECT_EQ(call("EXISTS k"), ":0\r\n");
}

class ProxyLimitsAtLevel7Test : public WaitingTest {
 protected:
  ProxyLimitsAtLevel7Test() : WaitingTest(7) {}
};

TEST_F(ProxyLimitsAtLevel7Test, ATransactionWithAFlushEndsWithItsBudget) {
  ASSERT_EQ(call("SCRIPT BUDGET INSTRUCTIONS 10000"), "+OK\r\n");
  EXPECT_TRUE(call("MULTI\r\nFLUSHDB\r\nEVAL 'while true do end' 0\r\nSET k v\r\nEXEC")
                  .contains("\r\n-ERR not executed: the earlier commands of the transaction"));
  EXPECT_EQ(call("EXISTS k"), ":0\r\n");
}

// Each group of replicas has a budget of its own, so only some of them may skip a command.
TEST_F(ProxyLimitsAtLevel7Test, ASkippedCommandSaysThatOtherGroupsMayHaveExecutedIt) {
  ASSERT_EQ(call("SCRIPT BUDGET INSTRUCTIONS 10000"), "+OK\r\n");
  EXPECT_TRUE(call("MULTI\r\nFLUSHDB\r\nEVAL 'while true do end' 0\r\nMSET a 1 b 2\r\nEXEC")
                  .contains("may have taken effect in the other groups"));
}

TEST_F(ProxyLimitsTest, ACommandBeforeTheLoginIsShort) {
  ASSERT_EQ(call("ACL SETUSER default >secret"), "+OK\r\n");
  Socket& stranger = connect();
  EXPECT_BEGINS(run(stranger, {"SET", "k", std::string(8'000, 'v')}), "-NOAUTH Authentication");
  const std::uint64_t read_before = count(ProxyCounter::kBytesIn);
  EXPECT_BEGINS(run(stranger, {"SET", "k", std::string(20'000, 'v')}),
                "-NOAUTH a command may have at most 8192 bytes before the login");
  EXPECT_EQ(count(ProxyCounter::kBytesIn) - read_before, 8'192U);
  EXPECT_TRUE(run_until({&stranger}, [&] { return stranger.closed; }));
  expect_answer(connect(),
                encode({"AUTH", "secret"}) + encode({"SET", "k", std::string(100'000, 'v')}),
                "+OK\r\n+OK\r\n");
}

TEST_F(ProxyLimitsTest, UnreadRepliesBeforeTheLoginStopTheReading) {
  ASSERT_EQ(call("ACL SETUSER default >secret"), "+OK\r\n");
  Socket& stranger = connect(4'096);
  constexpr std::size_t kCommands = 1'000'000;
  const std::string refusal = run(stranger, {"PING"}) + "\r\n";
  std::string pings;
  for (std::size_t i = 0; i < kCommands; ++i) pings += "PING\n";
  stranger.queue(pings);
  const std::uint64_t sent_before = count(ProxyCounter::kBytesOut);
  const std::uint64_t read_before = count(ProxyCounter::kBytesIn);
  for (int i = 0; i < 10'000; ++i) {
    stranger.send_some();
    turn();
  }
  const std::uint64_t commands_read = (count(ProxyCounter::kBytesIn) - read_before) / 5;
  const std::uint64_t replies_sent =
      (count(ProxyCounter::kBytesOut) - sent_before) / refusal.size();
  EXPECT_LT(commands_read - replies_sent, 3'000U);
  stranger.received.clear();
  EXPECT_TRUE(run_until(
      {&stranger}, [&] { return stranger.received.size() == kCommands * refusal.size(); },
      2'000'000));
}

TEST_F(ProxyLimitsTest, AStalledUploadIsClosedAfterAMinute) {
  Socket& stalled = begin_upload(100'000);
  Socket& short_one = begin_upload(1'000);
  pass_seconds(55);
  EXPECT_EQ(count(ProxyCounter::kCloseInputStalled), 0U);
  pass_seconds(10);
  EXPECT_EQ(count(ProxyCounter::kCloseInputStalled), 1U);
  EXPECT_TRUE(run_until({&stalled, &short_one}, [&] { return stalled.closed; }));
  EXPECT_FALSE(short_one.closed);
}

TEST_F(ProxyLimitsTest, AnOpenTransactionMayPauseWhileThereIsMemory) {
  Socket& paused = connect();
  ASSERT_EQ(run(paused, {"MULTI"}), "+OK");
  ASSERT_EQ(run(paused, {"SET", "k", std::string(200'000, 'v')}), "+QUEUED");
  pass_seconds(8);
  EXPECT_EQ(run(paused, {"EXEC"}), "*1");
}

class ShortOfMemoryTest : public ProxyLimitsTest {
 protected:
  ShortOfMemoryTest() {
    options_.long_input_bytes = 10U << 20U;
    options_.output_chunks = 8'192;
  }
};

TEST_F(ShortOfMemoryTest, UploadsThatStallOrTrickleGiveTheirMemoryUp) {
  Socket& stalled = begin_upload(1'300'000);
  Socket& trickling = begin_upload(1'300'000);
  Socket& slow = begin_upload(2'600'000);
  const Words set{"SET", "other", std::string(2'000'000, 'v')};
  EXPECT_BEGINS(run(set), "-ERR command is too large");
  for (int i = 0; i < 8; ++i) {
    trickling.queue("v");
    trickling.send_some();
    upload(slow, std::string(30'000, 'v'));
    pass_seconds(1);
  }
  EXPECT_TRUE(
      run_until({&stalled, &trickling, &slow}, [&] { return stalled.closed && trickling.closed; }));
  EXPECT_FALSE(slow.closed);
  EXPECT_EQ(run(set), "+OK");
}

TEST_F(ShortOfMemoryTest, AStalledTransactionGivesItsMemoryUp) {
  Socket& stalled = connect();
  ASSERT_EQ(run(stalled, {"MULTI"}), "+OK");
  while (run(stalled, {"SET", "k", std::string(500'000, 'v')}) == "+QUEUED") {
  }
  pass_seconds(8);
  EXPECT_EQ(count(ProxyCounter::kCloseInputStalled), 1U);
}

}  // namespace
}  // namespace annulus::proxy
