// Reports each command on which a replica's worker spends more than a second, in the log and in the
// registry. It has a thread of its own, because the worker may hold up every stage of its core, and
// the main thread when that waits for the core.
#pragma once

#include <atomic>
#include <chrono>
#include <condition_variable>
#include <functional>
#include <memory>
#include <mutex>
#include <optional>
#include <string>
#include <string_view>
#include <thread>
#include <vector>

#include "dataplane/counters.h"
#include "statemachine/execution/worker/call_trace.h"

namespace annulus::tools {

/// A slow command is a gauge of the node "REPLICA.WORKER", where workers count from 1. Its name
/// describes the command, and its value is the time in milliseconds. It has the first stage while
/// the command runs, and the second for a minute after that, so that no scrape misses it.
constexpr std::string_view kSlowCommandStage = "slow_command";
constexpr std::string_view kEndedSlowCommandStage = "slow_command_ended";

class SlowCommandWatch {
 public:
  /// The traces and the registry outlive the watch.
  SlowCommandWatch(std::string node, const std::vector<const statemachine::CallTrace*>& traces,
                   dataplane::Registry& registry);
  SlowCommandWatch(const SlowCommandWatch&) = delete;
  SlowCommandWatch& operator=(const SlowCommandWatch&) = delete;
  ~SlowCommandWatch();

  /// The thread also calls `on_check`, if there is one, ten times a second.
  Status start(std::function<void()> on_check = {});

 private:
  using Duration = std::chrono::milliseconds;

  struct Worker {
    const statemachine::CallTrace* trace = nullptr;
    std::string label;  // in the registry
    std::optional<statemachine::CallTrace::Position> position;
    Duration spent{};     // at that position
    Duration log_at{};    // when `spent` reaches this
    std::string command;  // empty until the step is known to be slow
    std::string skip_name;
    std::string timer;  // the advice, if the command is running a timer
    /// The value of its gauge, which may outlive the watch. It publishes nothing else.
    std::shared_ptr<std::atomic<std::uint64_t>> shown_ms;
    std::string shown_name;  // empty if it has no gauge
    Duration shown_for{};    // since the command ended
  };

  void run();
  void check(Worker& worker, Duration elapsed);
  static void identify(Worker& worker);
  void report_running(Worker& worker);
  void report_end(Worker& worker);
  void show(Worker& worker, std::string_view stage, const std::string& name);

  const std::string node_;
  dataplane::Registry& registry_;
  std::vector<Worker> workers_;  // the watch's thread only
  std::function<void()> on_check_;
  std::mutex mutex_;
  std::condition_variable stop_requested_;
  bool stopping_ = false;  // guarded by mutex_
  std::thread thread_;
};

}  // namespace annulus::tools
