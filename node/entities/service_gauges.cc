#include "node/entities/service_gauges.h"

#include "services/entity/entity_counters.h"

namespace annulus::tools {

void ServiceGauges::update(const std::string& service,
                           const statemachine::EntityCounters& counters) {
  for (const auto& [name, total] : counters.totals()) {
    std::shared_ptr<dataplane::Counter>& value = values_[{service, name}];
    if (value == nullptr) {
      value = std::make_shared<dataplane::Counter>();
      registry_.add({label_, std::string(kServiceCountStage) + service, name,
                     [value] { return value->get(); }});
    }
    value->set(total);
  }
}

}  // namespace annulus::tools
