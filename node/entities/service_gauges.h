// Keeps the counters of a replica's entity services in the registry, where the metrics find them. A
// service names its counters as it runs, so update() adds them. One thread at a time uses it.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <string_view>
#include <utility>

#include "dataplane/counters.h"
#include "recovery/gauge_names.h"
#include "services/entity/stalled_timers.h"

namespace annulus::statemachine {
class EntityCounters;
}

namespace annulus::tools {

/// The stage of such a gauge is this, followed by the name of the service.
constexpr std::string_view kServiceCountStage = "counts.";
/// The stage of a consumer's lag is this, followed by the name of the service.
constexpr std::string_view kConsumerLagStage = "lags.";
// These are sums over all entity services.
constexpr recovery::GaugeName kParkedTimersGauge{"entities", "parked_timers"};
constexpr recovery::GaugeName kTimersLackMemoryGauge{"entities", "waiting_for_memory"};

class ServiceGauges {
 public:
  /// The registry outlives this.
  ServiceGauges(const std::string& replica, dataplane::Registry& registry)
      : label_(replica + ".counts"), registry_(registry) {}
  ServiceGauges(const ServiceGauges&) = delete;
  ServiceGauges& operator=(const ServiceGauges&) = delete;
  ~ServiceGauges() { registry_.remove(label_); }

  void update(const std::string& service, const statemachine::EntityCounters& counters);

 private:
  void set(const std::string& stage, const std::string& name, std::uint64_t figure);

  const std::string label_;
  dataplane::Registry& registry_;
  /// A reader of the registry may use a value after the replica has ended.
  std::map<std::pair<std::string, std::string>, std::shared_ptr<dataplane::Counter>> values_;
  std::map<std::string, std::map<std::string, std::uint64_t, std::less<>>> lags_;  // by service
  std::map<std::string, statemachine::StalledTimers::Figures> stalled_;            // by service
};

}  // namespace annulus::tools
