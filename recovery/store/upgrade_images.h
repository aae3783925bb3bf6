// After an upgrade of a service, it has every tail with older commands replaced by an image, so
// that a restart needs no code of the older versions. It goes by what the root says, and therefore
// also finishes after a crash, and on a replica that was down during the upgrade.
#pragma once

#include <cstdint>

#include "consensus/versions.h"
#include "recovery/store/store.h"

namespace annulus::recovery {

/// Versions only rise, so this sum tells which upgrades of services they include.
std::uint64_t count_service_upgrades(const consensus::Versions& versions);

class UpgradeImages {
 public:
  /// The store outlives it.
  explicit UpgradeImages(Store& store) : store_(store) {}

  /// The engine's state is the one that the store records. `upgrades` counts those of the cluster.
  /// Returns when to be called again.
  Nanos poll(std::uint64_t upgrades, Nanos now);
  /// Neither root on the disk has a command from before so many upgrades.
  std::uint64_t upgrades_stored() const { return upgrades_stored_; }

 private:
  static constexpr Nanos kCheckInterval = 200 * kMillisecond;

  bool rewrite_older_tails(std::uint64_t upgrades);

  Store& store_;
  std::uint64_t upgrades_stored_ = 0;
  std::uint64_t awaited_revision_ = 0;  // of the second root without older commands, or 0
  Nanos check_at_ = 0;
};

}  // namespace annulus::recovery
