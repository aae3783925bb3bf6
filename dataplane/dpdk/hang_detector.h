// Finds out that a port has stopped working although its driver reports nothing, as i40e does after
// a reset of the card. It compares what the cores did with what the card has counted. Silence alone
// proves nothing, because the port may be idle or its peers cut off. It reads no clock.
#pragma once

#include <cstdint>
#include <optional>

namespace annulus::dataplane {

/// Totals of one port. Only whether they have changed matters, so a reset may clear them.
struct PortActivity {
  // The cores count these.
  std::uint64_t rx_polls = 0;
  std::uint64_t rx_frames = 0;
  std::uint64_t tx_offers = 0;  // bursts
  std::uint64_t tx_frames = 0;  // that the driver took
  // The device counts these.
  std::uint64_t arrived = 0;  // including frames for which its queue had no room
  std::uint64_t sent = 0;
  std::uint64_t no_buffer = 0;  // times that the pool was empty, which is no fault of the device
};

class HangDetector {
 public:
  /// A symptom must show in so many samples, without any sign of health in between.
  static constexpr std::uint32_t kSymptomsMin = 10;
  /// A symptom is forgotten after so many samples without it.
  static constexpr std::uint32_t kQuietSamplesMax = 6;

  /// Takes a sample, which is empty if the device did not answer. Returns what is wrong with the
  /// port, or null.
  const char* check(const std::optional<PortActivity>& sample, bool link_up);

 private:
  class Symptom {
   public:
    /// Returns whether the symptom has lasted long enough.
    bool update(bool shown, bool disproved);

   private:
    std::uint32_t count_ = 0;
    std::uint32_t quiet_ = 0;
  };

  std::optional<PortActivity> previous_;
  Symptom no_answer_;
  Symptom takes_nothing_;
  Symptom sends_nothing_;
  Symptom delivers_nothing_;
};

}  // namespace annulus::dataplane
