// An EventFollower beside the other commands of its client, in a cluster of one process.
#include "services/entity/event_follower.h"

#include <gtest/gtest.h>
#include <sched.h>

#include <map>
#include <optional>
#include <set>

#include "node/cluster.h"
#include "tools/example/exchange/exchange.h"

namespace annulus::tools {
namespace {

using statemachine::EventFollower;

class EventFollowerTest : public testing::Test,
                          public statemachine::CompletionSink,
                          public statemachine::EventSink {
 protected:
  void start(ClusterOptions options = {}, Nanos deadline = 5 * kSecond) {
    options.services = services_of({entity_service<Exchange>("exchange")}, 64U << 20U);
    options.process.idle = "sleep";
    cluster_ = Cluster::create(options).value();
    client_ = &cluster_->make_client(
        *this, [=](statemachine::ClientOptions& client) { client.deadline = deadline; });
    ASSERT_TRUE(cluster_->start().ok());
    session_ = client_->open_session(64).value();
  }
  template <typename Condition>
  bool run_until(const Condition& condition) {
    for (const Nanos end = clock_.now() + 60 * kSecond; clock_.now() < end; sched_yield()) {
      if (condition()) return true;
      client_->poll(polled_at_ = clock_.now(), 64);
    }
    return false;
  }
  void order(const std::string& command) {
    std::span<std::byte> body;
    ASSERT_TRUE(run_until([&] {
      return client_->submit(session_, 1, 0, static_cast<std::uint32_t>(command.size()), ++orders_,
                             clock_.now(), body,
                             60 * kSecond) == statemachine::SubmitOutcome::kAccepted;
    }));
    std::ranges::copy(std::as_bytes(std::span(command)), body.begin());
    unanswered_.insert(orders_);
  }
  void fill(const std::string& symbol) {
    order("sell " + symbol + " 1 5");
    order("buy " + symbol + " 1 5");
  }
  bool await_events(std::size_t count) {
    return run_until([&] { return events_ >= count && unanswered_.empty(); }) && events_ == count;
  }

  void on_completions(std::span<const statemachine::Completion> completions, Nanos) override {
    for (const auto& each : completions) EXPECT_EQ(unanswered_.erase(each.tag), 1U);
  }
  void on_event(const Event& event) override {
    ++events_;
    numbers_[std::string(event.entity)] += std::to_string(event.number);
    cursors_.emplace_back(event.cursor);
    EXPECT_EQ(event.bytes, "fill " + std::to_string(2 * event.number - 1) + " " +
                               std::to_string(2 * event.number) + " 1 5");
  }
  void on_error(std::string_view entity, statemachine::EventSubscriber::Outcome outcome,
                std::string_view /*why*/) override {
    if (outcome != statemachine::EventSubscriber::Outcome::kUnavailable) {
      errors_[std::string(entity)] = outcome;
    } else {
      ++retries_[std::string(entity)];
    }
  }

  /// The follower submits, but gets no answer.
  void send_only() { client_->poll(clock_.now(), 0); }
  bool await_number(const std::string& symbol, char number) {
    return run_until([&] { return numbers_[symbol].ends_with(number); });
  }
  /// Returns the events that a later run of the consumer gets, up to a new one with that number.
  std::string resume(char number) {
    numbers_.clear();
    EventFollower later(*client_, *this, 1, "risk");
    EXPECT_TRUE(later.follow("A", statemachine::EventSubscriber::kNewEvents).ok());
    EXPECT_TRUE(run_until([&] { return later.is_settled(); }));
    fill("A");
    EXPECT_TRUE(await_number("A", number));
    return numbers_["A"];
  }
  /// Lets the follower see three events, and send an acknowledgement of the first.
  void begin_acknowledgement(EventFollower& follower) {
    ASSERT_TRUE(follower.follow("A").ok());
    for (int i = 0; i < 3; ++i) fill("A");
    ASSERT_TRUE(await_events(3));
    ASSERT_TRUE(follower.acknowledge("A", cursors_[0]).ok());
    send_only();
  }
  void settle_and_unfollow(EventFollower& follower) {
    send_only();
    ASSERT_TRUE(run_until([&] { return follower.is_settled(); }));
    follower.unfollow("A");
  }

  dataplane::TscClock clock_;
  Nanos polled_at_ = 0;
  std::map<std::string, int> retries_;
  std::unique_ptr<Cluster> cluster_;
  statemachine::Client* client_ = nullptr;
  statemachine::SessionHandle session_{};
  std::uint64_t orders_ = 0;
  std::set<std::uint64_t> unanswered_;
  std::size_t events_ = 0;
  std::map<std::string, std::string> numbers_;
  std::vector<std::string> cursors_;
  std::map<std::string, statemachine::EventSubscriber::Outcome> errors_;
};

TEST_F(EventFollowerTest, FollowsMoreEntitiesThanItsWindowInAllPartitions) {
  constexpr std::size_t kSymbols = 600;
  start({.replicas = 1, .partitions = 2});
  EventFollower follower(*client_, *this, 1);
  for (std::size_t i = 0; i < kSymbols; ++i) ASSERT_TRUE(follower.follow(std::to_string(i)).ok());
  for (std::size_t i = 0; i < 2 * kSymbols; ++i) fill(std::to_string(i % kSymbols));
  ASSERT_TRUE(await_events(2 * kSymbols));
  for (const auto& [symbol, numbers] : numbers_) EXPECT_EQ(numbers, "12") << symbol;
  follower.unfollow("0");
  fill("0");
  fill("1");
  ASSERT_TRUE(await_events(2 * kSymbols + 1));
  EXPECT_EQ(numbers_["1"], "123");
}

TEST_F(EventFollowerTest, AConsumerContinuesBehindItsAcknowledgementUntilItIsRemoved) {
  start({.replicas = 1, .mode = Mode::kClientServer});
  std::optional<EventFollower> follower(std::in_place, *client_, *this, 1, "risk");
  ASSERT_TRUE(follower->follow("A").ok());
  for (int i = 0; i < 3; ++i) fill("A");
  ASSERT_TRUE(await_events(3));
  ASSERT_TRUE(follower->acknowledge("A", cursors_[1]).ok());
  ASSERT_TRUE(follower->acknowledge("A", cursors_[0]).ok());
  ASSERT_TRUE(run_until([&] { return follower->is_settled(); }));

  follower.emplace(*client_, *this, 1, "risk");
  ASSERT_TRUE(follower->follow("A", statemachine::EventSubscriber::kNewEvents).ok());
  ASSERT_TRUE(await_events(4));
  ASSERT_TRUE(follower->remove_consumer("A").ok());
  ASSERT_TRUE(run_until([&] { return follower->is_settled(); }));
  ASSERT_TRUE(follower->follow("A").ok());
  ASSERT_TRUE(await_events(7));
  EXPECT_EQ(numbers_["A"], "1233123");
}

TEST_F(EventFollowerTest, ALaterFollowerShutsTheEarlierOneOut) {
  start({.replicas = 1});
  EventFollower earlier(*client_, *this, 1, "risk");
  ASSERT_TRUE(earlier.follow("A").ok());
  fill("A");
  ASSERT_TRUE(await_events(1));
  EventFollower later(*client_, *this, 1, "risk");
  ASSERT_TRUE(later.follow("A").ok());
  ASSERT_TRUE(await_events(2));
  fill("A");
  ASSERT_TRUE(run_until([&] { return errors_.contains("A"); }));
  EXPECT_EQ(errors_["A"], statemachine::EventSubscriber::Outcome::kTakenOver);
  ASSERT_TRUE(await_events(3));
  EXPECT_EQ(numbers_["A"], "112");
  EXPECT_FALSE(earlier.acknowledge("A", cursors_[2]).ok());
  EXPECT_FALSE(earlier.remove_consumer("A").ok());

  errors_.clear();
  ASSERT_TRUE(earlier.follow("A", cursors_[2]).ok());
  ASSERT_TRUE(run_until([&] { return errors_.contains("A"); }));
  EXPECT_FALSE(later.acknowledge("A", cursors_[2]).ok());
  fill("A");
  ASSERT_TRUE(await_events(4));
  EXPECT_EQ(numbers_["A"], "1123");
}

TEST_F(EventFollowerTest, ARemovalDoesNotOvertakeALaterRegistration) {
  start({.replicas = 1, .mode = Mode::kClientServer});
  EventFollower follower(*client_, *this, 1, "risk");
  begin_acknowledgement(follower);
  ASSERT_TRUE(follower.remove_consumer("A").ok());
  ASSERT_TRUE(follower.follow("A", cursors_[1]).ok());
  settle_and_unfollow(follower);
  EXPECT_EQ(resume('4'), "34");
}

TEST_F(EventFollowerTest, AnEarlierAcknowledgementDoesNotUndoARemoval) {
  start({.replicas = 1, .mode = Mode::kClientServer});
  EventFollower follower(*client_, *this, 1, "risk");
  begin_acknowledgement(follower);
  ASSERT_TRUE(follower.acknowledge("A", cursors_[1]).ok());
  follower.unfollow("A");
  ASSERT_TRUE(follower.remove_consumer("A").ok());
  settle_and_unfollow(follower);
  EXPECT_EQ(resume('4'), "4");
}

TEST_F(EventFollowerTest, AFailurePausesOnlyItsOwnEntity) {
  start({.replicas = 1, .gated = true}, 300 * kMillisecond);
  EventFollower follower(*client_, *this, 1);
  ASSERT_TRUE(follower.follow("A").ok());
  fill("A");
  ASSERT_TRUE(await_events(1));
  cluster_->gate("replica1").stop();
  retries_.clear();
  ASSERT_TRUE(run_until([&] { return !retries_.empty(); }));
  const std::uint32_t before = client_->outstanding();
  ASSERT_TRUE(follower.follow("B").ok());
  client_->poll(polled_at_, 0);
  EXPECT_GT(client_->outstanding(), before);
}

TEST_F(EventFollowerTest, AGroupThatIsDownGetsNoReadsUntilItReturns) {
  start({.replicas = 1, .gated = true, .partitions = 2}, 500 * kMillisecond);
  EventFollower follower(*client_, *this, 1);
  std::map<std::uint32_t, std::string> symbol_at;
  for (int i = 0; i < 20; ++i) {
    const std::string symbol = std::to_string(i);
    const std::string command = "buy " + symbol + " 1 5";
    ASSERT_TRUE(follower.follow(symbol).ok());
    fill(symbol);
    symbol_at[client_->place_of(1, std::as_bytes(std::span(command)))] = symbol;
  }
  ASSERT_TRUE(await_events(20));
  ASSERT_EQ(symbol_at.size(), 2U);
  cluster_->gate("replica2").stop();
  ASSERT_TRUE(run_until([&] { return client_->is_down(1); }));
  retries_.clear();
  fill(symbol_at[0]);
  ASSERT_TRUE(await_number(symbol_at[0], '2'));
  const Nanos end = clock_.now() + 2 * kSecond;
  run_until([&] { return clock_.now() >= end; });
  // A read that was under way fails, and the sink hears once that the group is down.
  EXPECT_LE(retries_[symbol_at[1]], 2);
  cluster_->gate("replica2").open();
  fill(symbol_at[1]);
  EXPECT_TRUE(await_number(symbol_at[1], '2'));
}

TEST_F(EventFollowerTest, TheSinkGetsNoAnswerOfAFollowerThatHasEnded) {
  start();
  std::optional<EventFollower> follower(std::in_place, *client_, *this, 1);
  ASSERT_TRUE(follower->follow("A").ok());
  ASSERT_TRUE(run_until([&] { return client_->outstanding() != 0; }));
  follower.reset();
  fill("A");
  EXPECT_TRUE(run_until([&] { return client_->outstanding() == 0; }));
  EXPECT_TRUE(await_events(0));
}

TEST_F(EventFollowerTest, MistakesAreReported) {
  start();
  EventFollower follower(*client_, *this, 1);
  EXPECT_FALSE(follower.follow("A", "1").ok());
  EXPECT_FALSE(follower.follow(std::string(256, 'A')).ok());
  EXPECT_TRUE(follower.follow("A", "5-1f").ok());
  EXPECT_FALSE(follower.follow("A").ok());
  EXPECT_FALSE(follower.acknowledge("A", "5-1f").ok());
  EXPECT_FALSE(follower.remove_consumer("A").ok());
  EXPECT_FALSE(EventFollower(*client_, *this, 1, "a b").follow("A").ok());
  EventFollower astray(*client_, *this, 2);
  EXPECT_TRUE(astray.follow("B").ok());
  ASSERT_TRUE(run_until([&] { return errors_.size() == 2; }));
  EXPECT_EQ(errors_["A"], statemachine::EventSubscriber::Outcome::kRestored);
  EXPECT_EQ(errors_["B"], statemachine::EventSubscriber::Outcome::kInvalid);
  EXPECT_TRUE(follower.follow("A").ok());
}

}  // namespace
}  // namespace annulus::tools
