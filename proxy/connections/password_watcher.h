// Follows a password file, so that a running proxy takes the password that it would take after a
// restart. A thread reads the file four times a second, and the proxy's first thread picks up a
// change. A file that cannot be used leaves the previous password in place, with a warning.
#pragma once

#include <atomic>
#include <memory>
#include <mutex>
#include <optional>
#include <string>

#include "dataplane/periodic_thread.h"
#include "dataplane/result.h"

namespace annulus::proxy {

class PasswordWatcher {
 public:
  /// `password` is what the proxy has read from `path` at its start.
  static Result<std::unique_ptr<PasswordWatcher>> start(const std::string& path,
                                                        const std::string& password);

  /// Returns the password if it has changed since the last call. One thread only.
  std::optional<std::string> take_change() {
    if (!has_changed_.load(std::memory_order_relaxed)) return std::nullopt;
    const std::lock_guard lock(mutex_);
    has_changed_.store(false, std::memory_order_relaxed);
    return password_;
  }
  /// Any thread may ask whether the file cannot be used.
  bool is_failing() const { return is_failing_.load(std::memory_order_relaxed); }

 private:
  PasswordWatcher(std::string path, std::string password)
      : path_(std::move(path)), password_(std::move(password)) {}
  void reread();

  const std::string path_;
  std::mutex mutex_;
  std::string password_;  // The watching thread changes it under the mutex.
  /// reread() sets it and take_change() clears it, both under the mutex. It publishes nothing.
  std::atomic<bool> has_changed_{false};
  /// reread() stores it, and is_failing() loads it. It publishes nothing.
  std::atomic<bool> is_failing_{false};

  // The watching thread.
  std::string last_read_;
  std::string failure_;  // as it was reported last
  dataplane::PeriodicThread thread_;
};

}  // namespace annulus::proxy
