#include "tools/example/exchange/exchange.h"

#include <gtest/gtest.h>

#include <random>

#include "services/entity/entity_engine.h"
#include "services/entity/entity_protocol.h"
#include "services/kv/kv_key_space.h"
#include "services/kv/table/kv_segment.h"
#include "statemachine/service_harness.h"
#include "tests/support/plain_exchange.h"

namespace annulus::statemachine::entity {
namespace {

class ExchangeTest : public testing::Test {
 protected:
  Answer run(const std::string& body) { return harness_.run(*engine_, body); }
  std::deque<std::string> events(const std::string& symbol) {
    std::deque<std::string> all;
    for (EventPage page{{}, {}, true}; page.has_more;) {
      const Answer answer = run(read_events_request(symbol, page.next, 50));
      page = decode_events(answer.bytes).value();
      for (const EventPage::Event& event : page.events) all.emplace_back(event.bytes);
    }
    return all;
  }

  ServiceHarness harness_;
  std::unique_ptr<OwnedService> engine_ =
      make_entity_engine("exchange", 1, std::make_shared<Exchange>(), 16U << 20U);
};

TEST_F(ExchangeTest, MatchesByPriceAndThenByArrival) {
  for (const char* order : {"sell X 5 101", "sell X 5 100", "sell X 5 100", "buy X 1 99"})
    run(order);
  EXPECT_EQ(run("quote X").bytes, "99 100 4");
  EXPECT_EQ(run("buy X 12 101").bytes, "5 12");
  EXPECT_EQ(events("X"),
            (std::deque<std::string>{"fill 2 5 5 100", "fill 3 5 5 100", "fill 1 5 2 101"}));
  EXPECT_EQ(run("cancel X 1").bytes, "3");
  EXPECT_EQ(run("cancel X 1").status, CommandStatus::kNotFound);
}

TEST_F(ExchangeTest, RefusesMalformedCommands) {
  const std::uint64_t room = engine_->room();
  for (const char* bad : {"", "buy", "buy X", "buy X 0 1", "buy X 1 -1", "buy X 1 1 x", "buy  1 1",
                          "buy X 1 1 1 1", "buy X 1 99999999999999999999", "cancel X", "hold X"}) {
    EXPECT_EQ(run(bad).status, CommandStatus::kMalformed) << bad;
  }
  EXPECT_EQ(engine_->room(), room);
}

TEST_F(ExchangeTest, OneOrderMayTakeAWholeBook) {
  for (int i = 0; i < 2'000; ++i) run("sell X 1 100");
  EXPECT_EQ(run("buy X 5000 100").bytes, "2001 2000");
}

TEST_F(ExchangeTest, TheAuditOfALargerBookTakesMoreSteps) {
  const auto steps_after_orders = [&](int count) {
    for (int i = 0; i < count; ++i) run(i % 2 == 0 ? "sell X 1 100" : "buy X 1 99");
    for (int steps = 1;; ++steps) {
      std::int64_t budget = 400'000;
      if (engine_->recompute_hash_step(kv::class_of(entity_hash("X")), budget).is_finished)
        return steps;
    }
  };
  const int steps = steps_after_orders(4'000);
  EXPECT_GE(steps, 3);
  EXPECT_GE(steps_after_orders(36'000), 4 * steps);
}

TEST_F(ExchangeTest, AgreesWithAPlainBook) {
  std::mt19937_64 random(1);
  const auto number = [&](unsigned most) { return ' ' + std::to_string(1 + random() % most); };
  PlainExchange plain;
  for (unsigned i = 0; i < 6'000; ++i) {
    if (i % 20 == 0) {
      run(tick_request(1 + i));
      plain.advance(1 + i);
    }
    const std::uint64_t kind = random() % 5;
    std::string command = kind == 0 ? "cancel" : kind < 3 ? "buy" : "sell";
    command += number(3);
    command += number(kind == 0 ? 1 + i / 4 : 20);
    if (kind != 0) command += number(300);
    if (kind % 2 == 1) command += number(500);
    ASSERT_EQ(run(command).bytes, plain.execute(command)) << i << ": " << command;
  }
  plain.advance(10'000);
  const TimerStatus status = decode_timer_status(run(tick_request(10'000)).bytes).value();
  for (const std::uint32_t due : status.due_classes) {
    while (run(run_timers_request(due)).bytes == kMoreTimersDue) {
    }
  }
  for (const char* symbol : {"1", "2", "3"}) EXPECT_EQ(events(symbol), plain.events(symbol));
  EXPECT_TRUE(hashes_agree(*engine_));
}

}  // namespace
}  // namespace annulus::statemachine::entity
