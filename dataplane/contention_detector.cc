#include "dataplane/contention_detector.h"

#include <fcntl.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <utility>

namespace annulus::dataplane {
namespace {

/// So often the kernel is asked where nobody was noticed: what it counted in between is then known
/// to be of this gap.
constexpr Nanos kRefresh = 10 * kMillisecond;
/// A thread that rests waits 0.6 % of the time for its core if that is free when it wakes, and 43 %
/// beside a busy neighbour.
constexpr Nanos kCrowdedShare = 10;  // one in so many

}  // namespace

RunDelay::RunDelay() : file_(open("/proc/thread-self/schedstat", O_RDONLY | O_CLOEXEC)) {}

RunDelay::~RunDelay() {
  if (file_ >= 0) close(file_);
}

std::optional<Nanos> RunDelay::read() const {
  std::array<char, 96> text;  // nanoseconds that it ran and waited, and how often
  const ssize_t bytes = file_ < 0 ? -1 : pread(file_, text.data(), text.size(), 0);
  if (bytes <= 0) return {};
  const char* begin = text.data();
  const char* end = begin + bytes;
  const char* blank = std::find(begin, end, ' ');
  Nanos waited = 0;
  if (blank == end || std::from_chars(blank + 1, end, waited).ec != std::errc{}) return {};
  return waited;
}

void ContentionDetector::sample(Nanos now, Nanos gap, std::optional<Nanos> waited) {
  bool others = gap >= kGapMin;
  if (waited) {
    const Nanos lately = *waited - std::exchange(waited_, *waited);
    others = (others && lately >= gap / 2) ||
             (contended_ && lately >= (now - sampled_at_) / kCrowdedShare);
  }
  sampled_at_ = now;
  if (others) {
    const bool again = period_ != 0 && now < until_ + period_;
    period_ = again ? std::min(2 * period_, kPeriodMax) : kPeriodMin;
    until_ = now + period_;
  }
  contended_ = now < until_;
  sample_at_ = contended_ ? until_ : now + kRefresh;
}

}  // namespace annulus::dataplane
