// Judges whether this proxy has lost the clients' network, which beacons on another network cannot
// show. A proxy judges only itself, by whether it still reaches any other proxy there, so its own
// failure never counts against the master. Sentinel calls it once in each round of beacons.
#pragma once

#include <cstdint>

namespace annulus::proxy {

/// The outcome of one round of probes to the proxies that are ready.
struct ProbeCounts {
  bool operator==(const ProbeCounts&) const = default;

  std::uint32_t reached = 0;
  /// These have answered in the past. One that never has may be behind a firewall.
  std::uint32_t lost = 0;
};

class ClientNetwork {
 public:
  /// The verdict changes after this many rounds in a row that contradict it.
  static constexpr std::uint32_t kRounds = 10;
  /// The master gives up later than the others, and recovers sooner, by this many rounds. It thus
  /// stays the master through a fault that affects all, such as a new firewall between the servers.
  static constexpr std::uint32_t kMasterLeadRounds = 5;

  /// Returns true if is_lost() has changed.
  bool on_round(const ProbeCounts& probes, bool is_master) {
    // If only one proxy is lost, the fault may as well be at its end.
    const bool contradicts =
        is_lost_ ? probes.reached != 0 : probes.reached == 0 && probes.lost >= 2;
    rounds_ = contradicts ? rounds_ + 1 : 0;
    const std::uint32_t lead = is_master ? kMasterLeadRounds : 0;
    if (rounds_ < (is_lost_ ? kRounds - lead : kRounds + lead)) return false;
    is_lost_ = !is_lost_;
    rounds_ = 0;
    return true;
  }
  bool is_lost() const { return is_lost_; }

 private:
  bool is_lost_ = false;
  std::uint32_t rounds_ = 0;
};

}  // namespace annulus::proxy
