// Says how far a replica has got with loading its state, and how long the rest will take at the
// rate so far.
#pragma once

#include <chrono>
#include <cmath>
#include <cstdint>
#include <string>

namespace annulus::tools {

class LoadEstimate {
 public:
  using Clock = std::chrono::steady_clock;

  /// `total` is 0 while nothing is being loaded. Another total means that another load has begun.
  void note(std::uint64_t loaded, std::uint64_t total, Clock::time_point now) {
    if (total != total_) {
      total_ = total;
      loaded_at_first_ = loaded;
      begun_at_ = now;
    }
    loaded_ = loaded;
    elapsed_ = now - begun_at_;
  }

  /// It is 0 until the load has made progress for a second.
  std::uint64_t seconds_left() const {
    if (elapsed_.count() < 1 || loaded_ <= loaded_at_first_ || loaded_ >= total_) return 0;
    const auto per_byte = elapsed_.count() / static_cast<double>(loaded_ - loaded_at_first_);
    return static_cast<std::uint64_t>(std::ceil(per_byte * static_cast<double>(total_ - loaded_)));
  }
  /// "42 % of 8400 MB, about 20 s left", or nothing without an estimate.
  std::string text() const {
    const std::uint64_t seconds = seconds_left();
    if (seconds == 0) return "";
    const std::string left = seconds < 120 ? std::to_string(seconds) + " s"
                                           : std::to_string((seconds + 30) / 60) + " min";
    return std::to_string(100 * loaded_ / total_) + " % of " +
           std::to_string((total_ + 999'999) / 1'000'000) + " MB, about " + left + " left";
  }

 private:
  std::uint64_t total_ = 0;
  std::uint64_t loaded_at_first_ = 0;
  std::uint64_t loaded_ = 0;
  Clock::time_point begun_at_;
  std::chrono::duration<double> elapsed_{};
};

}  // namespace annulus::tools
