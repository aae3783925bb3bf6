// The core loop: polling order, counters, stalls, and what each idle policy does.
#include "dataplane/core_loop.h"

#include <gtest/gtest.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include <atomic>
#include <chrono>
#include <functional>
#include <string>
#include <thread>
#include <vector>

#include "dataplane/core_map.h"
#include "dataplane/idle_backoff.h"
#include "dataplane/loop_hints.h"

namespace annulus::dataplane {
namespace {

struct ScriptedStage final : Stage {
  explicit ScriptedStage(std::function<PollResult(Nanos, std::uint32_t)> script)
      : script_(std::move(script)) {}
  PollResult poll(Nanos now, std::uint32_t budget) override { return script_(now, budget); }
  const char* name() const override { return "scripted"; }
  int wait_descriptor() const override { return descriptor; }

  int descriptor = -1;

 private:
  std::function<PollResult(Nanos, std::uint32_t)> script_;
};

std::uint64_t count(const CoreLoop& loop, LoopCounter which) {
  return loop.counters()[which].get();
}

TEST(CoreLoop, PollsInOrderWithBudgetAndOneTimeATurn) {
  ManualClock clock;
  std::string order;
  CoreLoop* running = nullptr;
  int turns = 0;
  ScriptedStage first([&](Nanos now, std::uint32_t budget) {
    EXPECT_EQ(now, turns * kMicrosecond);
    EXPECT_EQ(budget, 7u);
    order += 'a';
    return PollResult{2, kNever};
  });
  ScriptedStage second([&](Nanos now, std::uint32_t) {
    EXPECT_EQ(now, turns * kMicrosecond);
    order += 'b';
    clock.advance(kMicrosecond);
    if (++turns == 3) running->stop();
    return PollResult{};
  });
  CoreLoop loop({&first, &second}, {.idle = IdlePolicy::kSpin, .budget = 7}, clock);
  running = &loop;
  loop.run();
  EXPECT_EQ(order, "ababab");
  EXPECT_EQ(first.stage_counters()[StageCounter::kTurns].get(), 3u);
  EXPECT_EQ(first.stage_counters()[StageCounter::kUsefulTurns].get(), 3u);
  EXPECT_EQ(first.stage_counters()[StageCounter::kItems].get(), 6u);
  EXPECT_GT(first.stage_counters()[StageCounter::kUsefulCycles].get(), 0u);
  EXPECT_EQ(first.stage_counters()[StageCounter::kIdleCycles].get(), 0u);
  EXPECT_EQ(second.stage_counters()[StageCounter::kUsefulTurns].get(), 0u);
  EXPECT_GT(second.stage_counters()[StageCounter::kIdleCycles].get(), 0u);
  EXPECT_GT(second.stage_counters()[StageCounter::kLongestTurnCycles].get(), 0u);
  EXPECT_EQ(count(loop, LoopCounter::kTurns), 3u);
  EXPECT_EQ(count(loop, LoopCounter::kIdleTurns), 0u);
  EXPECT_EQ(count(loop, LoopCounter::kStalls), 0u);
}

TEST(CoreLoop, CountsTheLongTurnsOfTheStageThatTookThem) {
  ManualClock clock;
  CoreLoop* running = nullptr;
  int turns = 0;
  ScriptedStage stage([&](Nanos, std::uint32_t) {
    if (++turns <= 2) std::this_thread::sleep_for(std::chrono::nanoseconds(2 * kLongTurn));
    if (turns == 1'000) running->stop();
    return PollResult{};
  });
  CoreLoop loop({&stage}, {.idle = IdlePolicy::kSpin}, clock);
  running = &loop;
  loop.run();
  const Counters<StageCounter>& counters = stage.stage_counters();
  EXPECT_GE(counters[StageCounter::kLongTurns].get(), 2u);
  EXPECT_LT(counters[StageCounter::kLongTurns].get(), 500u);
  EXPECT_GT(counters[StageCounter::kLongTurnCycles].get(),
            counters[StageCounter::kLongestTurnCycles].get());
}

TEST(CoreLoop, CountsAStallAndItsLength) {
  ManualClock clock;
  CoreLoop* running = nullptr;
  int turns = 0;
  ScriptedStage stage([&](Nanos, std::uint32_t) {
    clock.advance(++turns == 2 ? 30 * kMillisecond : 900 * kMicrosecond);
    if (turns == 4) running->stop();
    return PollResult{};
  });
  CoreLoop loop({&stage}, {.idle = IdlePolicy::kSpin}, clock);
  running = &loop;
  loop.run();
  EXPECT_EQ(count(loop, LoopCounter::kStalls), 1u);
  EXPECT_EQ(count(loop, LoopCounter::kStalledNanos), 30'000'000u);
  EXPECT_EQ(loop.stalls().snapshot().count, 1u);
  EXPECT_EQ(loop.stalls().snapshot().max, 30'000'000u);
}

TEST(CoreLoop, SpinNeverLeavesTheCore) {
  TscClock clock;
  CoreLoop* running = nullptr;
  int turns = 0;
  ScriptedStage stage([&](Nanos, std::uint32_t) {
    if (++turns == 10'000) running->stop();
    return PollResult{};
  });
  CoreLoop loop({&stage}, {.idle = IdlePolicy::kSpin}, clock);
  running = &loop;
  loop.run();
  EXPECT_EQ(count(loop, LoopCounter::kIdleTurns), 10'000u);
  EXPECT_EQ(count(loop, LoopCounter::kYields), 0u);
  EXPECT_EQ(count(loop, LoopCounter::kSleeps), 0u);
}

TEST(CoreLoop, YieldOffersAnUncontendedCoreOnceAQuantum) {
  ManualClock clock;
  CoreLoop* running = nullptr;
  int turns = 0;
  for (const std::uint32_t work : {1u, 0u}) {
    turns = 0;
    ScriptedStage stage([&](Nanos, std::uint32_t) {
      clock.advance(kMicrosecond);
      if (++turns == 1'001) running->stop();
      return PollResult{work, kNever};
    });
    CoreLoop loop({&stage}, {.idle = IdlePolicy::kYield}, clock);
    running = &loop;
    loop.run();
    // The first idle turn cannot know yet that nobody else is there.
    EXPECT_EQ(count(loop, LoopCounter::kYields), work != 0 ? 2u : 21u);
    EXPECT_EQ(count(loop, LoopCounter::kSleeps), 0u);
  }
}

/// Every look at it takes a while, so a yield seems to have let somebody else run.
struct BusyCoreClock final : Clock {
  Nanos now() override { return now_ += 2 * kMicrosecond; }

 private:
  Nanos now_ = 0;
};

TEST(CoreLoop, YieldOffersAContendedCoreAtEveryIdleTurn) {
  BusyCoreClock clock;
  CoreLoop* running = nullptr;
  int turns = 0;
  ScriptedStage stage([&](Nanos, std::uint32_t) {
    if (++turns == 1'000) running->stop();
    return PollResult{};
  });
  CoreLoop loop({&stage}, {.idle = IdlePolicy::kYield}, clock);
  running = &loop;
  loop.run();
  EXPECT_EQ(count(loop, LoopCounter::kYields), 1'000u);
}

TEST(CoreLoop, YieldRestsBesideAThreadThatKeepsTheCore) {
  const std::uint32_t cpu = this_host().cpus.front();
  std::atomic<bool> done{false};
  std::thread neighbour([&] {
    EXPECT_TRUE(pin_this_thread(cpu));
    while (!done.load(std::memory_order_relaxed)) {
    }
  });
  TscClock clock;
  ScriptedStage stage([](Nanos, std::uint32_t) { return PollResult{}; });
  CoreLoop loop({&stage}, {.idle = IdlePolicy::kYield}, clock);
  std::thread runner([&] {
    EXPECT_TRUE(pin_this_thread(cpu));
    loop.run();
  });
  const Nanos patience = clock.now() + 60 * kSecond;
  while (count(loop, LoopCounter::kSleeps) < 50 && clock.now() < patience) {
    std::this_thread::sleep_for(std::chrono::milliseconds(1));
  }
  EXPECT_GE(count(loop, LoopCounter::kSleeps), 50u);
  loop.stop();
  done.store(true, std::memory_order_relaxed);
  runner.join();
  neighbour.join();
}

TEST(CoreLoop, SleepRestsUntilTheDeadlineAndWithoutADescriptorForAMillisecondAtMost) {
  TscClock clock;
  CoreLoop* running = nullptr;
  const Nanos deadline = clock.now() + 3'600 * kSecond;
  ScriptedStage stage([&](Nanos now, std::uint32_t) {
    const std::uint64_t sleeps = count(*running, LoopCounter::kSleeps);
    if (sleeps >= 20) running->stop();
    return PollResult{0, sleeps < 10 ? deadline : now + 10 * kMicrosecond};
  });
  CoreLoop loop({&stage}, {.idle = IdlePolicy::kSleep, .stall_threshold = kSecond}, clock);
  running = &loop;
  loop.run();
  // Twice as long each time, from 50 us to 1 ms; then ten of 10 us.
  EXPECT_GE(count(loop, LoopCounter::kSleptNanos), 6'000'000u);
  EXPECT_EQ(count(loop, LoopCounter::kStalls), 0u);
}

TEST(CoreLoop, SleepWakesForADescriptor) {
  TscClock clock;
  CoreLoop* running = nullptr;
  ScriptedStage stage([&](Nanos, std::uint32_t) {
    std::uint64_t value = 0;
    if (read(stage.descriptor, &value, sizeof value) != sizeof value) return PollResult{};
    running->stop();
    return PollResult{1, kNever};
  });
  stage.descriptor = eventfd(0, EFD_NONBLOCK);
  ASSERT_GE(stage.descriptor, 0);
  CoreLoop loop({&stage}, {.idle = IdlePolicy::kSleep}, clock);
  running = &loop;
  std::thread runner([&] { loop.run(); });
  while (count(loop, LoopCounter::kSleeps) < 3) std::this_thread::yield();
  const std::uint64_t one = 1;
  ASSERT_EQ(write(stage.descriptor, &one, sizeof one), 8);
  runner.join();
  // Long rests, because there is something to wait for: a blind loop would have made ten times as
  // many turns.
  EXPECT_GE(count(loop, LoopCounter::kSleptNanos) / count(loop, LoopCounter::kSleeps), 2'000'000u);
  close(stage.descriptor);
}

TEST(CoreLoop, SleepRestsAtOnceAndNeverYieldsWhereInputWakesIt) {
  BusyCoreClock clock;
  CoreLoop* running = nullptr;
  int turns = 0;
  ScriptedStage waited([&](Nanos, std::uint32_t) {
    if (++turns == 100) running->stop();
    return PollResult{turns % 2 == 0 ? 0u : 1u, kNever};
  });
  ScriptedStage blind([](Nanos, std::uint32_t) { return PollResult{}; });
  waited.descriptor = eventfd(1, EFD_NONBLOCK);
  ASSERT_GE(waited.descriptor, 0);
  CoreLoop loop({&waited, &blind}, {.idle = IdlePolicy::kSleep}, clock);
  running = &loop;
  loop.run();
  EXPECT_EQ(count(loop, LoopCounter::kSleeps), 50u);
  EXPECT_EQ(count(loop, LoopCounter::kYields), 0u);
  close(waited.descriptor);
}

TEST(CoreLoop, SleepNeverRestsPastADeadlineThatIsDue) {
  ManualClock clock;
  CoreLoop* running = nullptr;
  int turns = 0;
  // Short turns: what the loop takes for a gap it compares with how long the kernel really made
  // this thread wait, which on a busy machine means neighbours, and then it rests.
  ScriptedStage stage([&](Nanos now, std::uint32_t) {
    clock.advance(kMicrosecond);
    if (++turns == 100) running->stop();
    return PollResult{0, now};
  });
  stage.descriptor = eventfd(0, EFD_NONBLOCK);  // would rest at once
  ASSERT_GE(stage.descriptor, 0);
  CoreLoop loop({&stage}, {.idle = IdlePolicy::kSleep}, clock);
  running = &loop;
  loop.run();
  EXPECT_EQ(count(loop, LoopCounter::kSleeps), 0u);
  close(stage.descriptor);
}

TEST(CoreLoop, StopsFromAnotherThread) {
  TscClock clock;
  for (const IdlePolicy idle : {IdlePolicy::kSpin, IdlePolicy::kYield, IdlePolicy::kSleep}) {
    std::atomic<int> turns{0};
    ScriptedStage stage([&](Nanos, std::uint32_t) {
      turns.fetch_add(1, std::memory_order_relaxed);
      return PollResult{};
    });
    CoreLoop loop({&stage}, {.idle = idle}, clock);
    std::thread runner([&] { loop.run(); });
    while (turns.load(std::memory_order_relaxed) < 10) std::this_thread::yield();
    loop.stop();
    runner.join();
  }
}

TEST(IdlePolicy, ParsesWhatItPrints) {
  for (const IdlePolicy idle : {IdlePolicy::kSpin, IdlePolicy::kYield, IdlePolicy::kSleep}) {
    EXPECT_EQ(parse_idle_policy(to_string(idle)).value(), idle);
  }
  const Result<IdlePolicy> wrong = parse_idle_policy("Spin");
  ASSERT_FALSE(wrong);
  EXPECT_EQ(wrong.error().message, "'Spin' is not an idle policy; write spin, yield or sleep");
}

TEST(CoreLoop, OneThatAllInputWakesDoesNotWakeForEachShortTimer) {
  const int silent = eventfd(0, EFD_CLOEXEC);
  const auto shortest_sleep = [silent](bool has_all_stages, int second_descriptor) {
    TscClock clock;
    CoreLoop* running = nullptr;
    Nanos polled_at = clock.now() - kSecond;
    Nanos shortest = kNever;
    int turns = 0;
    ScriptedStage first([&](Nanos now, std::uint32_t) {
      shortest = std::min(shortest, now - std::exchange(polled_at, now));
      if (++turns == 200) running->stop();
      return PollResult{0, now + 20 * kMicrosecond};
    });
    ScriptedStage second([](Nanos, std::uint32_t) { return PollResult{}; });
    first.descriptor = silent;
    second.descriptor = second_descriptor;
    CoreLoop loop({&first, &second}, {.idle = IdlePolicy::kSleep, .has_all_stages = has_all_stages},
                  clock);
    running = &loop;
    loop.run();
    return shortest;
  };
  EXPECT_GT(shortest_sleep(true, silent), 450 * kMicrosecond);
  EXPECT_LT(shortest_sleep(true, -1), 450 * kMicrosecond);
  EXPECT_LT(shortest_sleep(false, silent), 450 * kMicrosecond);
  close(silent);
}

TEST(CoreLoop, AStageIsToldThatItsInputIsQuietOnlyShortlyAfterALook) {
  ManualClock clock;
  CoreLoop* running = nullptr;
  std::string told;  // for each turn of each stage: q if it is quiet
  ScriptedStage readable([&](Nanos, std::uint32_t) {
    told += loop_hints.is_input_quiet ? 'q' : '-';
    clock.advance(20 * kMicrosecond);
    if (told.size() > 12) running->stop();
    return PollResult{told.size() == 1 ? 0U : 1U, kNever};
  });
  ScriptedStage silent([&](Nanos, std::uint32_t) {
    told += loop_hints.is_input_quiet ? "q " : "- ";
    return PollResult{};
  });
  readable.descriptor = eventfd(1, EFD_CLOEXEC);
  silent.descriptor = eventfd(0, EFD_CLOEXEC);
  CoreLoop loop({&readable, &silent}, {.idle = IdlePolicy::kSleep, .has_all_stages = true}, clock);
  running = &loop;
  loop.run();
  EXPECT_EQ(told, "-- -q qq qq -- ");
  EXPECT_FALSE(loop_hints.is_input_quiet);
  close(readable.descriptor);
  close(silent.descriptor);
}

TEST(CoreLoop, NoInputIsQuietAfterAYieldOrALateWakeUpOrWithoutAllStages) {
  // The first turn is idle and due after `due_in`. The thread is back after `away`.
  const auto is_second_turn_quiet = [](bool has_all_stages, Nanos due_in, Nanos away) {
    ManualClock clock;
    CoreLoop* running = nullptr;
    int turns = 0;
    bool is_quiet = false;
    ScriptedStage stage([&](Nanos now, std::uint32_t) {
      is_quiet = loop_hints.is_input_quiet;
      clock.advance(away);
      if (++turns == 2) running->stop();
      return PollResult{0, now + due_in};
    });
    stage.descriptor = eventfd(0, EFD_CLOEXEC);
    CoreLoop loop({&stage}, {.idle = IdlePolicy::kSleep, .has_all_stages = has_all_stages}, clock);
    running = &loop;
    loop.run();
    close(stage.descriptor);
    return is_quiet;
  };
  EXPECT_TRUE(is_second_turn_quiet(true, kMillisecond, kMillisecond));
  EXPECT_FALSE(is_second_turn_quiet(true, 0, 0));
  EXPECT_FALSE(is_second_turn_quiet(true, kMillisecond, 2 * kMillisecond));
  EXPECT_FALSE(is_second_turn_quiet(false, kMillisecond, kMillisecond));
}

TEST(CoreLoop, OneThatSpinsStaysAwakeAgainAfterItHasDozed) {
  ManualClock clock;
  CoreLoop* running = nullptr;
  int turns = 0;
  bool was_told = false;
  ScriptedStage stage([&](Nanos, std::uint32_t) {
    was_told = loop_hints.stays_awake;
    clock.advance(kSecond);
    if (++turns == 6) running->stop();
    return PollResult{turns < 5 ? 0U : 1U, kNever};
  });
  stage.descriptor = eventfd(1, EFD_CLOEXEC);
  CoreLoop loop({&stage}, {.idle = IdlePolicy::kSpin}, clock);
  loop.enable_idle_backoff(std::make_shared<SharedActivity>());
  running = &loop;
  loop.run();
  EXPECT_GT(count(loop, LoopCounter::kSleeps), 0U);
  EXPECT_TRUE(was_told);
  close(stage.descriptor);
}

TEST(CoreLoop, ItNeverSleepsAfterATurnThatWasToldItStaysAwake) {
  ManualClock clock;
  CoreLoop* running = nullptr;
  int turns = 0;
  int awake_turns = 0;
  std::uint64_t sleeps = 0;
  bool was_told = false;
  ScriptedStage stage([&](Nanos now, std::uint32_t) {
    const std::uint64_t before = std::exchange(sleeps, count(*running, LoopCounter::kSleeps));
    EXPECT_FALSE(std::exchange(was_told, loop_hints.stays_awake) && sleeps != before);
    awake_turns += was_told ? 1 : 0;
    if (++turns == 30) running->stop();
    return PollResult{0, turns % 3 == 0 ? now : kNever};  // A due timer makes the loop yield.
  });
  stage.descriptor = eventfd(1, EFD_CLOEXEC);
  CoreLoop loop({&stage}, {.idle = IdlePolicy::kSleep, .has_all_stages = true}, clock);
  running = &loop;
  loop.run();
  EXPECT_GE(awake_turns, 9);
  EXPECT_GE(sleeps, 9U);
  close(stage.descriptor);
}

}  // namespace
}  // namespace annulus::dataplane
