#include "tools/cli/backup/progress_bar.h"

#include <unistd.h>

#include <algorithm>
#include <cstdio>

namespace annulus::tools {

std::string mebibytes_text(std::uint64_t bytes) {
  const std::uint64_t tenths = (bytes * 10 + (1U << 19U)) >> 20U;
  return std::to_string(tenths / 10) + "." + std::to_string(tenths % 10) + " MiB";
}

ProgressBar::ProgressBar(std::string activity, std::uint64_t total_bytes)
    : activity_(std::move(activity)),
      total_bytes_(total_bytes),
      is_terminal_(isatty(STDOUT_FILENO) != 0) {
  show(begun_at_);
}

ProgressBar::~ProgressBar() {
  if (!is_terminal_) return;
  show(Clock::now());
  std::puts("");
}

void ProgressBar::add(std::uint64_t bytes) {
  bytes_ = std::min(bytes_ + bytes, total_bytes_);
  const Clock::time_point now = Clock::now();
  if (now - shown_at_ >= std::chrono::milliseconds(is_terminal_ ? 100 : 5'000)) show(now);
}

void ProgressBar::show(Clock::time_point now) {
  constexpr std::uint64_t kBarColumns = 24;
  shown_at_ = now;
  const std::uint64_t percent = total_bytes_ == 0 ? 100 : bytes_ * 100 / total_bytes_;
  std::string text = std::to_string(percent) + " % of " + mebibytes_text(total_bytes_);
  if (bytes_ != 0 && bytes_ != total_bytes_) {
    const std::chrono::duration<double> left = (now - begun_at_) / static_cast<double>(bytes_) *
                                               static_cast<double>(total_bytes_ - bytes_);
    text += ", " + std::to_string(static_cast<std::uint64_t>(left.count()) + 1) + " s left";
  }
  if (is_terminal_) {
    std::string bar(percent * kBarColumns / 100, '#');
    bar.resize(kBarColumns, '-');
    std::printf("\r%s [%s] %s\033[K", activity_.c_str(), bar.c_str(), text.c_str());
  } else {
    std::printf("%s: %s\n", activity_.c_str(), text.c_str());
  }
  std::fflush(stdout);
}

}  // namespace annulus::tools
