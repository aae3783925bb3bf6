#include "dataplane/dpdk/hang_detector.h"

#include <utility>

namespace annulus::dataplane {

bool HangDetector::Symptom::update(bool shown, bool disproved) {
  quiet_ = shown ? 0 : quiet_ + 1;
  if (shown) ++count_;
  if (disproved || quiet_ >= kQuietSamplesMax) count_ = 0;
  return count_ >= kSymptomsMin;
}

const char* HangDetector::check(const std::optional<PortActivity>& sample, bool link_up) {
  if (no_answer_.update(!sample, sample.has_value())) return "its statistics cannot be read";
  const std::optional<PortActivity> before = std::exchange(previous_, sample);
  if (!sample || !before) return nullptr;
  const auto moved = [&](std::uint64_t PortActivity::*total) {
    return (*sample).*total != (*before).*total;
  };
  const bool received = moved(&PortActivity::rx_frames);
  const bool taken = moved(&PortActivity::tx_frames);
  if (takes_nothing_.update(moved(&PortActivity::tx_offers), taken || !link_up)) {
    return "it takes no frames to send";
  }
  // An idle cluster needs minutes to fill a transmit queue. A device that still receives gets that
  // time, because it may merely not count what it sends.
  if (sends_nothing_.update(taken, moved(&PortActivity::sent) || received || !link_up)) {
    return "it neither sends the frames in its queue nor receives any";
  }
  // A core that is busy with a slow command does not poll, and frames then pile up in a sound port.
  if (delivers_nothing_.update(moved(&PortActivity::arrived) && moved(&PortActivity::rx_polls),
                               received || moved(&PortActivity::no_buffer) || !link_up)) {
    return "frames arrive, but it delivers none";
  }
  return nullptr;
}

}  // namespace annulus::dataplane
