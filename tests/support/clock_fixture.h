// A ClusterClock on a machine whose clocks the test sets, and three acceptors that answer its poll.
#pragma once

#include <gtest/gtest.h>

#include <array>
#include <cstdint>
#include <cstring>
#include <optional>

#include "consensus/clock/cluster_clock.h"
#include "consensus/wire/clock_messages.h"
#include "tests/support/frames.h"

namespace annulus::support {

class ClockFixture : public testing::Test, protected HostClock {
 protected:
  static constexpr std::int64_t kNoon = 1'800'000'000'000;
  static constexpr std::int64_t kHour = 3'600'000;
  /// Readings are rounded outward.
  static constexpr double kRounding = 3;
  static constexpr std::optional<std::int64_t> kDown = std::nullopt;

  ClockFixture() { clock_.poll().on_configuration(members_); }

  std::int64_t calendar_us() const override { return (true_ms() + own_error_) * 1'000; }
  std::int64_t steady_us() const override { return (5'000 + elapsed_ + steady_gain_) * 1'000; }
  std::int64_t true_ms() const { return kNoon + elapsed_; }
  Nanos now() const { return kSecond + elapsed_ * kMillisecond; }
  double ahead() { return static_cast<double>(clock_.now_ms() - true_ms()); }

  void answer(std::uint32_t acceptor, std::uint64_t asked_at_us, std::int64_t error_ms) {
    const ClockAnswer m{1ULL, asked_at_us,
                        static_cast<std::uint64_t>(true_ms() + error_ms) * 1'000};
    EXPECT_TRUE(
        clock_.poll().on_frame(frames_.frame(acceptor_id(acceptor), MessageType::kClockAnswer, m)));
  }

  /// Lets 10 ms pass. The acceptors answer at once.
  void step() {
    elapsed_ += 10;
    effects_.clear();
    clock_.poll().poll(now(), effects_);
    for (std::uint32_t i = 0; i < effects_.size(); ++i) {
      std::memcpy(&asks_[i], effects_.frames()[i].message(), sizeof(ClockAsk));
      if (const auto error = errors_[i]) answer(i, asks_[i].asked_at_us, *error);
    }
  }

  std::int64_t elapsed_ = 0;
  std::int64_t own_error_ = 0;
  std::int64_t steady_gain_ = 0;
  std::array<std::optional<std::int64_t>, 3> errors_{0, 0, 0};  // of the acceptors' clocks
  std::array<ClockAsk, 3> asks_{};
  Configuration members_ = configuration(3);
  Frames frames_;
  Effects effects_;
  ClusterClock clock_{*this};
};

}  // namespace annulus::support
