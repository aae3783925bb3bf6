#include "node/entities/service_gauges.h"

#include "services/entity/entity_counters.h"

namespace annulus::tools {

void ServiceGauges::update(const std::string& service,
                           const statemachine::EntityCounters& counters) {
  for (const auto& [name, total] : counters.totals()) {
    set(std::string(kServiceCountStage) + service, name, total);
  }
  counters.consumer_lags().update(lags_[service]);
  for (const auto& [consumer, lag] : lags_[service]) {
    set(std::string(kConsumerLagStage) + service, consumer, lag);
  }
  stalled_[service] = counters.stalled_timers().total();
  statemachine::StalledTimers::Figures sum;
  for (const auto& [name, figures] : stalled_) {
    sum.parked_timers += figures.parked_timers;
    sum.waiting_entities += figures.waiting_entities;
  }
  set(kParkedTimersGauge.stage, kParkedTimersGauge.name, sum.parked_timers);
  set(kTimersLackMemoryGauge.stage, kTimersLackMemoryGauge.name, sum.waiting_entities);
}

void ServiceGauges::set(const std::string& stage, const std::string& name, std::uint64_t figure) {
  std::shared_ptr<dataplane::Counter>& value = values_[{stage, name}];
  if (value == nullptr) {
    value = std::make_shared<dataplane::Counter>();
    registry_.add({label_, stage, name, [value] { return value->get(); }});
  }
  value->set(figure);
}

}  // namespace annulus::tools
