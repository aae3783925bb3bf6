#include "services/kv/combinations/shared_combinations.h"

#include <memory>
#include <ranges>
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
  // Only a service that no node reads from collects so many.
  constexpr std::uint32_t kWaitingMax = 16'384;
  auto* const sample = new Sample{std::move(patterns), databases, std::string(command), count,
                                  newest_.load(std::memory_order_relaxed)};
  while (!newest_.compare_exchange_weak(sample->earlier, sample, std::memory_order_release,
                                        std::memory_order_relaxed)) {
  }
  if (waiting_.fetch_add(1, std::memory_order_relaxed) >= kWaitingMax) take_samples();
}

std::unique_lock<std::mutex> SharedCombinations::take_samples() const {
  std::unique_lock lock(mutex_);
  waiting_.store(0, std::memory_order_relaxed);
  std::vector<std::unique_ptr<Sample>> samples;
  for (Sample* each = newest_.exchange(nullptr, std::memory_order_acquire); each != nullptr;
       each = each->earlier) {
    samples.emplace_back(each);
  }
  for (const auto& sample : std::views::reverse(samples)) {
    record_.add(std::move(sample->patterns), sample->databases, sample->command, sample->count);
  }
  return lock;
}

void SharedCombinations::set_time(std::uint64_t now_s) {
  second_.store(static_cast<std::uint32_t>(now_s), std::memory_order_relaxed);
  const auto lock = take_samples();
  record_.set_time(now_s);
}

std::uint64_t SharedCombinations::version() const {
  const auto lock = take_samples();
  return record_.version();
}

std::string SharedCombinations::save() const {
  const auto lock = take_samples();
  return record_.encode();
}

bool SharedCombinations::load(std::string_view text) {
  const std::optional<CombinationRecord> saved = CombinationRecord::decode(text);
  const auto lock = take_samples();
  if (saved) record_.merge(*saved, 0);
  return saved.has_value();
}

}  // namespace annulus::statemachine::kv
