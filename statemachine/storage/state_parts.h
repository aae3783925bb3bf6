// The whole state of a replica, for the importer of earlier releases' checkpoints and for tests.
// The workers must be idle for all of it.
#pragma once

#include <algorithm>
#include <cstdint>
#include <span>
#include <vector>

#include "statemachine/service.h"
#include "statemachine/storage/engine_state.h"

namespace annulus::statemachine {

/// Service 0 stands for the engine's own state. Both members outlive it.
struct StateParts {
  EngineState& engine;
  const std::vector<Service*>& services;  // by id; null where there is none

  std::uint32_t count() const {
    return std::max(static_cast<std::uint32_t>(services.size()), std::uint32_t{1});
  }
  /// Null for service 0 and for an id that is not in use.
  SegmentStore* store(std::uint32_t service) const;

  /// To replace the state, call clear(), then install() for each segment of a service, then adopt()
  /// for each service. After a failure, call make_empty().
  void clear() const;
  Status install(std::uint8_t service, std::span<const std::byte> segment) const;
  Status adopt(std::uint32_t service) const;
  /// Makes it the state of a new cluster.
  void make_empty() const;
};

}  // namespace annulus::statemachine
