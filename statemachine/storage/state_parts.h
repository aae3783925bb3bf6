// Everything that a copy of a replica's state is made of, and how a copy is put back. The workers
// must be idle for all of it.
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

  /// To replace the state, call clear(), then install() for each segment in the order of its copy,
  /// then adopt() for each service below count(). After a failure, call make_empty().
  void clear() const;
  Status install(std::uint8_t service, std::span<const std::byte> segment) const;
  Status adopt(std::uint32_t service) const;
  /// Makes it the state of a new cluster.
  void make_empty() const;

  /// These call the methods of Service that surround a copy. After a failure of begin_copy(),
  /// end_copy() must not be called.
  bool prepare_copy(std::uint64_t bytes) const;
  Status begin_copy() const;
  void end_copy() const;
};

}  // namespace annulus::statemachine
