// The rules of the emulation's time. The stages say how long their turns take, so nothing here
// depends on the speed of the machine.
#include "perf/bench/emulation/emulated_cores.h"

#include <gtest/gtest.h>

#include <cmath>
#include <deque>
#include <functional>

#include "perf/bench/emulation/emulated_disk.h"

namespace annulus::bench {
namespace {

class EmulatedCoresTest : public testing::Test, private TurnTimer {
 protected:
  /// Gets the time since the start, and returns how long its work takes, or 0 if it has none.
  using Turn = std::function<Nanos(Nanos)>;
  static constexpr Nanos kIdleTurn = 10;

  void add_core(std::uint32_t machine, Turn turn, Nanos deadline = kNever) {
    ScriptedStage& stage = stages_.emplace_back(*this, std::move(turn), deadline);
    cores_.add_core(machine, {&stage});
  }
  /// The core works once, from `begin` on.
  void add_one_turn(std::uint32_t machine, Nanos begin, Turn turn) {
    const auto once = [begin, turn, is_done = false](Nanos now) mutable {
      return now < begin || std::exchange(is_done, true) ? 0 : turn(now);
    };
    add_core(machine, once, begin);
  }

  EmulatedCores cores_{*this};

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
  std::uint64_t stop() override {
    return std::llround(static_cast<double>(turn_takes_) * dataplane::TscClock::cycles_per_nano());
  }

  const Nanos start_ = cores_.now();
  Nanos turn_takes_ = 0;
  std::deque<ScriptedStage> stages_;
};

/// The cycle counter of some processors has only 25 MHz.
constexpr double kRoundingNanos = 100;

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
