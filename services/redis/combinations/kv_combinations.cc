#include "services/redis/combinations/kv_combinations.h"

namespace annulus::statemachine::kv {

CombinationSampler& KvCombinations::sampler_of(std::size_t owner) {
  while (samplers_.size() <= owner) {
    samplers_.push_back(std::make_unique<CombinationSampler>(*this));
  }
  return *samplers_[owner];
}

void KvCombinations::on_atomic_group(std::uint32_t owner, const AtomicHead& head,
                                     std::span<const AtomicCommand> parts) {
  samplers_[owner]->note(head, parts, service_);
}

}  // namespace annulus::statemachine::kv
