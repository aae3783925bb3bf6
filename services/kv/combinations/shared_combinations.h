// The CombinationRecord of one service. The workers list samples without a lock, and the node's
// main thread adds those, sets the time and saves it. The derived class decides what is noted.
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
  ~SharedCombinations() { take_samples(); }

 private:
  struct Sample {
    std::vector<std::string> patterns;
    std::uint16_t databases = 0;
    std::string command;
    std::uint64_t count = 0;
    Sample* earlier = nullptr;
  };

  /// Returns the lock of the record, which then has all samples.
  std::unique_lock<std::mutex> take_samples() const;

  /// A list that owns its samples. add() releases each, and take_samples() acquires them all.
  mutable std::atomic<Sample*> newest_{nullptr};
  mutable std::atomic<std::uint32_t> waiting_{0};  // It publishes nothing.
  mutable std::mutex mutex_;                       // guards `record_`
  mutable CombinationRecord record_;
  /// The record's time. It only restarts the sampling, so it pairs with no other access.
  alignas(64) std::atomic<std::uint32_t> second_{0};
};

}  // namespace annulus::statemachine::kv
