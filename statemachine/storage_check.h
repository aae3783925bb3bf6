// For tests of services with a ClassStorage: stores and loads their key classes as replicas do, and
// finds what would be lost or damaged on the way.
#pragma once

#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "statemachine/owned_service.h"

namespace annulus::statemachine {

struct StorageCheckOptions {
  /// Decides when images are taken, which owner makes a call, and in which order classes load.
  std::uint64_t seed = 1;
  /// How often all classes are loaded into a new service. The last time is after the last command.
  std::uint32_t loads = 4;
  /// If this is set, the check passes these classes to OwnedService::hold() of each service.
  std::optional<KeyClasses> held = std::nullopt;
  /// The version of the service under which the commands are executed.
  std::uint16_t version = 1;
};

/// Executes `bodies` on a service that `make` makes, and returns the first fault, or "" if there is
/// none. It runs on the calling thread, and checks the following:
///  - No command or inverse changes a segment without SegmentStore::before_change(), and no read
///    changes one at all.
///  - Each class can be rebuilt alone from an image and its tail. It then has the original's
///    summary and extra bytes.
///  - A service that was rebuilt in this way has the original's hashes and room(), and gives the
///    same answers to later commands.
std::string storage_fault(const std::function<std::unique_ptr<Service>()>& make,
                          const std::vector<std::string>& bodies,
                          const StorageCheckOptions& options = {});

}  // namespace annulus::statemachine
