// The engine's clock and the timers of entities.
#include <gtest/gtest.h>

#include <sstream>

#include "services/entity/entity_command.h"
#include "services/entity/entity_counters.h"
#include "services/entity/invocation.h"
#include "statemachine/batch/timer_flags.h"
#include "statemachine/execution/memory_limit.h"
#include "statemachine/storage_check.h"
#include "tests/support/entity_fixture.h"

namespace annulus::statemachine::entity {
namespace {

TEST_F(EntityTest, TheClockBeginsWithATickAndNeverGoesBack) {
  EXPECT_EQ(tick(500).clock_ms, 1'000U);
  engine_ = make();
  expect_error("a: put 1 timer 5", kTryAgain, "first tick");
}

TEST_F(EntityTest, TimersRunOnceInOrderBeforeTheNextWrite) {
  EXPECT_EQ(run("a: timer 120 timer 30 timer 20 timer 110 timer 15 cancel 15 cancel 15").bytes,
            "yesno");
  EXPECT_EQ(tick(1'009).earliest_ms, 1'010U);
  EXPECT_TRUE(tick(1'009).due_classes.empty());
  run_timers();
  EXPECT_EQ(tick(1'020).due_classes, std::vector{class_of_entity("a")});
  run("a?: size 0");
  EXPECT_EQ(events(), Texts{});
  run("a: emit 1 timer 30");
  tick(1'049);
  run_timers();
  EXPECT_EQ(events(), (Texts{"110", "20", "120", "e"}));
  tick(1'050);
  run("a: throw 0");
  EXPECT_EQ(events(cursor_), Texts{"30"});
  EXPECT_EQ(tick(2'000).earliest_ms, 0U);
}

TEST_F(EntityTest, TheTimersOfEveryNamedEntityRunBeforeAWrite) {
  run("a: timer 5");
  tick(2'000);
  EXPECT_EQ(run("b a: to 0 cancel 5").bytes, "no");
  EXPECT_EQ(events(), Texts{"5"});
}

TEST_F(EntityTest, ACorrectionOfTheTimeBringsNoTimerCloser) {
  service_->custom = [](Context& c) { c.set_timer(1, c.now() + std::chrono::seconds(5)); };
  run("a: custom 0");
  EXPECT_TRUE(tick(1, kProvisionalTick).is_provisional);
  EXPECT_EQ(tick(1'100).earliest_ms, 6'000U);
  const TimerStatus corrected = tick(100'000, kConfirmingTick);
  EXPECT_EQ(corrected.clock_ms, 100'000U);
  EXPECT_EQ(corrected.earliest_ms, 104'700U);
  EXPECT_FALSE(corrected.is_provisional);
  run("a: timer 50");
  EXPECT_TRUE(tick(100'049).due_classes.empty());
  tick(100'050);
  run_timers();
  EXPECT_EQ(events(), Texts{"50"});
  EXPECT_FALSE(tick(104'700).due_classes.empty());
}

TEST_F(EntityTest, ARepairStepsTheTimeBackAndKeepsTheRemainingTimeOfTimers) {
  tick(900'000);
  run("a: timer 50");
  EXPECT_EQ(tick(895'000, kRepairTick).clock_ms, 900'000U);
  const TimerStatus repaired = tick(100'000, kRepairTick);
  EXPECT_EQ(repaired.clock_ms, 100'000U);
  EXPECT_EQ(repaired.earliest_ms, 100'050U);
  run("a: timer 60");
  service_->custom = [](Context& c) { c.set_timer(1, EntityService::Time::max()); };
  run("b: custom 0");
  EXPECT_TRUE(tick(100'049, kConfirmingTick).due_classes.empty());
  tick(100'060);
  run_timers();
  EXPECT_EQ(events(), (Texts{"50", "60"}));
  EXPECT_TRUE(tick(50'000).due_classes.empty());
  EXPECT_EQ(tick(50'000).clock_ms, 100'060U) << "Only a repair steps the time back.";
}

TEST_F(EntityTest, ADriverThatMissedTheRepairCannotUndoIt) {
  tick(900'000);
  run("a: timer 50");
  tick(100'000, kRepairTick);
  tick(100'001, kConfirmingTick);
  const TimerStatus refused = tick(900'100, kPlainTick | kUnvouchedBit);
  EXPECT_EQ(refused.clock_ms, 100'001U);
  EXPECT_TRUE(refused.due_classes.empty());
  EXPECT_EQ(tick(100'020, kPlainTick | kUnvouchedBit).clock_ms, 100'020U);
}

TEST_F(EntityTest, OnlyTheTimerInSkipIsDropped) {
  std::ostringstream name;
  name << RunningTimer::kSkipMark << std::hex << RunningTimer{"a", 5, 1'005}.hash();
  engine_->entity_counters()->timer_guard().add_skipped(Texts{name.str()});
  run("a b: timer 5 timer 6 to 1 timer 5");
  tick(2'000);
  run("a b: timer 5");
  tick(3'000);
  run_timers();
  EXPECT_EQ(events(), (Texts{"6", "5"}));
  EXPECT_EQ(counter("timer_failures"), 1U);
}

TEST_F(EntityTest, WritesAndOtherEntitiesPassTimersThatDoNotFit) {
  run("a: put 1 timer 17001 timer 17002 timer 17003 timer 17004");
  run("{a}x: timer 50");
  make_full();
  tick(2'000);
  EXPECT_EQ(run_timers().status, kNoSpace);
  run(run_timers_request(class_of_entity("a")), kPostponeTimers);
  EXPECT_EQ(run_timers().status, kOk);
  EXPECT_EQ(counter("timers"), 1U);
  EXPECT_EQ(run("a: cancel 17001").bytes, "yes");
  tick(3'000);
  EXPECT_EQ(run_timers().status, kNoSpace);
  EXPECT_EQ(run("a: erase 1").status, kOk);
  engine_->memory_limit()->set_limit(1U << 20U);
  run_timers();
  run("a: emit 1");
  EXPECT_EQ(events(), (Texts{"17002", "17003", "17004", "e"}));
}

TEST_F(EntityTest, ADeletionEndsThePostponementOfTimers) {
  level_ = 7;
  run("a: timer 17001");
  tick(2'000);
  run(run_timers_request(class_of_entity("a")), kPostponeTimers);
  expect_error("a: delete 0 throw 0", kFailed, "thrown");
  run("a: delete 0");
  EXPECT_EQ(engine_->memory_limit()->used_bytes(), 0U);
  run("a: timer 5");
  tick(2'005);
  run("a: emit 1");
  EXPECT_EQ(events(), (Texts{"5", "e"}));
}

TEST_F(EntityTest, ARefusedRetryUndoesNoTimerOfAnotherEntity) {
  run("a: timer 17001 timer 17002 timer 17003");
  tick(2'000);
  run(run_timers_request(class_of_entity("a")), kPostponeTimers);
  run("{a}x: timer 50");
  make_full();
  tick(3'000);
  EXPECT_EQ(run_timers().bytes, kMoreTimersDue);
  EXPECT_EQ(run_timers().status, kNoSpace);
  EXPECT_EQ(counter("timers"), 1U);
}

TEST_F(EntityTest, ATickNeedsItsFlagOnlyFromLevel6On) {
  session_ = 1;
  level_ = 5;
  EXPECT_EQ(run(tick_request(2'000)).status, kOk);
  EXPECT_FALSE(tick(1, kProvisionalTick).is_provisional);
  level_ = 6;
  EXPECT_EQ(run(tick_request(3'000)).status, kMalformed);
  EXPECT_EQ(tick(1).clock_ms, 2'000U);
}

TEST_F(EntityTest, TimersAndTheCallShareTheGrowthOfTheirCommand) {
  level_ = 6;
  for (int i = 1; i <= 15; ++i) run("a: timer " + std::to_string(11'000 + i));
  tick(2'000);
  EXPECT_EQ(run("a: timer 17001 timer 17002 timer 17003 timer 17004").status, kOk);
  tick(3'000);
  EXPECT_EQ(run_timers().bytes, kMoreTimersDue);
  EXPECT_EQ(run("a: id 0 put 7000").status, kTryAgain);
  EXPECT_EQ(run("a: id 0 put 7000").bytes, "1");
  EXPECT_EQ(events().size(), 19U);
  EXPECT_EQ(counter("timers"), 19U);
}

TEST_F(EntityTest, LargeTimersStayWithinTheGrowthOfTheirCommand) {
  level_ = 5;
  run("a: timer 17001 timer 17002 timer 17003");
  tick(2'000);
  EXPECT_EQ(run_timers().bytes, kMoreTimersDue);
  EXPECT_EQ(run("a: put 7000").status, kTryAgain);
  EXPECT_EQ(run("a: put 7000").status, kOk);
  EXPECT_EQ(events(), (Texts{"17001", "17002", "17003"}));
}

TEST_F(EntityTest, ATimerThatFailsIsUndoneAloneAndConsumedAtLevel7) {
  level_ = 7;
  run("a: timer 6 timer 7 timer 9 timer 10 timer 19011");
  tick(2'000);
  EXPECT_EQ(run("a b: emit 1").status, kOk);
  EXPECT_EQ(events(), (Texts{"6", "10", "e"}));
  EXPECT_EQ(counter("timer_failures"), 3U);
  EXPECT_EQ(counter("timers"), 5U);
  EXPECT_EQ(tick(3'000).earliest_ms, 0U);
}

TEST_F(EntityTest, ATimerForNowWaitsForTheNextTick) {
  run("a: timer 8");
  for (std::size_t i = 1; i < 4; ++i) {
    tick(2'000 + i);
    EXPECT_EQ(run_timers().bytes, "");
    EXPECT_EQ(events().size(), i);
  }
}

TEST_F(EntityTest, AWriteRunsAWholeBacklogOfTimers) {
  for (std::uint32_t i = 0; i < 500; ++i) run("a: timer " + std::to_string(100 + i));
  tick(2'000);
  EXPECT_EQ(run("a: emit 1").status, kOk);
  EXPECT_EQ(events().size(), 501U);
  EXPECT_EQ(events().back(), "e");
}

TEST_F(EntityTest, WhatTimersAddBeyondTheAllowanceCountsOnlyOnceItIsRepaid) {
  for (int i = 0; i < 50; ++i) run("a: timer " + std::to_string(17'000 + i));
  tick(2'000);
  // A replica that relies on the allowances executes these two writes without a check.
  MemoryLimit& memory = *engine_->memory_limit();
  memory.set_limit(memory.used_bytes() + 2 * (kGrowthAllowance + 100));
  EXPECT_EQ(run("a: put 7000").status, kOk);
  EXPECT_EQ(counter("timers"), 50U);
  EXPECT_EQ(run("b: put 7000").status, kOk);

  EXPECT_EQ(tick(2'100).due_classes, std::vector{class_of_entity("a")});
  int requests = 1;
  while (!run_timers().bytes.empty()) ASSERT_LT(++requests, 100);
  EXPECT_GE(requests, 50 * 7'000 / static_cast<int>(kGrowthAllowance));
  EXPECT_TRUE(tick(2'200).due_classes.empty());
  expect_error("b: put 1", kNoSpace, "memory_mb");
  EXPECT_TRUE(engine_->on_segments_installed().ok());
}

TEST_F(EntityTest, AWriteThatBorrowsForItsTimersCanBeUndone) {
  for (int i = 0; i < 10; ++i) run("a: timer " + std::to_string(17'000 + i));
  tick(2'000);
  const auto before = std::pair(hashes(*engine_), engine_->room());
  engine_->apply_inverse(0, speculate("b a: put 1"));
  EXPECT_TRUE(before == std::pair(hashes(*engine_), engine_->room()));
}

TEST_F(EntityTest, AWriteGoesAheadOfTheTimersThatExceedItsCreditAtLevel7) {
  level_ = 7;
  for (int i = 0; i < 400; ++i) run("a: timer " + std::to_string(17'000 + i));
  tick(2'000);
  EXPECT_EQ(run("a: id 0").bytes, "1");
  EXPECT_EQ(run("a: id 0").bytes, "2");
  EXPECT_GT(counter("timers"), 140U);
  EXPECT_LT(counter("timers"), 160U);
  tick(3'000);
  for (int i = 0; i < 1'000 && run_timers().bytes == kMoreTimersDue;) ++i;
  EXPECT_EQ(counter("timers"), 400U);
}

TEST_F(EntityTest, WritesWaitForABacklogOfTimersAtLevel6) {
  level_ = 6;
  for (std::uint32_t i = 0; i < 3 * kTimersPerCommand; ++i)
    run("a: timer " + std::to_string(100 + i));
  tick(2'000);
  EXPECT_EQ(run("a: id 0").status, kTryAgain);
  EXPECT_EQ(run("{a}x: id 0").status, kOk);
  EXPECT_EQ(run_timers().bytes, kMoreTimersDue);
  EXPECT_EQ(run("a: id 0").bytes, "1");
  EXPECT_EQ(events().size(), 3 * kTimersPerCommand);
}

TEST_F(EntityTest, ATimerThatFailsIsParkedAndHoldsNothingUp) {
  run("a: timer 6 timer 7 timer 9 timer 10");
  tick(2'000);
  EXPECT_EQ(run("a b: emit 1").status, kOk);
  EXPECT_EQ(events(), (Texts{"6", "10", "e"}));
  EXPECT_EQ(stalled().parked_timers, 2U);
  EXPECT_TRUE(tick(2'999).due_classes.empty());
  EXPECT_EQ(tick(3'000).due_classes, std::vector{class_of_entity("a")});
  EXPECT_EQ(run("a: emit 1").status, kOk);
  EXPECT_EQ(counter("timer_failures"), 2U) << "A write tries no parked timer.";
  drive_timers();
  EXPECT_EQ(counter("timer_failures"), 4U);

  service_->custom_timer = [](Context&) {};
  tick(5'000);
  drive_timers();
  EXPECT_EQ(events(cursor_), (Texts{"e", "7", "9"}));
  EXPECT_EQ(stalled().parked_timers, 0U);
  EXPECT_EQ(tick(60'000).earliest_ms, 0U);
}

TEST_F(EntityTest, TheDelayOfAParkedTimerDoublesUpTo16Seconds) {
  run("a: timer 7");
  std::uint64_t now_ms = 2'000;
  tick(now_ms);
  for (const std::uint64_t seconds : {1, 2, 4, 8, 16, 16}) {
    drive_timers();
    now_ms += seconds * 1'000;
    EXPECT_TRUE(tick(now_ms - 1).due_classes.empty()) << seconds;
    EXPECT_FALSE(tick(now_ms).due_classes.empty()) << seconds;
  }
}

TEST_F(EntityTest, AParkedTimerCanBeCanceledReplacedOrDeleted) {
  for (const std::string steps : {"cancel 7", "timer 7 cancel 7", "delete 0"}) {
    engine_ = make();
    tick(1'000);
    run("a: timer 7");
    tick(2'000);
    const auto unparked = hashes(*engine_);
    engine_->apply_inverse(0, speculate("a: id 0"));
    EXPECT_EQ(hashes(*engine_), unparked);
    drive_timers();
    expect_error("a: " + steps + " throw 0", kFailed, "thrown");
    EXPECT_EQ(stalled().parked_timers, 1U);
    EXPECT_EQ(run("a: " + steps).status, kOk);
    EXPECT_EQ(stalled().parked_timers, 0U);
    EXPECT_EQ(engine_->memory_limit()->used_bytes(), 0U) << steps;
  }
}

TEST_F(EntityTest, AParkedTimerMovesWithItsKeyClass) {
  run("a: timer 7");
  tick(2'000);
  drive_timers();
  std::unique_ptr<OwnedService> copy = make();
  ASSERT_TRUE(CopyCheck(*engine_).copy(*copy).ok());
  EXPECT_EQ(stalled().parked_timers, 1U);
  ASSERT_TRUE(engine_->hold({class_of_entity("a") + 1, 255}));
  EXPECT_EQ(stalled().parked_timers, 0U);
  engine_ = std::move(copy);
  EXPECT_EQ(stalled().parked_timers, 1U);
  service_->custom_timer = [](Context&) {};
  tick(3'000);
  drive_timers();
  EXPECT_EQ(events(), Texts{"7"});
}

TEST_F(EntityTest, ATimerMayGrowLikeTheLargestCommand) {
  engine_ = make(64U << 20U);
  std::uint64_t now_ms = tick(1'000).clock_ms;
  int pages = 0;
  service_->custom_timer = [&pages](Context& c) {
    auto map = c.map<std::uint64_t, std::string>("pages");
    for (int i = 0; i < pages; ++i) map.put(c.next_id(), std::string(100'000, 'p'));
  };
  for (const int count : {1, 160, 200}) {
    pages = count;
    run("a: timer 5");
    tick(now_ms += 10);
    drive_timers();
  }
  EXPECT_EQ(events(), (Texts{"5", "5"}));
  EXPECT_EQ(stalled().parked_timers, 1U);
  tick(now_ms + 1'000);
  EXPECT_EQ(run("a: id 0").bytes, "162");
}

TEST_F(EntityTest, ARequestHasExtraGrowthOnlyFromLevel8On) {
  expect_error(run_timers_request(0, kExtraGrowthBytesMax + 1), kMalformed, "reserved");
  level_ = 7;
  expect_error(run_timers_request(0, 1), kMalformed, "reserved");
}

TEST_F(EntityTest, AWriteIsRefusedBehindTheTimersThatExceedItsCredit) {
  run("a b: put 100 to 1 timer 5");
  for (int i = 0; i < 400; ++i) run("a: timer " + std::to_string(17'000 + i));
  tick(2'000);
  EXPECT_EQ(run("a: id 0").status, kTooLarge);
  EXPECT_GT(counter("timers"), 140U);
  for (const char* write : {"a: id 0", "b a: id 0", "a: erase 100"}) {
    expect_error(write, kTooLarge, "due timers must run first");
  }
  EXPECT_EQ(run("b: id 0").bytes, "1");
  EXPECT_EQ(run("a?: size 0").bytes, "1");
  EXPECT_EQ(acknowledge("c", {}), 1U);
  EXPECT_EQ(stalled().waiting_entities, 0U);
  drive_timers();
  EXPECT_EQ(run("a: id 0").bytes, "1");
  EXPECT_EQ(events().size(), 400U);
  EXPECT_TRUE(tick(2'001).due_classes.empty());
}

TEST_F(EntityTest, OnlyAWriteThatShrinksPassesTimersThatWaitForMemory) {
  run("a: put 100 put 200 timer 17001 timer 17002");
  make_full();
  tick(2'000);
  drive_timers();
  EXPECT_EQ(stalled().waiting_entities, 1U);
  for (const char* write : {"a: size 0", "a: erase 100 emit 200", "a: erase 100 status 2"}) {
    expect_error(write, kNoSpace, "wait for memory");
  }
  EXPECT_EQ(run("a: erase 100").status, kOk);
  EXPECT_EQ(events(), Texts{});

  engine_->memory_limit()->set_limit(1U << 20U);
  EXPECT_EQ(run("a: emit 1").status, kOk);
  EXPECT_EQ(events(), (Texts{"17001", "17002", "e"}));
  EXPECT_EQ(stalled().waiting_entities, 0U);
}

TEST_F(EntityTest, ALargeTimerWaitsForMemoryAlthoughTheServiceIsNotFull) {
  service_->custom_timer = [](Context& c) {
    for (int i = 0; i < 40; ++i) c.map<int, std::string>("t").put(i, std::string(100'000, 't'));
  };
  engine_->memory_limit()->set_limit(1U << 20U);
  run("a: put 100 timer 5");
  for (const std::uint64_t now_ms : {2'000, 3'000}) {
    tick(now_ms);
    drive_timers();
    // A replica that relies on the allowances would not answer kNoSpace.
    expect_error("a: id 0", kTooLarge, "wait for memory");
    EXPECT_EQ(stalled().waiting_entities, 1U);
  }
  EXPECT_EQ(run("a: delete 0").status, kOk);
  EXPECT_EQ(engine_->memory_limit()->used_bytes(), 0U);
}

TEST_F(EntityTest, NoWritePassesTimersThatWerePostponedAtLevel7) {
  level_ = 7;
  run("a: put 100 timer 5");
  tick(2'000);
  run(run_timers_request(class_of_entity("a")), kPostponeTimers);
  level_ = 8;
  expect_error("a: erase 100", kTooLarge, "due timers must run first");
  tick(2'500);
  drive_timers();
  EXPECT_EQ(run("a: emit 1").status, kOk);
  EXPECT_EQ(events(), (Texts{"5", "e"}));
}

}  // namespace
}  // namespace annulus::statemachine::entity
