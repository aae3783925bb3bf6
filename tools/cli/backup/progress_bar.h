// Shows on standard output how far a long copy has got: as a bar on a terminal, and otherwise as a
// line every few seconds.
#pragma once

#include <chrono>
#include <cstdint>
#include <string>

namespace annulus::tools {

/// "12.3 MiB"
std::string mebibytes_text(std::uint64_t bytes);

class ProgressBar {
 public:
  /// `activity` is a word such as "copying".
  ProgressBar(std::string activity, std::uint64_t total_bytes);
  ProgressBar(const ProgressBar&) = delete;
  ProgressBar& operator=(const ProgressBar&) = delete;
  /// Ends the bar's line.
  ~ProgressBar();

  void add(std::uint64_t bytes);

 private:
  using Clock = std::chrono::steady_clock;

  void show(Clock::time_point now);

  const std::string activity_;
  const std::uint64_t total_bytes_;
  const bool is_terminal_;
  const Clock::time_point begun_at_ = Clock::now();
  Clock::time_point shown_at_;
  std::uint64_t bytes_ = 0;
};

}  // namespace annulus::tools
