// A cluster whose replicas have checkpoints of different instances, and whose logs continue only
// from the newer ones. An incident and the tests of the Recoverer damage these checkpoints.
#pragma once

#include <cstdint>
#include <map>
#include <string>
#include <vector>

#include "tests/sim/cluster/testbed.h"

namespace annulus::sim {

class DamagedRoots {
 public:
  /// Keys are overwritten so often that their classes get new images instead of tails.
  DamagedRoots(std::uint32_t replicas, const std::string& recovery_mode, std::uint64_t seed,
               const recovery::TransferOptions& transfer = {});

  Testbed& bed() { return bed_; }
  /// The hosts of the replicas, with the newest checkpoint first.
  const std::vector<std::uint32_t>& by_age() const { return by_age_; }
  const recovery::Catalog& root(std::uint32_t host) const { return roots_.at(host); }
  /// Flips a bit in one extent of the unit, if the host's checkpoint has any.
  void damage(std::uint32_t host, std::uint32_t unit);
  /// Writes a megabyte that no checkpoint gets, and cuts the power.
  void write_more_and_cut_power();
  void cut_power();
  /// Waits until all replicas have the state as it was before the damage, in memory and on disk.
  /// Returns what is wrong, or "".
  std::string await_repair(Nanos limit);

 private:
  std::vector<statemachine::ContentHash> class_hashes(std::uint32_t host);
  std::string await_states(Nanos limit);

  Rng rng_;
  Testbed bed_;
  std::vector<std::uint32_t> by_age_;
  std::map<std::uint32_t, recovery::Catalog> roots_;  // by host
  std::vector<statemachine::ContentHash> expected_;
};

}  // namespace annulus::sim
