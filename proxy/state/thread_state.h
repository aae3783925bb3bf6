// What the parts of one proxy thread have in common: its counters, its share of the statistics and
// what it has heard from the cluster. Other threads use it only under a ThreadPause, except for the
// counters and the atomic fields.
#pragma once

#include <algorithm>
#include <atomic>
#include <cstdint>
#include <ctime>

#include "consensus/clock/cluster_clock.h"
#include "dataplane/lock_free/turn_gap.h"
#include "proxy/state/command_statistics.h"
#include "proxy/state/counters.h"
#include "proxy/state/health.h"
#include "proxy/state/shared_state.h"
#include "proxy/state/slow_log.h"

namespace annulus::proxy {

struct ThreadState {
  /// Adds itself to the threads of `proxy`.
  explicit ThreadState(SharedState& proxy) : shared(proxy) {
    slow_log.configure(shared.settings.slow_log_threshold_us(),
                       shared.settings.slow_log_entries_max());
    shared.threads.push_back(this);
  }

  /// The first thread accepts clients, and blocking commands wait on it.
  bool is_first() const { return shared.threads.front() == this; }
  /// Returns the calendar time by which keys expire.
  std::int64_t unix_time_us() const {
    return clock != nullptr ? clock->calendar_us() : consensus::system_host_clock().calendar_us();
  }

  dataplane::Counters<ProxyCounter> counters;
  SharedState& shared;
  const ProxyOptions options = shared.options;  // a copy, which saves each command a load
  dataplane::TurnGap turn_gap;                  // ThreadPause opens it.
  bool closes_sentinel_port = false;            // The Sentinel sets it, and the Listener follows.
  /// The proxy is stopping, and no longer waits for the Sentinels to name its successor.
  bool is_draining = false;
  bool tracks_keys = false;  // Its clients wait to hear of changed and expired keys.

  redis::EventMask events = 0;  // that writes publish; it changes only under a ThreadPause
  consensus::Rules rules{consensus::kOldestServedLevel};  // as of the last reading of the settings
  statemachine::kv::EvictionRule eviction;  // of the settings; it changes like `events`
  Grant common_grant = 0;         // of the settings; it is 0 while the replicas take no grants
  bool refuses_commands = false;  // that must be ordered
  /// The monitors of the whole proxy, and one more during CLIENT PAUSE. Monitors and ClientPause
  /// change it, and the Dispatcher loads it for each command. It publishes nothing.
  std::atomic<std::uint32_t> observers{0};
  /// HealthMonitor stores these two. proxy_health() and Proxy::is_drained() load them on any
  /// thread. They publish nothing.
  alignas(64) std::atomic<Health> health{Health::kStarting};
  std::atomic<bool> is_drained{false};

  alignas(64) Nanos started_at = kNever;
  CommandStatistics statistics{counters};
  SlowLog slow_log;

  // The thread has last heard these figures from the cluster.
  std::uint32_t partitions = 1;  // that the cluster was founded with
  /// A bit for the first partition of each group of replicas, which is that group's place.
  std::uint32_t group_starts = 1;
  bool has_group_at(std::uint32_t place) const { return (group_starts >> place & 1U) != 0; }
  std::uint32_t acceptors = 0;  // 0 while it is not known
  std::uint64_t expiring_keys = 0;
  const consensus::ClusterClock* clock = nullptr;
};

/// Returns the sum of a counter over all threads. Any thread may call it.
inline std::uint64_t total_count(const SharedState& shared, ProxyCounter counter) {
  std::uint64_t sum = 0;
  for (const ThreadState* thread : shared.threads) sum += thread->counters[counter].get();
  return sum;
}

/// Any thread may call it.
inline Health proxy_health(const SharedState& shared) {
  if (shared.is_stopping.load(std::memory_order_relaxed)) return Health::kStopping;
  Health worst = Health::kReady;
  for (const ThreadState* thread : shared.threads) {
    worst = std::max(worst, thread->health.load(std::memory_order_relaxed));
  }
  return worst;
}

/// Load balancers and Sentinel's clients look for a master. To them, an unready proxy is a replica
/// that has lost its master.
inline ReportedRole reported_role(const SharedState& shared) {
  return proxy_health(shared) == Health::kReady ? shared.role_while_ready : ReportedRole{};
}

}  // namespace annulus::proxy
