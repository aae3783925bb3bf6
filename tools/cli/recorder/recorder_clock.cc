#include "tools/cli/recorder/recorder_clock.h"

#include <cstdlib>

namespace annulus::tools {

void RecorderClock::update() {
  constexpr std::int64_t kErrorMsMax = 500;
  const consensus::MajorityTime majority = poll_.time();
  const consensus::ClockRange& range = majority.range;
  if (majority.agrees()) {
    if (base_ms_ && std::abs(range.distance_to(*base_ms_)) > kErrorMsMax) {
      base_ms_.reset();
      has_stepped_ = true;
    }
    // The end of the range is never early. A slow round trip does not replace a better reading.
    const bool still_fits = base_ms_ && range.distance_to(*base_ms_) == 0;
    if (!still_fits && range.latest - range.earliest <= kErrorMsMax) base_ms_ = range.latest;
  }
  poll_.set_hurried(!is_known());
}

std::int64_t RecorderClock::base_us() const {
  return base_ms_ ? *base_ms_ * 1'000 : host_.calendar_us() - host_.steady_us();
}

}  // namespace annulus::tools
