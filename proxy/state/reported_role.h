// The place in a Redis replication that a proxy reports in ROLE, INFO and HELLO. It does not change
// what the proxy executes.
#pragma once

#include <vector>

#include "proxy/state/sentinel_options.h"

namespace annulus::proxy {

struct ReportedRole {
  bool operator==(const ReportedRole&) const = default;

  bool is_master = false;
  const AnnouncedProxy* master = nullptr;         // of a replica; null if it has lost its master
  std::vector<const AnnouncedProxy*> replicas{};  // of a master
};

}  // namespace annulus::proxy
