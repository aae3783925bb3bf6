#include "services/kv/combinations/shared_combinations.h"

#include <utility>

namespace annulus::statemachine::kv {

std::uint32_t SampleCounter::next_weight(std::uint32_t second) {
  constexpr std::uint32_t kAlwaysNotedPerSecond = 8;
  // It is prime, so that a client that repeats a few commands in turn has each of them sampled.
  constexpr std::uint32_t kCommandsPerSample = 251;
  if (second_ != second) {
    second_ = second;
    seen_ = 0;
  }
  if (++seen_ <= kAlwaysNotedPerSecond) return 1;
  return ++skipped_ < kCommandsPerSample ? 0 : std::exchange(skipped_, 0);
}

void SharedCombinations::add(std::vector<std::string> patterns, std::uint16_t databases,
                             std::string_view command, std::uint64_t count) {
  const std::lock_guard lock(mutex_);
  record_.add(std::move(patterns), databases, command, count);
}

void SharedCombinations::set_time(std::uint64_t now_s) {
  second_.store(static_cast<std::uint32_t>(now_s), std::memory_order_relaxed);
  const std::lock_guard lock(mutex_);
  record_.set_time(now_s);
}

std::uint64_t SharedCombinations::version() const {
  const std::lock_guard lock(mutex_);
  return record_.version();
}

/// Workers wait for the lock, and copying is faster than encoding.
std::string SharedCombinations::save() const {
  std::unique_lock lock(mutex_);
  const CombinationRecord copy = record_;
  lock.unlock();
  return copy.encode();
}

bool SharedCombinations::load(std::string_view text) {
  const std::optional<CombinationRecord> saved = CombinationRecord::decode(text);
  const std::lock_guard lock(mutex_);
  if (saved) record_.merge(*saved, 0);
  return saved.has_value();
}

}  // namespace annulus::statemachine::kv
