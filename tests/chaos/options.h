// The command line of `annulus chaos`, whose help explains each field.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

namespace annulus::chaos {

struct RunOptions {
  double minutes = 1;
  std::string transport = "memif";
  std::string durability = "disk";
  std::uint32_t groups = 1;  // The cluster is split into so many, and merged again.
  std::uint32_t partitions = 0;
  std::uint64_t seed = 0;
  double rate = 400;
  std::uint32_t timeout_seconds = 60;
  std::uint32_t drop_period = 0;
  bool disables_revocations = false;
  bool everything = false;
  std::vector<std::string> faults;
  std::string program;
  std::string namespaces;
  std::string directory;  // It exists, and is empty.

  bool has_disks() const { return durability == "disk"; }
  std::string archive() const { return directory + "/archive"; }
};

}  // namespace annulus::chaos
