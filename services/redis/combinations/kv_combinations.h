// The key-value store's record of combined keys, with a sampler for each worker.
#pragma once

#include <memory>
#include <vector>

#include "services/redis/combinations/combination_sampler.h"

namespace annulus::statemachine::kv {

class KvCombinations final : public SharedCombinations {
 public:
  explicit KvCombinations(std::uint8_t service) : service_(service) {}

  /// Call it while nothing is executed. The sampler lives as long as this object.
  CombinationSampler& sampler_of(std::size_t owner);

  void on_atomic_group(std::uint32_t owner, const AtomicHead& head,
                       std::span<const AtomicCommand> parts) override;

 private:
  const std::uint8_t service_;
  std::vector<std::unique_ptr<CombinationSampler>> samplers_;
};

}  // namespace annulus::statemachine::kv
