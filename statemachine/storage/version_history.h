// From which instance on each feature level and service version is in force. A tail may hold writes
// of before and after an upgrade, and each is replayed as it was executed.
#pragma once

#include <span>
#include <vector>

#include "consensus/types.h"
#include "consensus/versions.h"

namespace annulus::statemachine {

class VersionHistory {
 public:
  /// As it lies in a root.
  struct Upgrade {
    u64le instance;  // The commands after this one are executed under `versions`.
    consensus::WireVersions versions;
  };

  const consensus::Versions& active() const { return active_; }
  /// What the commands of `instance` were executed under.
  consensus::Versions at(consensus::Instance instance) const {
    if (upgrades_.empty() || raw(instance) > upgrades_.back().instance) return active_;
    consensus::Versions versions;
    for (const Upgrade& each : upgrades_) {
      if (each.instance < raw(instance)) versions = consensus::from_wire(each.versions);
    }
    return versions;
  }
  std::span<const Upgrade> upgrades() const { return upgrades_; }

  /// Returns false, and changes nothing, unless it comes after the others and lowers no version.
  bool add(const Upgrade& upgrade) {
    const consensus::Versions versions = consensus::from_wire(upgrade.versions);
    if (!versions.covers(active_)) return false;
    if (!upgrades_.empty() && upgrade.instance <= upgrades_.back().instance) return false;
    upgrades_.push_back(upgrade);
    active_ = versions;
    return true;
  }

 private:
  std::vector<Upgrade> upgrades_;
  consensus::Versions active_;
};

}  // namespace annulus::statemachine
