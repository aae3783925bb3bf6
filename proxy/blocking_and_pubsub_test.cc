// Blocking commands and pub/sub, as the clients of a proxy see them. Time moves by hand, so a test
// that takes less than a second of it has been served by hints and not by retries.
#include "tests/support/waiting_fixture.h"

namespace annulus::proxy {
namespace {

TEST_F(WaitingTest, WaitersAreServedInTheOrderInWhichTheyCame) {
  std::vector<Socket*> waiters;
  for (int i = 0; i < 6; ++i) waiters.push_back(&send(i % 2 == 0 ? "BLPOP q 0" : "BLPOP p q 0"));
  EXPECT_TRUE(info_has("blocked_clients:6"));
  EXPECT_NE(call("CLIENT LIST").find("flags=b"), std::string::npos);
  call("RPUSH q 0 1 2 3 4");
  for (std::size_t i = 0; i < 5; ++i) {
    EXPECT_EQ(received(*waiters[i]), encode({"q", std::to_string(i)}));
  }
  EXPECT_EQ(received(*waiters[5]), "");
  EXPECT_TRUE(info_has("blocked_clients:1"));
}

TEST_F(WaitingTest, OneElementDoesNotWakeAllWaiters) {
  for (int i = 0; i < 30; ++i) send("BLPOP q 0");
  const std::uint64_t before = commands_sent();
  call("RPUSH q x");
  pass(10 * kMillisecond);
  EXPECT_LE(commands_sent() - before, 8U);
}

TEST_F(WaitingTest, WaiterThatIsServedFromAnotherKeyPassesItsWakeUpOn) {
  Socket& first = send("BLPOP p q 0");
  Socket& second = send("BLPOP q 0");
  call("MULTI\r\nRPUSH p x\r\nRPUSH q y\r\nEXEC");
  EXPECT_EQ(received(first), encode({"p", "x"}));
  EXPECT_EQ(received(second), encode({"q", "y"}));
}

TEST_F(WaitingTest, WaiterIsWokenByAWriteToItsOwnDatabase) {
  Socket& waiter = send("SELECT 3\r\nBLPOP q 0");
  call("RPUSH q other");
  EXPECT_EQ(received(waiter), "+OK\r\n");
  call("SELECT 3\r\nRPUSH q own");
  EXPECT_EQ(received(waiter), encode({"q", "own"}));
}

TEST_F(WaitingTest, TimeoutFollowsTheProtocolAndTheReplyModeOfTheClient) {
  Socket& waiter = connect();
  call(waiter, "HELLO 3");
  EXPECT_EQ(call(waiter, "BLPOP q 0.01"), "_\r\n");
  EXPECT_EQ(call(waiter, "CLIENT REPLY SKIP\r\nBLPOP q 0.01"), "");
}

TEST_F(WaitingTest, PushersNextCommandComesAfterTheWaiter) {
  Socket& waiter = send("BLMOVE from to LEFT LEFT 0");
  Socket& next = send("BLPOP to 0");
  call("RPUSH from x");
  EXPECT_EQ(call("LLEN from"), ":0\r\n");
  EXPECT_EQ(received(waiter), "$1\r\nx\r\n");
  EXPECT_EQ(received(next), encode({"to", "x"}));
}

TEST_F(WaitingTest, PipelinedCommandsKeepTheirPlaces) {
  Socket& waiter = send("INCR n\r\nBLPOP q 0.1\r\nINCR n");
  EXPECT_EQ(received(waiter), ":1\r\n");
  EXPECT_EQ(call("GET n"), "$1\r\n1\r\n");
  pass(100 * kMillisecond);
  EXPECT_EQ(received(waiter), "*-1\r\n:2\r\n");
}

TEST_F(WaitingTest, NothingBlocksInATransaction) {
  EXPECT_EQ(call("MULTI\r\nBLPOP q 0\r\nEXEC"), "+OK\r\n+QUEUED\r\n*1\r\n*-1\r\n");
}

TEST_F(WaitingTest, ClientThatHasHungUpTakesNothing) {
  Socket& gone = send("BLPOP q 0");
  Socket& stays = send("BLPOP q 0");
  hang_up(gone);
  call("RPUSH q x y");
  EXPECT_EQ(received(stays), encode({"q", "x"}));
  EXPECT_EQ(call("LLEN q"), ":1\r\n");
  EXPECT_TRUE(info_has("blocked_clients:0"));
}

TEST_F(WaitingTest, HalfClosedClientTakesNothingAndItsLaterCommandsAreDropped) {
  Socket& waiting = send("BLPOP q 0\r\nLPOP q");
  waiting.end_sending();
  call("RPUSH q x");
  Socket& fresh = connect();
  fresh.queue("INCR n\r\nBLPOP q 0\r\nLPOP q\r\n");
  fresh.send_some();
  fresh.end_sending();
  EXPECT_EQ(received(fresh), ":1\r\n");
  EXPECT_EQ(received(waiting), "");
  EXPECT_TRUE(fresh.closed && waiting.closed);
  EXPECT_EQ(call("LLEN q"), ":1\r\n");
}

TEST_F(WaitingTest, AttemptThatWaitsInTheProxyIsDroppedWithItsClient) {
  call("RPUSH q x");
  alive_ = false;  // The session for attempts cannot be opened.
  hang_up(send("BLPOP q 0"));
  pass(5 * kMillisecond);
  alive_ = true;
  pass(2 * kSecond);
  EXPECT_EQ(call("LLEN q"), ":1\r\n");
}

TEST_F(WaitingTest, AttemptInFlightAtADisconnectIsTheLastOne) {
  send("BLPOP other 0.001");
  alive_ = false;
  Socket& gone = send("BLPOP q 0");
  gone.end_sending();
  pass(5 * kMillisecond);
  Socket& pusher = send("RPUSH q x");
  alive_ = true;
  pass(2 * kSecond, &gone);
  EXPECT_EQ(received(pusher), ":1\r\n");
  EXPECT_TRUE(gone.closed);
  EXPECT_EQ(call("LLEN q"), ":1\r\n");
}

class WaitingWithLittleMemoryTest : public WaitingTest {
 protected:
  WaitingWithLittleMemoryTest() {
    options_.output_chunks = 16'384;
    options_.output_stall = 200 * kMillisecond;
    options_.long_input_bytes = 32U << 20U;
  }
  static std::string pop_of_many(std::size_t keys) {
    std::vector<std::string> words = {"BLPOP"};
    for (std::size_t i = 0; i < keys; ++i) words.push_back("q" + std::to_string(i));
    words.emplace_back("0");
    return encode(words);
  }
  /// A new client, once its command has blocked or has been answered.
  Socket& send_long(const std::string& command) {
    const std::string blocked = "blocked_clients:" + std::to_string(blocked_clients() + 1);
    Socket& socket = connect();
    socket.queue(command);
    for (int i = 0; i < 100 && socket.received.empty() && !info_has(blocked); ++i) {
      pass(kMillisecond, &socket);
    }
    return socket;
  }
  int blocked_clients() {
    const std::string info = call("INFO");
    const std::string name = "blocked_clients:";
    return std::stoi(info.substr(info.find(name) + name.size()));
  }
};

TEST_F(WaitingWithLittleMemoryTest, ClientThatIsClosedForNotReadingTakesNothing) {
  ASSERT_EQ(ask(*admin_, encode({"SET", "big", std::string(1'000'000, 'v')}), 5), "+OK\r\n");
  Socket& stalled = connect(4'096);
  for (int i = 0; i < 7; ++i) stalled.queue("GET big\r\n");
  stalled.queue("BLPOP q 0\r\n");
  stalled.send_some();
  pass(50 * kMillisecond);
  ASSERT_EQ(blocked_clients(), 1);
  const std::string large = encode({"SET", "k", std::string(13U << 20U, 'v')});
  ASSERT_EQ(ask(connect(), "MULTI\r\n" + large, 14), "+OK\r\n+QUEUED\r\n");
  // The client reads for the last time, and the kernel gets real time to acknowledge that.
  stalled.receive_some();
  usleep(300'000);
  turn(300 * kMillisecond);
  admin_->received.clear();
  admin_->queue("RPUSH q x\r\n");
  admin_->send_some();
  turn(300 * kMillisecond);  // The push is sent, and the proxy decides to close the client.
  turn(600 * kMillisecond);  // Its next attempt is due before it is freed.
  EXPECT_EQ(count(ProxyCounter::kCloseOutputStalled), 1U);
  EXPECT_EQ(received(*admin_), ":1\r\n");
  EXPECT_EQ(call("LLEN q"), ":1\r\n");
}

TEST_F(WaitingWithLittleMemoryTest, BlockingCommandNamesAtMost65535Keys) {
  EXPECT_TRUE(send_long(pop_of_many(65'536)).received.starts_with("-ERR too many keys"));
  Socket& waiter = send_long(pop_of_many(65'535));
  EXPECT_EQ(blocked_clients(), 1);
  call("RPUSH q65534 x");
  const std::string wanted = encode({"q65534", "x"});
  EXPECT_EQ(ask(waiter, "", wanted.size()), wanted);
}

TEST_F(WaitingWithLittleMemoryTest, KeysOfBlockedCommandsCountAsLongInput) {
  const std::string command = pop_of_many(65'000);  // The memory is enough for one of these.
  Socket& first = send_long(command);
  EXPECT_TRUE(send_long(command).received.starts_with("-ERR command is too large"));
  EXPECT_EQ(received(send("BLPOP a b 0")), "");
  EXPECT_EQ(blocked_clients(), 2);
  hang_up(first);
  pass(5 * kMillisecond);
  EXPECT_EQ(send_long(command).received, "");
  EXPECT_EQ(blocked_clients(), 2);
}

TEST_F(WaitingTest, KilledClientGetsWhatItsAttemptHasTakenAndNoMore) {
  Socket& idle = send("CLIENT ID\r\nBLPOP q 0");
  EXPECT_EQ(call("CLIENT KILL ID " + std::to_string(std::stoi(received(idle).substr(1)))),
            ":1\r\n");
  call("RPUSH q x y");
  EXPECT_EQ(received(idle), "");
  EXPECT_TRUE(idle.closed);
  alive_ = false;
  Socket& attempting = send("BLPOP q 0\r\nBLPOP q 0");
  EXPECT_EQ(call("CLIENT KILL TYPE normal"), ":1\r\n");
  alive_ = true;
  pass(2 * kSecond);
  EXPECT_EQ(received(attempting), encode({"q", "x"}));
  EXPECT_TRUE(attempting.closed);
  EXPECT_EQ(call("LLEN q"), ":1\r\n");
}

TEST_F(WaitingTest, AttemptOutlastsItsTimeoutAndTheProxysDeadline) {
  send("BLPOP other 0.001");
  call("RPUSH q x");
  alive_ = false;
  Socket& waiter = send("BLPOP q 1");
  pass(2 * options_.deadline, &waiter);
  EXPECT_EQ(waiter.received, "");
  alive_ = true;
  pass(2 * kSecond);
  EXPECT_EQ(received(waiter), encode({"q", "x"}));
}

TEST_F(WaitingTest, WaiterIsWokenSoonWhenTheReplicaThatWasToHintIsDead) {
  Socket& waiter = send("BLPOP q 0\r\nBLPOP q 0\r\nBLPOP q 0");
  stopped_ = std::move(replicas_.back());
  replicas_.pop_back();
  for (const std::string element : {"x", "y", "z"}) {
    call("RPUSH q " + element);
    pass(200 * kMillisecond);
    EXPECT_EQ(received(waiter), encode({"q", element}));
  }
}

TEST_F(WaitingTest, KeyOfAnotherTypeDoesNotEndTheWait) {
  Socket& list = send("BLPOP a b 0");
  Socket& sorted = send("BZPOPMIN a 0");
  call("SADD a x");
  call("RPUSH b y");
  EXPECT_EQ(received(list), encode({"b", "y"}));
  EXPECT_EQ(received(sorted), "");
  call("ZADD z 1 m\r\nRENAME z a");
  EXPECT_EQ(received(sorted), encode({"a", "m", "1"}));
}

TEST_F(WaitingTest, StreamEntryReachesAllReadersAndOneConsumerOfEachGroup) {
  call("XGROUP CREATE s g $ MKSTREAM\r\nXGROUP CREATE s h $");
  const std::vector<Socket*> served = {&send("XREAD BLOCK 0 STREAMS s $"),
                                       &send("XREAD BLOCK 0 STREAMS s $"),
                                       &send("XREADGROUP GROUP g a BLOCK 0 STREAMS s >"),
                                       &send("XREADGROUP GROUP h a BLOCK 0 STREAMS s >")};
  Socket& second = send("XREADGROUP GROUP g b BLOCK 0 STREAMS s >");
  call("XADD s 7-7 f v");
  for (Socket* each : served) EXPECT_NE(received(*each).find("7-7"), std::string::npos);
  EXPECT_EQ(received(second), "");
  call("FLUSHALL");
  EXPECT_EQ(received(second), "-UNBLOCKED the stream key no longer exists\r\n");
}

TEST_F(WaitingTest, GroupReaderIsUnblockedWhenItsStreamExpiresOnAnIdleCluster) {
  call("XGROUP CREATE s g $ MKSTREAM");
  Socket& reader = send("XREADGROUP GROUP g a BLOCK 0 STREAMS s >");
  call("PEXPIRE s 50");
  pass(5 * kMillisecond);
  usleep(100'000);  // Keys expire by the machine's clock.
  pass(250 * kMillisecond);
  EXPECT_EQ(received(reader), "-UNBLOCKED the stream key no longer exists\r\n");
}

TEST_F(WaitingTest, ClientUnblockEndsAWait) {
  Socket& waiter = send("CLIENT ID\r\nBLPOP q 0\r\nBLPOP q 0");
  const std::string id = std::to_string(std::stoi(received(waiter).substr(1)));
  EXPECT_EQ(call("CLIENT UNBLOCK " + id), ":1\r\n");
  EXPECT_EQ(received(waiter), "*-1\r\n");
  EXPECT_EQ(call("CLIENT UNBLOCK " + id + " ERROR"), ":1\r\n");
  EXPECT_EQ(received(waiter), "-UNBLOCKED client unblocked via CLIENT UNBLOCK\r\n");
  EXPECT_EQ(call("CLIENT UNBLOCK " + id), ":0\r\n");
}

TEST_F(WaitingTest, SubscriberGetsMessagesUntilItsUnsubscribeIsAnswered) {
  Socket& subscriber = send("SUBSCRIBE a\r\nPSUBSCRIBE a*");
  EXPECT_EQ(received(subscriber),
            confirmed("subscribe", "a", 1) + confirmed("psubscribe", "a*", 2));
  EXPECT_EQ(call("MULTI\r\nPUBLISH a 1\r\nEXEC"), "+OK\r\n+QUEUED\r\n*1\r\n:2\r\n");
  subscriber.queue("UNSUBSCRIBE\r\n");
  EXPECT_EQ(received(subscriber), encode({"message", "a", "1"}) +
                                      encode({"pmessage", "a*", "a", "1"}) +
                                      confirmed("unsubscribe", "a", 1));
  EXPECT_EQ(call("PUBLISH a 2"), ":1\r\n");
  EXPECT_EQ(received(subscriber), encode({"pmessage", "a*", "a", "2"}));
}

TEST_F(WaitingTest, ScriptWakesWaitersAndSubscribers) {
  Socket& waiter = send("BLPOP q 0");
  Socket& subscriber = send("SUBSCRIBE a");
  received(subscriber);
  EXPECT_EQ(call("EVAL \"redis.call('set', 'k', 1) "
                 "redis.call('rpush', 'q', 'x') return redis.call('publish', 'a', 'y')\" 0"),
            ":1\r\n");
  EXPECT_EQ(received(waiter), encode({"q", "x"}));
  EXPECT_EQ(received(subscriber), encode({"message", "a", "y"}));
}

TEST_F(WaitingTest, SubscriberModeLimitsCommandsOnlyInResp2) {
  Socket& old = send("SUBSCRIBE a");
  received(old);
  old.queue("GET k\r\n");
  EXPECT_TRUE(received(old).starts_with("-ERR Can't execute 'get'"));
  old.queue("PING\r\nRESET\r\nPING\r\n");
  EXPECT_EQ(received(old), encode({"pong", ""}) + "+RESET\r\n+PONG\r\n");
  Socket& modern = send("HELLO 3\r\nSSUBSCRIBE a\r\nGET k");
  EXPECT_TRUE(
      received(modern).ends_with(">" + confirmed("ssubscribe", "a", 1).substr(1) + "_\r\n"));
  EXPECT_EQ(call("PUBLISH a 1\r\nSPUBLISH a 2"), ":0\r\n:1\r\n");
  EXPECT_EQ(received(modern), ">" + encode({"smessage", "a", "2"}).substr(1));
}

TEST_F(WaitingTest, PatternsDoNotMatchShardChannels) {
  Socket& pattern = send("PSUBSCRIBE *");
  Socket& shard = send("SSUBSCRIBE a");
  received(shard);
  EXPECT_EQ(call("SPUBLISH a x"), ":1\r\n");
  EXPECT_EQ(received(shard), encode({"smessage", "a", "x"}));
  EXPECT_EQ(received(pattern), confirmed("psubscribe", "*", 1));
}

// The limit is checked before repeated names are dropped, so one name is enough to reach it.
TEST_F(WaitingTest, SubscriptionsOfAClientThatHasLeftDoNotCountAgainstTheLimit) {
  std::string million = "*1000001\r\n$9\r\nSUBSCRIBE\r\n";
  for (int i = 0; i < 1'000'000; ++i) million += "$0\r\n\r\n";
  Socket& leaving = send("SUBSCRIBE a");
  EXPECT_EQ(ask(connect(), million, 1).substr(0, 27), "-ERR too many subscriptions");
  hang_up(leaving);
  pass(5 * kMillisecond);
  const std::string wanted = confirmed("subscribe", "", 1);
  EXPECT_EQ(ask(connect(), million, wanted.size()).substr(0, wanted.size()), wanted);
}

TEST_F(WaitingTest, ClientsCannotSendTheProxysOwnCommands) {
  EXPECT_TRUE(call("pubsub-read x").starts_with("-ERR unknown command"));
  EXPECT_EQ(call("COMMAND LIST").find("pubsub-"), std::string::npos);
}

TEST_F(WaitingTest, SlowSubscriberIsCutOffAndOthersGoOn) {
  Socket& slow = connect(4'096);
  slow.queue("SUBSCRIBE a\r\n");
  received(slow);
  Socket& fast = send("SUBSCRIBE a");
  received(fast);
  const std::string payload(1'000'000, 'm');
  const std::string message = encode({"message", "a", payload});
  int sent = 0;
  for (; sent < 64 && count(ProxyCounter::kCloseSlowSubscriber) == 0; ++sent) {
    ASSERT_EQ(ask(*admin_, encode({"PUBLISH", "a", payload}), 4), ":2\r\n");
    ASSERT_TRUE(ask(fast, "", message.size()) == message);
  }
  EXPECT_GT(sent, 32);
  pass(5 * kMillisecond);
  EXPECT_EQ(call("PUBLISH a x"), ":1\r\n");
}

/// Each publisher sends its command 100 times, which together is twice what the hub's log holds.
class PublishBurstTest : public WaitingTest, public testing::WithParamInterface<std::string> {};

TEST_P(PublishBurstTest, SlowsThePublishersDownAndLosesNoMessage) {
  constexpr std::size_t kPublishers = 40;
  constexpr std::size_t kCommands = 100;
  const std::string payload(4'000, 'm');
  std::string command = encode({"PUBLISH", "a", payload});
  if (GetParam() == "transaction") command = "MULTI\r\n" + command + "EXEC\r\n";
  if (GetParam() == "script") {
    command = encode({"EVAL", "return redis.call('publish', 'a', string.rep('m', 4000))", "0"});
  }
  Socket& subscriber = send("SUBSCRIBE a");
  received(subscriber);
  std::vector<Socket*> sockets(8, &subscriber);  // It reads eight times in each turn.
  for (std::size_t i = 0; i < kPublishers; ++i) {
    sockets.push_back(&connect());
    for (std::size_t j = 0; j < kCommands; ++j) sockets.back()->queue(command);
  }
  const std::size_t wanted = kPublishers * kCommands * encode({"message", "a", payload}).size();
  run_until(sockets, [&] { return subscriber.closed || subscriber.received.size() >= wanted; });
  EXPECT_EQ(subscriber.received.size(), wanted);
  EXPECT_GT(count(ProxyCounter::kPausedPublishers), 0U);
}

INSTANTIATE_TEST_SUITE_P(, PublishBurstTest, testing::Values("command", "transaction", "script"),
                         [](const auto& each) { return each.param; });

TEST_F(WaitingTest, ScriptThatOverflowsTheLogDisconnectsOnlyTheSubscribersOfItsChannel) {
  Socket& busy = send("PSUBSCRIBE b*");
  Socket& quiet = send("SUBSCRIBE quiet");
  received(quiet);
  call(
      "EVAL \"local m = string.rep('m', 1e6) for i = 1, 12 do redis.call('publish', 'b', m) end\" "
      "0");
  call("PUBLISH quiet x");
  const std::string wanted = encode({"message", "quiet", "x"});
  EXPECT_EQ(ask(quiet, "", wanted.size()), wanted);
  EXPECT_EQ(received(busy), confirmed("psubscribe", "b*", 1));
  EXPECT_TRUE(busy.closed);
}

TEST_F(WaitingTest, PublishersThatWaitGetErrorsWhileTheClusterIsDown) {
  alive_ = false;
  Socket& publisher = connect();
  const std::string command = encode({"PUBLISH", "a", std::string(20'000, 'm')});
  for (int i = 0; i < 60; ++i) publisher.queue(command);
  pass(5 * options_.deadline, &publisher);
  EXPECT_GT(count(ProxyCounter::kPausedPublishers), 0U);
  EXPECT_EQ(std::ranges::count(publisher.received, '\n'), 60);
}

TEST_F(WaitingTest, SubscribersOutlastAShortOutageAndAreClosedInALongOne) {
  Socket& subscriber = send("SUBSCRIBE a");
  received(subscriber);
  alive_ = false;
  pass(7 * kSecond);
  alive_ = true;
  pass(2 * kSecond);
  call("PUBLISH a 1");
  EXPECT_EQ(received(subscriber), encode({"message", "a", "1"}));
  alive_ = false;
  pass(17 * kSecond, &subscriber);
  EXPECT_TRUE(subscriber.closed);
  alive_ = true;
  pass(2 * kSecond);
  Socket& again = send("SUBSCRIBE a");
  EXPECT_EQ(received(again), confirmed("subscribe", "a", 1));
  EXPECT_EQ(call("PUBLISH a 2"), ":1\r\n");
}

TEST_F(WaitingTest, ProxyStopsAskingAfterItsLastWaiterAndSubscriber) {
  Socket& waiter = send("BLPOP q 0");
  Socket& subscriber = send("SUBSCRIBE a");
  hang_up(waiter);
  hang_up(subscriber);
  pass(2 * kSecond);
  const std::uint64_t before = commands_sent();
  pass(3 * kSecond);
  // The fixture's connection is still open, so the proxy reads the users once a second. It also
  // asks for the store's garbage every two seconds, which falls once or twice into this time.
  EXPECT_GE(commands_sent(), before + 3 + 1);
  EXPECT_LE(commands_sent(), before + 3 + 2);
  EXPECT_EQ(call("PUBSUB CHANNELS"), "*0\r\n");
}

}  // namespace
}  // namespace annulus::proxy
