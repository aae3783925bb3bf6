// The counters of an EntityService on one replica. They count the decided commands that the replica
// has executed since it started, and are no part of the state. Any thread may use them.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "services/entity/consumer_lags.h"
#include "services/entity/stalled_timers.h"
#include "services/entity/timer_guard.h"

namespace annulus::statemachine {

class EntityCounters {
 public:
  // These are the indexes of the counters that every service has.
  static constexpr std::uint32_t kTimers = 0;
  static constexpr std::uint32_t kTimerFailures = 1;
  static constexpr std::uint32_t kOther = 2;

  /// Returns each name with its total. New names are appended as the service uses them.
  std::vector<std::pair<std::string, std::uint64_t>> totals() const;

  /// Returns nothing if the name is not valid.
  std::optional<std::uint32_t> index_of(std::string_view name);
  void add(std::uint32_t worker, std::uint32_t index, std::uint64_t amount) {
    rows_[worker % rows_.size()].values[index].fetch_add(amount, std::memory_order_relaxed);
  }
  /// Like the counters, it belongs to this replica, and the node reaches it from other threads.
  TimerGuard& timer_guard() const { return timer_guard_; }
  ConsumerLags& consumer_lags() const { return consumer_lags_; }
  StalledTimers& stalled_timers() const { return stalled_timers_; }

 private:
  static constexpr std::uint32_t kCountersMax = kOther + 1 + 64;

  /// Workers have rows of their own, so that they share no cache line. The values order nothing.
  struct alignas(64) Row {
    std::array<std::atomic<std::uint64_t>, kCountersMax> values{};
  };

  std::optional<std::uint32_t> find(std::string_view name) const;

  mutable TimerGuard timer_guard_;
  mutable ConsumerLags consumer_lags_;
  mutable StalledTimers stalled_timers_;
  std::array<Row, 64> rows_{};
  std::array<std::string, kCountersMax> names_{"timers", "timer_failures", "other"};
  /// The store in index_of() publishes a new name to the loads in find() and totals().
  std::atomic<std::uint32_t> size_{kOther + 1};
  std::mutex adding_;
};

}  // namespace annulus::statemachine
