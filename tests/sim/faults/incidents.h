// Incidents that break what Paxos assumes: disks go back in time, or a replica's memory changes
// behind its back. The cluster cannot hide them, but it must notice. One seed in four has one, on a
// small cluster of its own (testbed.h), since the other checkers rely on those assumptions.
#pragma once

#include <cstdint>
#include <string>

namespace annulus::sim {

enum class Incident : std::uint8_t {
  kNone,
  kRestore,     // some nodes are restored from a backup, and the others keep their newer files
  kDivergence,  // the state of one replica changes outside of the order
};

constexpr Incident incident_of(std::uint64_t seed) {
  if (seed % 4 != 3) return Incident::kNone;
  return seed % 8 == 3 ? Incident::kRestore : Incident::kDivergence;
}

/// Runs the seed's incident, if it has one. Returns what went wrong, or "".
std::string run_incident(std::uint64_t seed, std::uint64_t schedule);

}  // namespace annulus::sim
