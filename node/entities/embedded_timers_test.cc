// Timers and subscribers in a cluster without proxies.
#include <gtest/gtest.h>

#include "node/cluster.h"
#include "services/entity/event_subscriber.h"
#include "tools/example/exchange/exchange.h"

namespace annulus::tools {
namespace {

using statemachine::EventSubscriber;
using Outcome = EventSubscriber::Outcome;

class EmbeddedTimers : public testing::Test {
 protected:
  void start(ClusterOptions options) {
    options.services = services_of({entity_service<Exchange>("exchange")}, 64U << 20U);
    options.process.idle = "sleep";
    auto made = Cluster::create(options);
    ASSERT_TRUE(made) << made.error().message;
    cluster_ = std::move(made).value();
    client_ = &cluster_->make_blocking_client();
    ASSERT_TRUE(cluster_->start().ok());
  }
  void order(const std::string& command) {
    const auto reply = client_->call(1, 0, std::as_bytes(std::span(command)), 60 * kSecond);
    ASSERT_TRUE(reply && reply->status == statemachine::CommandStatus::kOk);
  }
  static std::string next(EventSubscriber& feed) {
    EventSubscriber::Event event;
    Outcome outcome = Outcome::kUnavailable;
    for (int tries = 0; tries < 10 && outcome == Outcome::kUnavailable; ++tries) {
      outcome = feed.next(event, std::chrono::seconds(30));
    }
    return outcome == Outcome::kEvent ? event.bytes : feed.error();
  }
  void expect_expiry(const std::string& symbol) {
    EventSubscriber feed(*client_, 1, symbol);
    order("buy " + symbol + " 7 1 1");
    EXPECT_EQ(next(feed), "expired 1 7") << symbol;
  }

  std::unique_ptr<Cluster> cluster_;
  statemachine::BlockingClient* client_ = nullptr;
};

TEST_F(EmbeddedTimers, RunInEveryPartition) {
  start({.replicas = 1, .partitions = 2});
  for (const char* symbol : {"A", "B", "C", "D", "E", "F"}) expect_expiry(symbol);
}

TEST_F(EmbeddedTimers, RunWithoutReplication) {
  start({.replicas = 1, .mode = Mode::kClientServer});
  expect_expiry("A");
}

TEST_F(EmbeddedTimers, RunWhicheverReplicaIsLeft) {
  for (const char* replica : {"replica1", "replica2"}) {
    start({.gated = true});
    for (const char* symbol : {"A", "B", "C", "D", "E", "F", "G", "H"}) expect_expiry(symbol);
    cluster_->gate(replica).stop();
    expect_expiry("Y");
    expect_expiry("Z");
  }
}

TEST_F(EmbeddedTimers, ASubscriberContinuesAtTheCursorOfAnother) {
  start({});
  EventSubscriber::Event event;
  EventSubscriber first(*client_, 1, "A", EventSubscriber::kNewEvents);
  order("sell A 9 5");
  order("buy A 1 5");
  EXPECT_EQ(first.next(event, {}), Outcome::kTimeout);
  order("buy A 2 5");
  order("buy A 3 5");
  EXPECT_EQ(next(first), "fill 1 3 2 5");
  EventSubscriber second(*client_, 1, "A", first.cursor());
  EXPECT_EQ(next(second), "fill 1 4 3 5");
  EXPECT_EQ(EventSubscriber(*client_, 1, "B", first.cursor()).next(event), Outcome::kRestored);
  EXPECT_EQ(EventSubscriber(*client_, 1, "A", "1").next(event), Outcome::kInvalid);
  EXPECT_EQ(EventSubscriber(*client_, 2, "A").next(event), Outcome::kInvalid);
}

}  // namespace
}  // namespace annulus::tools
