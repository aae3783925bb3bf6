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
/// A gap counts at most this much, so that a single long one decides nothing.
constexpr Nanos kGapCountedMax = 3 * kMillisecond;
/// Gaps add up only while they take this many times as long as the time between them. The servers
/// of a busy cluster on one machine stay below that, and would be slower if they slept.
constexpr Nanos kGapRatio = 4;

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

void ContentionDetector::note_share(Nanos now, Nanos waited) {
  const Nanos window = now - window_began_;
  if (window < kShareWindow) return;
  const Nanos lost = waited - std::exchange(waited_before_window_, waited);
  if (std::exchange(window_began_, now) != 0 && lost > window / 10)
    shared_until_ = now + kPeriodMax;
}

void ContentionDetector::sample(Nanos now, Nanos gap, std::optional<Nanos> waited) {
  if (waited) note_share(now, *waited);
  // Where the kernel counts, it has to confirm that others had the core during the gap.
  const bool confirmed = !waited || *waited - std::exchange(waited_, *waited) >= gap / 2;
  const Nanos lost = gap >= kGapMin && confirmed ? gap : 0;
  const Nanos between_gaps = std::max<Nanos>(now - std::exchange(sampled_at_, now) - lost, 0);
  lost_ = std::max<Nanos>(lost_ - between_gaps * kGapRatio, 0) + std::min(lost, kGapCountedMax);
  const bool again = period_ != 0 && now < until_ + period_;
  if (lost_ >= (again ? kLostAgainMax : kLostMax)) {
    lost_ = 0;
    period_ = again ? std::min(2 * period_, kPeriodMax) : kPeriodMin;
    until_ = now + period_;
  }
  contended_ = now < until_;
  sample_at_ = contended_ ? until_ : now + kRefresh;
}

}  // namespace annulus::dataplane
