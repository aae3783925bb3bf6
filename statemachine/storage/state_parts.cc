#include "statemachine/storage/state_parts.h"

#include <string>

namespace annulus::statemachine {

SegmentStore* StateParts::store(std::uint32_t service) const {
  if (service >= services.size() || services[service] == nullptr) return nullptr;
  return &services[service]->segments();
}

void StateParts::clear() const {
  engine.clear();
  for (Service* service : services) {
    if (service != nullptr) service->segments().clear();
  }
}

/// The service checks the segment at once, while it is in the cache.
Status StateParts::install(std::uint8_t service, std::span<const std::byte> segment) const {
  SegmentStore* const segments = store(service);
  if (segments == nullptr) {
    return Error{"it has state of service " + std::to_string(service) +
                 ", which this replica does not run"};
  }
  if (Status sound = segments->verify(segment); !sound) return sound;
  const std::optional<SegmentId> id = segments->install(segment);
  if (!id) {
    return Error{"service " + std::to_string(service) + " has too little memory for its state"};
  }
  return services[service]->on_segment_installed(*id);
}

Status StateParts::adopt(std::uint32_t service) const {
  return store(service) == nullptr ? Status() : services[service]->on_segments_installed();
}

void StateParts::make_empty() const {
  clear();
  for (Service* service : services) {
    if (service != nullptr) CHECK(service->on_segments_installed().ok());
  }
}

}  // namespace annulus::statemachine
