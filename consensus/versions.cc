#include "consensus/versions.h"

#include "consensus/test_level.h"

namespace annulus::consensus {

#ifdef ANNULUS_SIMULATION
std::uint16_t offered_level() { return simulated_newest_level; }
#else
std::uint16_t offered_level() { return kNewestLevel; }
#endif

std::string old_level_advice(const Versions& versions) {
  return "is at feature level " + std::to_string(versions.level()) +
         ", and this release serves only from level " + std::to_string(kOldestServedLevel) +
         " on. Either upgrade all servers one release at a time up to release 0.8, with `cluster "
         "upgrade` after each, or make a full stop and start this release on all servers";
}

WireVersions to_wire(const Versions& versions) {
  WireVersions wire{};
  std::ranges::copy(versions.of, wire.begin());
  return wire;
}

Versions from_wire(const WireVersions& wire) {
  Versions versions;
  std::ranges::copy(wire, versions.of.begin());
  return versions;
}

std::optional<std::string> VersionSupport::refusal(const Versions& versions) const {
  for (std::size_t i = 0; i < versions.of.size(); ++i) {
    const bool is_too_new = versions.of[i] > newest.of[i];
    if (!is_too_new && versions.of[i] >= oldest.of[i]) continue;
    const std::string number = std::to_string(versions.of[i]);
    const std::string what = i == 0 ? "feature level " + number
                                    : "version " + number + " of service " + std::to_string(i);
    if (is_too_new) {
      return "uses " + what + ", but this program supports only up to " +
             std::to_string(newest.of[i]) +
             ". Install the newer release and start the node again; its data is intact";
    }
    return "still needs " + what + ", but this program supports only " +
           std::to_string(oldest.of[i]) +
           " and later. Go back to the previous release, and see \"Retiring a version\" in the "
           "manual";
  }
  return {};
}

}  // namespace annulus::consensus
