// Knows which timers of one entity service are running and which are to be skipped, so that an
// operator can get past an on_timer() that crashes or loops. Skipping the command would not help,
// because the next one runs the same timer. Any thread may use it.
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "dataplane/lock_free/seqlock.h"
#include "statemachine/batch/command_sequence.h"

namespace annulus::statemachine {

struct RunningTimer {
  /// Its name in `skip` is this, followed by hash() in 16 hexadecimal digits.
  static constexpr std::string_view kSkipMark = "timer:";

  /// It covers the time, so that earlier timers with the same id are still replayed.
  std::uint64_t hash() const;

  std::string entity;
  std::uint64_t id = 0;
  std::uint64_t time_ms = 0;
};

class TimerGuard {
 public:
  /// Takes the timers from the service's `skip`. Call it before any command is executed.
  void add_skipped(std::span<const std::string> skip);

  /// Returns false if the timer is to be skipped. Call end() in both cases, unless an exception is
  /// ending the process. `command` runs the timer, and is null if it has no header.
  bool begin(std::uint32_t worker, const CommandHeader* command, std::string_view entity,
             std::uint64_t id, std::uint64_t time_ms);
  void end(std::uint32_t worker);

  /// Returns the timer that this command is running, if there is one.
  std::optional<RunningTimer> running_in(const CommandHeader* command);
  /// Returns the timer that this thread is running, or null. Signal handlers may call it.
  static const RunningTimer* of_this_thread() { return of_this_thread_; }

 private:
  /// What other threads see of a worker's timer.
  struct Shown {
    std::optional<WriteName> command;  // It is empty between timers.
    std::uint64_t id = 0;
    std::uint64_t time_ms = 0;
    std::size_t entity_bytes = 0;
    std::array<char, 256> entity{};
  };
  struct alignas(64) Slot {
    RunningTimer timer;               // Only the worker's thread uses it.
    dataplane::Seqlock<Shown> shown;  // Only the worker changes it, so no change is left out.
  };

  static inline thread_local const RunningTimer* of_this_thread_ = nullptr;

  std::array<Slot, 64> slots_;  // by worker
  std::vector<std::uint64_t> skipped_;
};

}  // namespace annulus::statemachine
