#include "services/kv/clock_keeper.h"

#include <gtest/gtest.h>

#include <optional>
#include <string>

#include "services/kv/kv_bodies.h"
#include "services/kv_service/kv_service.h"
#include "statemachine/service_harness.h"
#include "tests/support/clock_fixture.h"

namespace annulus::statemachine::kv {
namespace {

class ClockKeeperTest : public support::ClockFixture {
 protected:
  Answer execute(const KvRequest& request) { return harness_.run(store_, body_of(request)); }
  void set_store_time(std::int64_t ms) { execute({.op = KvOp::kTime, .first = ms}); }
  void put_with_ttl() {
    execute({.op = KvOp::kPutTimed, .key = bytes(key_), .value = bytes(key_), .last = 9 * kHour});
  }
  KvClockReading store_clock() {
    const Answer reading = execute({.op = KvOp::kReadClock, .key = bytes(key_)});
    return decode_as<KvClockReading>(bytes(reading.bytes));
  }
  double store_offset() {
    return static_cast<double>(static_cast<std::int64_t>(store_clock().offset.get()));
  }

  /// Lets time pass. While the store is reachable, it answers each request at once.
  void run(std::int64_t ms) {
    for (const std::int64_t end = elapsed_ + ms; elapsed_ < end;) {
      step();
      const std::optional<KvRequest> request = keeper_.poll(now());
      if (!request) continue;
      keeper_.on_submitted(*request, now());
      if (!is_reachable_) continue;
      const Answer reply = execute(*request);
      keeper_.on_answer(reply.status, bytes(reply.bytes), now());
    }
  }
  void run_until_settled() {
    while (!keeper_.is_settled() && elapsed_ < 10'000) run(10);
    ASSERT_TRUE(keeper_.is_settled());
  }

  const std::string key_ = "key";
  KvService store_{KvOptions{.limit_bytes = std::uint64_t{1} << 30}};
  ServiceHarness harness_{kReplyBytesMax};
  ClockKeeper keeper_{clock_, bytes(key_)};
  bool is_reachable_ = true;
};

TEST_F(ClockKeeperTest, RepairsAWrongClockBeforeItServesIfNoKeyExpires) {
  set_store_time(kNoon + kHour);
  run_until_settled();
  EXPECT_NEAR(store_offset(), kHour, 20);
  EXPECT_FALSE(clock_.is_wrong());
}

TEST_F(ClockKeeperTest, LeavesAWrongClockToTheOperatorIfAKeyExpires) {
  set_store_time(kNoon + kHour);
  put_with_ttl();
  run(3'000);
  EXPECT_TRUE(keeper_.is_settled() && clock_.is_wrong());
  EXPECT_EQ(store_offset(), 0);
}

TEST_F(ClockKeeperTest, WithoutAMajorityItTicksAndMarksTheClockBeforeItServes) {
  errors_ = {0, kDown, kHour};
  set_store_time(kNoon - kHour);
  run_until_settled();
  EXPECT_EQ(store_clock().is_provisional, 1U);
  EXPECT_GT(store_clock().time, std::uint64_t{kNoon - kHour + 900});
  run(1'000);
  EXPECT_NEAR(static_cast<double>(store_clock().time), static_cast<double>(clock_.now_ms()), 50);
  errors_[1] = 0;
  run(300);
  EXPECT_EQ(store_clock().is_provisional, 0U);
  EXPECT_NEAR(store_offset(), -kHour, 20);
}

TEST_F(ClockKeeperTest, DoesNotStartFromAReadingThatItFailedToRenew) {
  errors_ = {0, kDown, kHour};
  set_store_time(kNoon - kHour);
  run(100);
  is_reachable_ = false;
  run(2'000);
  // Another client has started meanwhile, and has granted times to live on the lagging clock.
  execute(offset_request({.is_provisional = true}));
  errors_[1] = 0;
  run(3'000);
  is_reachable_ = true;
  keeper_.on_answer(CommandStatus::kOutcomeUnknown, {}, now());
  run_until_settled();
  EXPECT_NEAR(ahead(), -kHour, 20);
}

}  // namespace
}  // namespace annulus::statemachine::kv
