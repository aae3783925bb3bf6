// Keeps the clocks of entity services current. Replicas cannot tell from the order that time has
// passed since the last tick, so the coordinator orders a command that can read such a clock only
// behind a tick that is at most kTickAgeMax older than the command's arrival. While a value waits,
// the gate asks the replicas' drivers for a tick. The coordinator owns it.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <vector>

#include "consensus/clock/host_clock.h"
#include "consensus/side_role.h"

namespace annulus::consensus {

/// Looks into values for the gate. Each service that needs ticks has one clock.
class TickReader {
 public:
  virtual ~TickReader() = default;
  virtual std::size_t clocks() const = 0;
  /// Returns the latest calendar time to which the value moves the clock, or 0 if it has no tick.
  virtual std::int64_t tick_ms(std::span<const std::byte> value, std::size_t clock) = 0;
  /// Returns true if a command of the value may read the clock.
  virtual bool reads_clock(std::span<const std::byte> value, std::size_t clock) = 0;
};

class TickGate final : public SideRole {
 public:
  static constexpr Nanos kTickAgeMax = 100 * kMillisecond;
  static constexpr Nanos kRequestInterval = 30 * kMillisecond;

  struct Options {
    std::shared_ptr<TickReader> reader;  // Without one, no value waits.
    const HostClock* host = &system_host_clock();
  };
  /// A value that is next in its proposer's stream.
  struct Candidate {
    std::span<const std::byte> bytes;
    Endpoint from;
    std::int64_t arrived_us = 0;  // from arrival_us()
  };

  /// `configuration` outlives it.
  TickGate(const Configuration& configuration, Options options);

  /// Notes what a driver's ClockAsk says, and leaves every frame to the other roles.
  bool on_frame(const Received& in, Nanos now, Effects& effects) override;
  Nanos deadline() const override { return wants_tick_ ? request_at_ : kNever; }

  /// The time of a turn will not do, because the process may have been paused since it was read.
  std::int64_t arrival_us() const { return clocks_.empty() ? 0 : options_.host->steady_us(); }
  bool admits(const Candidate& value) {
    return clocks_.empty() || value.arrived_us <= all_current_until_us_ || admits_late(value);
  }
  void on_proposed(const Candidate& value, Instance instance) {
    if (!clocks_.empty()) note_ticks(value, instance);
  }
  /// A tick counts only once it is decided, because the next coordinator could lose it and still
  /// recover the command behind it. Returns true if the waiting values must be offered again.
  bool on_decided(Instance decided_below);
  void request_ticks(Nanos now, Effects& effects);
  /// Call it when a term ends.
  void clear();

 private:
  static constexpr std::int64_t kLongAgo = INT64_MIN;

  /// The times are the latest arrivals that a tick admits.
  struct Clock {
    std::int64_t current_until_us = kLongAgo;
    /// The oldest tick that is not decided yet.
    std::optional<Instance> awaited;
    std::int64_t awaited_until_us = kLongAgo;
    /// The newest tick.
    Instance proposed{};
    std::int64_t proposed_until_us = kLongAgo;
  };
  struct Driver {
    std::uint64_t epoch = 0;
    /// This machine is ahead of the driver by so much. Until the driver has reported it, the clocks
    /// are taken to agree, because ticks are delayed most just after a restart.
    std::int64_t skew_ms = 0;
  };

  std::optional<std::size_t> driver_at(const Endpoint& endpoint) const;
  bool admits_late(const Candidate& value);
  void note_ticks(const Candidate& value, Instance instance);
  std::int64_t creation_us(std::int64_t tick_ms, const Driver& driver,
                           std::int64_t arrived_us) const;

  const Configuration& configuration_;
  const Options options_;
  std::vector<Clock> clocks_;
  std::vector<Driver> drivers_;  // by the index of their learners
  std::int64_t all_current_until_us_ = kLongAgo;
  bool has_waiting_ = false;
  bool wants_tick_ = false;
  Nanos request_at_ = 0;
  std::size_t next_driver_ = 0;
};

}  // namespace annulus::consensus
