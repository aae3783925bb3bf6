// Keeps the commands for which all workers of a replica have waited in the registry, where metrics,
// `annulus top` and INFO find them; see wait_gauge_names.h. One thread at a time uses it.
#pragma once

#include <chrono>
#include <cstdint>
#include <map>
#include <memory>
#include <string>

#include "dataplane/counters.h"
#include "statemachine/execution/worker/wait_causes.h"

namespace annulus::tools {

class WaitGauges {
 public:
  /// The registry outlives this.
  WaitGauges(const std::string& replica, dataplane::Registry& registry);
  WaitGauges(const WaitGauges&) = delete;
  WaitGauges& operator=(const WaitGauges&) = delete;
  ~WaitGauges();

  /// A cause that is no longer listed loses its gauges.
  void update(const statemachine::WorkerCounters& counters,
              std::span<const statemachine::Cause> causes);

 private:
  using Value = std::shared_ptr<dataplane::Counter>;
  struct Shown {
    std::string label;  // The registry removes gauges by their node, so each cause has its own.
    Value count;
    Value nanos;
  };

  Value add(const std::string& label, const char* stage, const std::string& name);

  dataplane::Registry& registry_;
  Shown total_;
  Value recent_ppm_;
  std::map<std::string, Shown> causes_;
  std::uint64_t causes_added_ = 0;
  std::chrono::steady_clock::time_point second_began_ = std::chrono::steady_clock::now();
  std::uint64_t nanos_before_second_ = 0;
};

}  // namespace annulus::tools
