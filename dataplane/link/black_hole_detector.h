// Notices a path that carries small packets but drops large ones (an MTU black hole). Each
// Recipient has one. It only informs the operator, and changes nothing of what a link sends.
#pragma once

#include <algorithm>
#include <cstdint>

#include "dataplane/clock.h"

namespace annulus::dataplane::links {

class BlackHoleDetector {
 public:
  /// The receiver has acknowledged a later packet, so the path itself works.
  void on_lost(std::uint32_t body_bytes, Nanos now) {
    if (body_bytes < kLargeBytes) return;
    if (now - last_loss_at_ >= kForgetAfter) *this = {};
    if (losses_++ == 0) first_loss_at_ = now;
    last_loss_at_ = now;
    smallest_lost_bytes_ = std::min(smallest_lost_bytes_, body_bytes);
  }
  void on_arrived(std::uint32_t body_bytes) {
    if (body_bytes >= smallest_lost_bytes_) *this = {};
  }

  bool is_suspected(Nanos now) const {
    return losses_ >= kLossesMin && last_loss_at_ - first_loss_at_ >= kDurationMin &&
           now - last_loss_at_ < kForgetAfter;
  }

 private:
  /// A smaller body fits the lowest MTU that can be configured, with all its headers.
  static constexpr std::uint32_t kLargeBytes = 1'000;
  /// Neither chance nor one full queue loses so many packets in a row, over so long a time.
  static constexpr std::uint64_t kLossesMin = 16;
  static constexpr Nanos kDurationMin = 500 * kMillisecond;
  /// Without large packets, nothing shows whether the path has been repaired.
  static constexpr Nanos kForgetAfter = 60 * kSecond;

  // These describe the losses since a packet of such a size last arrived.
  std::uint32_t smallest_lost_bytes_ = UINT32_MAX;
  std::uint64_t losses_ = 0;
  Nanos first_loss_at_ = 0;
  Nanos last_loss_at_ = 0;
};

}  // namespace annulus::dataplane::links
