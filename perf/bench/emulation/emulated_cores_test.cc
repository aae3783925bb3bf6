// The rules of the emulation's time. The stages say how long their turns take, so nothing here
// depends on the speed of the machine.
#include "perf/bench/emulation/emulated_cores.h"

#include <gtest/gtest.h>

#include <algorithm>
#include <cmath>
#include <deque>
#include <functional>
#include <utility>

#include "dataplane/spsc_ring.h"
#include "perf/bench/emulation/emulated_disk.h"

namespace annulus::bench {
namespace {

double whole_cycles(Nanos time) {
  return std::round(static_cast<double>(time) * dataplane::TscClock::cycles_per_nano());
}

class EmulatedCoresTest : public testing::Test, private TurnTimer {
 protected:
  /// Gets the time since the start, and returns how long its work takes, or 0 if it has none.
  using Turn = std::function<Nanos(Nanos)>;
  static constexpr Nanos kIdleTurn = 10;

  dataplane::Stage* new_stage(Turn turn, Nanos deadline = kNever) {
    return &stages_.emplace_back(*this, std::move(turn), deadline);
  }
  void add_core(std::uint32_t machine, Turn turn, Nanos deadline = kNever) {
    cores_.add_core(machine, {new_stage(std::move(turn), deadline)});
  }
  /// The core works once, from `begin` on.
  void add_one_turn(std::uint32_t machine, Nanos begin, Turn turn) {
    const auto once = [begin, turn, is_done = false](Nanos now) mutable {
      return now < begin || std::exchange(is_done, true) ? 0 : turn(now);
    };
    add_core(machine, once, begin);
  }

  EmulatedCores cores_{*this};
  Nanos reached_ = 0;  // A turn sets it to say how far it has got.
  std::uint64_t page_faults_ = 0;

 private:
  struct ScriptedStage final : dataplane::Stage {
    ScriptedStage(EmulatedCoresTest& owner, Turn its_turn, Nanos its_deadline)
        : test(owner), turn(std::move(its_turn)), deadline(its_deadline) {}
    dataplane::PollResult poll(Nanos now, std::uint32_t /*budget*/) override {
      const Nanos work = turn(now - test.start_);
      test.turn_takes_ = work != 0 ? work : kIdleTurn;
      const bool has_deadline = deadline != kNever && now < test.start_ + deadline;
      return {work != 0 ? 1U : 0U, has_deadline ? test.start_ + deadline : kNever};
    }
    const char* name() const override { return "scripted"; }

    EmulatedCoresTest& test;
    Turn turn;
    Nanos deadline;
  };

  void start() override {}
  std::uint64_t stop() override { return std::llround(whole_cycles(turn_takes_)); }
  std::uint64_t elapsed() override { return std::llround(whole_cycles(reached_)); }
  std::uint64_t take_page_faults() override { return std::exchange(page_faults_, 0); }

  const Nanos start_ = cores_.now();
  Nanos turn_takes_ = 0;
  std::deque<ScriptedStage> stages_;
};

/// A device that gets one input, `delay` after its construction.
class OneInput final : private EmulatedCores::Device {
 public:
  OneInput(EmulatedCores& cores, Nanos delay) : cores_(cores) {
    cores.schedule(cores.now() + delay, *this, 0, nullptr);
  }
  /// Returns whether this call has taken the input.
  bool poll() {
    const bool takes = has_arrived_ && !std::exchange(is_taken_, true);
    cores_.on_polled(pollers_, takes);
    return takes;
  }
  /// Polls, but leaves the input where it is.
  void watch() { cores_.on_polled(pollers_, false); }

 private:
  void on_event(std::uint32_t /*kind*/, void* /*item*/) override {
    has_arrived_ = true;
    cores_.wake(pollers_);
  }

  EmulatedCores& cores_;
  EmulatedCores::Pollers pollers_;
  bool has_arrived_ = false;
  bool is_taken_ = false;
};

/// The cycle counter of some processors has only 25 MHz.
constexpr double kRoundingNanos = 100;

TEST_F(EmulatedCoresTest, AWorkingTurnCountsWholeAndAnIdleOneNotAtAll) {
  cores_.add_core(0, {new_stage([](Nanos now) { return now < 500 ? Nanos{990} : 0; }),
                      new_stage([](Nanos) { return Nanos{0}; })});
  cores_.run_for(kMillisecond);
  const double cycles = whole_cycles(990) + whole_cycles(kIdleTurn);
  EXPECT_NEAR(cores_.busy_time(0), cycles / dataplane::TscClock::cycles_per_nano(), 1);
}

TEST_F(EmulatedCoresTest, BusyCoresWorkSideBySideEachAtItsOwnPace) {
  int quick_turns = 0;
  int slow_turns = 0;
  add_core(0, [&](Nanos) { return ++quick_turns, 10 * kMicrosecond; });
  add_core(0, [&](Nanos) { return ++slow_turns, 50 * kMicrosecond; });
  cores_.run_for(995 * kMicrosecond);
  EXPECT_EQ(quick_turns, 100);
  EXPECT_EQ(slow_turns, 20);
}

TEST_F(EmulatedCoresTest, AnIdleCoreSeesWhatATurnHasSentWhenThatTurnEnds) {
  bool is_sent = false;
  Nanos seen_at = kNever;
  add_one_turn(0, 7'000 * kMicrosecond, [&](Nanos) { return is_sent = true, 330 * kMicrosecond; });
  add_core(0, [&](Nanos now) { return seen_at = is_sent ? std::min(seen_at, now) : kNever, 0; });
  cores_.run_for(10 * kMillisecond);
  EXPECT_NEAR(seen_at, 7'330 * kMicrosecond, kRoundingNanos);
}

TEST_F(EmulatedCoresTest, AnIdleCoreHasFewTurnsBesideABusyMachine) {
  int idle_turns = 0;
  add_core(0, [](Nanos) { return kMicrosecond; });
  add_core(1, [&](Nanos) { return ++idle_turns, 0; });
  cores_.run_for(10 * kMillisecond);
  EXPECT_NEAR(idle_turns, 105, 5);
}

TEST_F(EmulatedCoresTest, ACoreWakesAtTheEarliestDeadlineOfItsStages) {
  constexpr Nanos kDeadline = 777 * kMicrosecond;
  std::vector<Nanos> turns;
  cores_.add_core(0, {new_stage([&](Nanos now) { return turns.push_back(now), 0; }, kDeadline),
                      new_stage([](Nanos) { return 0; }, 2 * kDeadline)});
  cores_.run_for(kMillisecond);
  EXPECT_EQ(std::ranges::count(turns, kDeadline), 1);
}

TEST_F(EmulatedCoresTest, AnEntryOfARingAppearsWhenItsTurnHasGotThatFar) {
  dataplane::SpscRing<int> to_busy(4);
  dataplane::SpscRing<int> to_idle(4);
  add_one_turn(0, 10 * kMicrosecond, [&](Nanos) {
    for (const int entry : {0, 1}) {
      reached_ = (entry == 0 ? 20 : 70) * kMicrosecond;
      to_busy.push(int{entry});
      to_idle.push(int{entry});
    }
    return 100 * kMicrosecond;
  });
  std::array<std::array<Nanos, 2>, 2> seen_at{};
  const auto consumer = [](dataplane::SpscRing<int>& ring, std::array<Nanos, 2>& seen, Nanos work) {
    return [&ring, &seen, work](Nanos now) {
      for (int entry = 0; ring.pop(entry);) seen.at(entry) = now;
      return work;
    };
  };
  add_core(0, consumer(to_busy, seen_at[0], kMicrosecond));
  add_core(0, consumer(to_idle, seen_at[1], 0));
  cores_.run_for(kMillisecond);
  for (const auto& [first, second] : seen_at) {
    EXPECT_NEAR(first, 30'500, 500 + kRoundingNanos);
    EXPECT_NEAR(second, 80'500, 500 + kRoundingNanos);
  }
}

TEST_F(EmulatedCoresTest, LongTurnsAndPageFaultsCountForTheirStage) {
  const auto slow = [this](Nanos now) {
    page_faults_ += now == 0 ? 3 : 0;
    return now == 0 ? 80 * kMicrosecond : 0;
  };
  cores_.add_core(0, {new_stage([](Nanos) { return 5 * kMicrosecond; }), new_stage(slow)});
  cores_.run_for(kMillisecond);
  const TurnFigures quick = cores_.take_turn_figures(0, 0);
  EXPECT_EQ(quick.long_turns + quick.page_faults, 0U);
  const TurnFigures figures = cores_.take_turn_figures(0, 1);
  EXPECT_NEAR(figures.longest, 80 * kMicrosecond, kRoundingNanos);
  EXPECT_EQ(figures.long_turns, 1U);
  EXPECT_EQ(figures.page_faults, 3U);
  EXPECT_EQ(cores_.take_turn_figures(0, 1).longest, 0);
}

TEST_F(EmulatedCoresTest, AnInputWakesEveryCoreThatPollsForIt) {
  constexpr Nanos kArrival = 777 * kMicrosecond;
  OneInput input(cores_, kArrival);
  std::array<std::vector<Nanos>, 2> turns;
  for (std::vector<Nanos>& of_core : turns) {
    add_core(0, [&](Nanos now) { return input.watch(), of_core.push_back(now), 0; });
  }
  cores_.run_for(kMillisecond);
  for (const auto& of_core : turns) EXPECT_EQ(std::ranges::count(of_core, kArrival), 1);
}

TEST_F(EmulatedCoresTest, AnInputWaitsForTheEndOfItsPollersTurn) {
  OneInput input(cores_, 100 * kMicrosecond);
  Nanos taken_at = kNever;
  add_core(0, [&](Nanos now) {
    if (input.poll()) taken_at = now;
    return 300 * kMicrosecond;
  });
  cores_.run_for(kMillisecond);
  EXPECT_NEAR(taken_at, 300 * kMicrosecond, kRoundingNanos);
}

TEST_F(EmulatedCoresTest, ATurnThatTakesAnInputWakesItsMachineEvenIfItReportsNoWork) {
  constexpr Nanos kArrival = 777 * kMicrosecond;
  OneInput input(cores_, kArrival);
  bool is_sent = false;
  Nanos seen_at = kNever;
  add_core(0, [&](Nanos) { return is_sent |= input.poll(), 0; });
  add_core(0, [&](Nanos now) { return seen_at = is_sent ? std::min(seen_at, now) : kNever, 0; });
  cores_.run_for(kMillisecond);
  EXPECT_NEAR(seen_at, kArrival + kIdleTurn, kRoundingNanos);
}

TEST_F(EmulatedCoresTest, ThePartsOfAWriteAreStoredOneAfterAnother) {
  constexpr std::uint32_t kBlock = recovery::kBlockBytes;
  EmulatedDrive drive{cores_, SerialChannel(1e9), kMicrosecond};
  EmulatedDisk disk(drive, std::make_shared<dataplane::Mapping>(2 * kBlock));
  std::vector<std::byte> data(kBlock, std::byte{1});
  data.resize(2 * kBlock, std::byte{2});
  const std::array<iovec, 2> parts{{{data.data(), kBlock}, {data.data() + kBlock, kBlock}}};
  add_one_turn(0, 0, [&](Nanos) {
    disk.start({.write = true, .bytes = 2 * kBlock, .parts = parts});
    return kMicrosecond;
  });
  cores_.run_for(kMillisecond);
  std::vector<std::byte> stored(2 * kBlock);
  ASSERT_TRUE(disk.read(0, stored));
  EXPECT_EQ(stored, data);
}

TEST_F(EmulatedCoresTest, WritesWaitForTheEndOfTheirTurnForTheDrivesRateAndForItsLatency) {
  constexpr std::uint32_t kBytes = 25 * recovery::kBlockBytes;
  EmulatedDrive drive{cores_, SerialChannel(kBytes * 1e4), 30 * kMicrosecond};
  EmulatedDisk disk(drive, std::make_shared<dataplane::Mapping>(2 * kBytes));
  std::vector<std::byte> data(kBytes, std::byte{7});
  const iovec part{data.data(), kBytes};
  add_one_turn(0, kMillisecond, [&](Nanos) {
    disk.start({.write = true, .token = 0, .data = data.data(), .bytes = kBytes});
    disk.start({.write = true, .token = 1, .offset = kBytes, .bytes = kBytes, .parts = {&part, 1}});
    return 5 * kMicrosecond;
  });
  std::array<Nanos, 2> done_at{};
  add_core(1, [&](Nanos now) {
    recovery::TransferDone done;
    if (disk.done({&done, 1}) != 0) done_at.at(done.token) = now;
    return 0;
  });
  cores_.run_for(2 * kMillisecond);
  EXPECT_NEAR(done_at[0], 1'135 * kMicrosecond, kRoundingNanos);
  EXPECT_NEAR(done_at[1], 1'235 * kMicrosecond, kRoundingNanos);
  EXPECT_NEAR(drive.channel.busy(), 200 * kMicrosecond, 1);
  std::vector<std::byte> stored(2 * kBytes);
  ASSERT_TRUE(disk.read(0, stored));
  EXPECT_EQ(stored, std::vector(2 * kBytes, std::byte{7}));
}

}  // namespace
}  // namespace annulus::bench
