// Turns the readings of a counter into its rate over about the last second.
#pragma once

#include <chrono>
#include <cstdint>

namespace annulus::tools {

class RateMeter {
 public:
  void note(std::uint64_t count, std::chrono::steady_clock::time_point now) {
    const auto ms = std::chrono::duration_cast<std::chrono::milliseconds>(now - read_at_).count();
    if (ms < 1'000) return;
    per_second_ = count < count_ ? 0 : (count - count_) * 1'000 / static_cast<std::uint64_t>(ms);
    count_ = count;
    read_at_ = now;
  }
  std::uint64_t per_second() const { return per_second_; }

 private:
  std::chrono::steady_clock::time_point read_at_;
  std::uint64_t count_ = 0;
  std::uint64_t per_second_ = 0;
};

}  // namespace annulus::tools
