// Runs an EntityService in a unit test, on the calling thread, with a clock that the test advances
// by hand. docs/embedding/testing.md has an example.
#pragma once

#include <chrono>
#include <cstdint>
#include <memory>
#include <string>
#include <string_view>
#include <vector>

#include "node/services.h"
#include "statemachine/service_harness.h"

namespace annulus::tools {

class SequentialService;

/// A call that breaks a rule below throws std::invalid_argument.
class EntityHarness {
 public:
  using Time = std::chrono::sys_time<std::chrono::milliseconds>;
  static constexpr Time kStart = std::chrono::sys_days(std::chrono::year(2030) / 1 / 1);

  /// `service` is from entity_service(). `start` is later than the beginning of 1970.
  explicit EntityHarness(const ServiceMaker& service, Time start = kStart,
                         std::uint32_t memory_mb = 64);
  ~EntityHarness();

  statemachine::Answer run(const std::string& command);
  /// Moves the clock forward, never back. It stops at each timer on the way, and runs it. Parked
  /// timers are tried again only at these stops and at the end.
  void advance(std::chrono::milliseconds duration);
  /// Later commands and timers run under this version of the service instead of the newest.
  void set_version(std::uint16_t version);

  Time now() const { return now_; }
  /// The events that an entity still keeps, oldest first.
  std::vector<std::string> events(std::string_view entity);
  /// The total of a counter of Context::count(), or of "timers" or "timer_failures".
  std::uint64_t counter(std::string_view name) const;

 private:
  void move_to(Time time);

  std::unique_ptr<SequentialService> service_;
  Time now_;
};

}  // namespace annulus::tools
