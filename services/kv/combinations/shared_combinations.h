// The CombinationRecord of one service, behind a lock. The workers add to it, while the node's main
// thread sets its time and saves it. The derived class decides which commands are noted.
#pragma once

#include <atomic>
#include <mutex>

#include "services/kv/combinations/combination_record.h"
#include "statemachine/execution/combination_observer.h"

namespace annulus::statemachine::kv {

/// Chooses which commands of one kind a worker notes: the first few in a second, and then a sample.
class SampleCounter {
 public:
  /// Returns for how many commands this one is noted, which is 0 for most of a frequent kind.
  std::uint32_t next_weight(std::uint32_t second);

 private:
  std::uint32_t second_ = 0;
  std::uint32_t seen_ = 0;     // in that second
  std::uint32_t skipped_ = 0;  // since the last sample
};

class SharedCombinations : public CombinationObserver {
 public:
  /// See CombinationRecord::add().
  void add(std::vector<std::string> patterns, std::uint16_t databases, std::string_view command,
           std::uint64_t count);
  std::uint32_t second() const { return second_.load(std::memory_order_relaxed); }

  void set_time(std::uint64_t now_s) override;
  std::uint64_t version() const override;
  std::string save() const override;
  bool load(std::string_view text) override;

 protected:
  ~SharedCombinations() = default;

 private:
  mutable std::mutex mutex_;  // guards `record_`
  CombinationRecord record_;
  /// The record's time. It only restarts the sampling, so it pairs with no other access.
  alignas(64) std::atomic<std::uint32_t> second_{0};
};

}  // namespace annulus::statemachine::kv
