// Splits the cluster of a chaos run into groups and merges these again, with `cluster move`. It
// changes the tag rules before, between and after those moves. Each step begins just before a
// fault, and is repeated until it has finished.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "tests/chaos/servers.h"

namespace annulus::chaos {

class Growth {
 public:
  /// With one group it has nothing to do. Each server must have a replica for each group.
  Growth(Servers& servers, std::uint32_t groups) : servers_(servers), groups_(groups) {}

  /// Keys with the same number are in one group throughout the run.
  std::uint32_t group_of(const std::string& key) const;
  /// Starts the step that is due once this share of the run has passed, unless one is running.
  void advance(double progress);
  bool is_merging() const {
    return !tool_.empty() && step_ >= groups_ + kChangesInGroups && step_ + 1 < steps();
  }
  /// Succeeds once the cluster is one group again.
  Status check_finished() const;

 private:
  static constexpr std::uint32_t kChangesInGroups = 3;

  std::uint32_t steps() const { return groups_ == 1 ? 0 : 2 * groups_ + kChangesInGroups; }
  std::uint32_t first_slice(std::uint32_t group) const;
  std::vector<std::string> replicas_of(std::uint32_t group) const;

  std::vector<std::string> prepare_move(std::uint32_t number);
  std::vector<std::string> prepare_step();

  Servers& servers_;
  const std::uint32_t groups_;
  std::uint32_t step_ = 0;
  std::string tool_;  // the process of that step, once it has been started
};

}  // namespace annulus::chaos
