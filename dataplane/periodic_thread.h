// A background thread that repeats a task until it is destroyed, such as rereading a file.
#pragma once

#include <chrono>
#include <condition_variable>
#include <functional>
#include <mutex>
#include <string>
#include <thread>
#include <utility>

#include "dataplane/threads.h"

namespace annulus::dataplane {

/// Declare it after the members that the task uses, so that it ends before they do.
class PeriodicThread {
 public:
  PeriodicThread() = default;
  PeriodicThread(const PeriodicThread&) = delete;
  PeriodicThread& operator=(const PeriodicThread&) = delete;
  ~PeriodicThread() {
    {
      const std::lock_guard lock(mutex_);
      stopping_ = true;
    }
    stop_requested_.notify_one();
    if (thread_.joinable()) thread_.join();
  }

  /// Waits for `interval` before each run. `name` and `purpose` are those of start_thread().
  Status start(const std::string& name, const std::string& purpose,
               std::chrono::milliseconds interval, std::function<void()> task) {
    return start_background_thread(thread_, name, purpose, [this, interval, run = std::move(task)] {
      std::unique_lock lock(mutex_);
      while (!stop_requested_.wait_for(lock, interval, [this] { return stopping_; })) run();
    });
  }

 private:
  std::mutex mutex_;
  std::condition_variable stop_requested_;
  bool stopping_ = false;  // guarded by mutex_
  std::thread thread_;
};

}  // namespace annulus::dataplane
