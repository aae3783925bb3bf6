// Incidents that break what the other checkers assume: disks go back in time, a replica's memory
// changes behind its back, or all checkpoints rot. The cluster must notice the first two, and
// repair the last. Some seeds have one, on a small cluster of its own (testbed.h).
#pragma once

#include <cstdint>
#include <string>

namespace annulus::sim {

enum class Incident : std::uint8_t {
  kNone,
  kRestore,     // some nodes are restored from a backup, and the others keep their newer files
  kOldCopy,     // an acceptor gets an old copy of its log, while the newest log is away
  kDivergence,  // the state of one replica changes outside of the order
  kDamage,      // every checkpoint is damaged, but each key class is intact in one
};

constexpr Incident incident_of(std::uint64_t seed) {
  if (seed % 16 == 6) return Incident::kDamage;
  if (seed % 16 == 14) return Incident::kOldCopy;
  if (seed % 4 != 3) return Incident::kNone;
  return seed % 8 == 3 ? Incident::kRestore : Incident::kDivergence;
}

/// Runs the seed's incident, if it has one. Returns what went wrong, or "".
std::string run_incident(std::uint64_t seed, std::uint64_t schedule);

}  // namespace annulus::sim
