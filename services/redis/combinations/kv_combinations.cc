#include "services/redis/combinations/kv_combinations.h"

namespace annulus::statemachine::kv {

CombinationSampler& KvCombinations::sampler_of(std::size_t owner) {
  while (samplers_.size() <= owner) {
    samplers_.push_back(std::make_unique<CombinationSampler>(*this));
  }
  return *samplers_[owner];
}

}  // namespace annulus::statemachine::kv
