#include "services/redis/combinations/kv_combinations.h"

namespace annulus::statemachine::kv {

CombinationSampler& KvCombinations::sampler_of(std::size_t owner) {
  while (samplers_.size() <= owner) {
    samplers_.push_back(std::make_unique<CombinationSampler>(shared_));
  }
  return *samplers_[owner];
}

void KvCombinations::set_time(std::uint64_t now_s) {
  shared_.second.store(static_cast<std::uint32_t>(now_s), std::memory_order_relaxed);
  const std::lock_guard lock(shared_.mutex);
  shared_.record.set_time(now_s);
}

std::uint64_t KvCombinations::version() const {
  const std::lock_guard lock(shared_.mutex);
  return shared_.record.version();
}

/// Workers wait for the lock, and copying is faster than encoding.
std::string KvCombinations::save() const {
  std::unique_lock lock(shared_.mutex);
  const CombinationRecord copy = shared_.record;
  lock.unlock();
  return copy.encode();
}

bool KvCombinations::load(std::string_view text) {
  const std::optional<CombinationRecord> saved = CombinationRecord::decode(text);
  const std::lock_guard lock(shared_.mutex);
  if (saved) shared_.record.merge(*saved, 0);
  return saved.has_value();
}

}  // namespace annulus::statemachine::kv
