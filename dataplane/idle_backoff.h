// Lets the cores of a cluster on one machine sleep while no client uses it. Heartbeats never stop,
// so a core cannot tell from its own work whether the cluster is idle. Instead the cores that run
// proxies and workers count their activity in memory that all cores share.
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "dataplane/result.h"
#include "dataplane/stage.h"

namespace annulus::dataplane {

/// Readers only look for a change, so the atomics publish nothing.
struct ActivityCounts {
  /// A proxy has served a connection, so a command may be on its way.
  std::atomic<std::uint64_t> requests{0};
  /// A replica has executed something.
  std::atomic<std::uint64_t> executions{0};
};

/// A process's access to the counts. By itself it shares them only among that process's cores.
struct SharedActivity {
  virtual ~SharedActivity() = default;
  /// Makes a change of `own` show in `shared` soon. Any core may call it, and it never blocks.
  virtual void publish() {}

  ActivityCounts own;
  ActivityCounts* shared = &own;
};

/// Maps the file DIRECTORY/activity, which is created if needed, to share it between processes.
Result<std::shared_ptr<SharedActivity>> map_activity(const std::string& directory);

/// Decides for one core how long it may sleep. It belongs to that core.
class IdleBackoff {
 public:
  /// How long cores poll as usual after an execution.
  static constexpr Nanos kAwakeFor = 100 * kMillisecond;
  /// How long sleeps are short after a proxy has served a connection.
  static constexpr Nanos kAlertFor = 10 * kMillisecond;
  static constexpr Nanos kAlertSleep = 200 * kMicrosecond;
  /// This is about what the first command after a pause waits.
  static constexpr Nanos kIdleSleep = 5 * kMillisecond;

  /// `stages` are those of the core. All arguments outlive it.
  IdleBackoff(SharedActivity& activity, const std::vector<Stage*>& stages, Nanos now);

  /// Call it after each turn in which a stage had work.
  void note_work(Nanos now);
  /// How long the core may sleep after a turn without work; 0 while the cluster is in use.
  Nanos sleep_time(Nanos now);

 private:
  struct Source {
    const Stage* stage;
    std::atomic<std::uint64_t>* count;
    std::uint64_t turns;  // for users
    Nanos quiet_until = 0;
  };

  SharedActivity& activity_;
  std::vector<Source> sources_;
  std::uint64_t requests_;
  std::uint64_t executions_;
  Nanos awake_until_;
  Nanos alert_until_ = 0;
};

}  // namespace annulus::dataplane
