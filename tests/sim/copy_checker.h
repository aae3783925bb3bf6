// Checks that every copy which a replica makes of its state, for a peer or for its disk, is the
// result of the decided order up to the copy's instance. Few copies are ever loaded in a run, so
// each one is installed into a spare replica here, and its hash is kept for the end of the run.
#pragma once

#include <cstdint>
#include <map>
#include <string>

#include "consensus/state_exchange.h"
#include "statemachine/storage/state_parts.h"
#include "tests/sim/protocol_checker.h"

namespace annulus::sim {

class CopyChecker {
 public:
  /// `spare` is the state of a replica that does nothing else. It and `failure` outlive the
  /// checker.
  CopyChecker(const statemachine::StateParts& spare, std::uint64_t bytes_max, Failure& failure)
      : spare_(spare), exchange_(bytes_max), failure_(failure) {}

  void on_copied(consensus::PartitionMask partitions, consensus::CopyMemory& copy);
  /// `state` is the result of the order through `instance`, for a replica of these partitions.
  void compare(consensus::PartitionMask partitions, consensus::Instance instance,
               const statemachine::StateParts& state);
  std::uint64_t compared() const { return compared_; }

 private:
  const statemachine::StateParts spare_;
  consensus::StateExchange exchange_;
  Failure& failure_;
  std::multimap<std::pair<consensus::PartitionMask, consensus::Instance>, std::uint64_t> hashes_;
  std::uint64_t compared_ = 0;
};

}  // namespace annulus::sim
