// An entity service's record of the commands that need entities of several key classes at once,
// and that a split may therefore break. The executors and the engine's workers call it.
#pragma once

#include <span>
#include <string>
#include <vector>

#include "services/kv/combinations/shared_combinations.h"
#include "statemachine/entity_service.h"

namespace annulus::statemachine::entity {

class EntityCombinations final : public kv::SharedCombinations {
 public:
  /// The service outlives it.
  EntityCombinations(std::uint8_t id, const EntityService& service) : id_(id), service_(service) {}

  /// Call it while nothing is executed.
  void set_owners(std::uint32_t owners) { workers_.resize(owners); }
  /// The worker `owner` executes a command on these entities.
  void note(std::uint32_t owner, std::span<const std::string> entities);
  void on_atomic_group(std::uint32_t owner, const AtomicHead& head,
                       std::span<const AtomicCommand> parts) override;

 private:
  struct alignas(64) PerWorker {
    kv::SampleCounter samples;
  };

  const std::uint8_t id_;
  const EntityService& service_;
  std::vector<PerWorker> workers_;
};

}  // namespace annulus::statemachine::entity
