// Tries multicast between the servers of a cluster that does not use it. Its nodes are in no group,
// so a doctor on each server sends to a group of the doctors, and listens for the others.
#pragma once

#include <chrono>
#include <set>
#include <string>

#include "dataplane/result.h"

namespace annulus::doctor {

struct MulticastTrial {
  std::uint64_t cluster = 0;
  std::uint32_t address = 0;  // of this machine
  std::string self;
  std::set<std::string> others;
  std::chrono::seconds patience{};
};

/// Returns the other servers that were not heard, or else those that have not heard all. It returns
/// early if there are none.
Result<std::set<std::string>> try_multicast(const MulticastTrial& trial);

}  // namespace annulus::doctor
