#include "statemachine/execution/loading/load_budget.h"

#include <algorithm>

namespace annulus::statemachine {

LoadBudget::LoadBudget(const ExecutionContext& context)
    : context_(context), rooms_(context.services.size()), weights_(context.storage.units.count()) {
  const StorageLink& link = context.storage;
  for (std::size_t id = 1; id < rooms_.size(); ++id) {
    if (link.units.storage(static_cast<std::uint8_t>(id)) == nullptr) continue;
    rooms_[id] = context.services[id]->owned()->room();
  }
  for (std::uint32_t unit = 0; unit < weights_.size(); ++unit) {
    const std::uint64_t at_root = link.root.units[unit].counted_weight(rules());
    std::uint64_t& room = rooms_[service_of(link.units.name(unit))];
    room -= std::min(room, at_root);
    weights_[unit] = weight_in_memory(unit) + at_root;
  }
  renew([](std::uint32_t) { return false; });
}

std::uint64_t LoadBudget::weight_in_memory(std::uint32_t unit) const {
  const ClassId id = context_.storage.units.name(unit);
  if (unit == kSystemUnit || context_.storage.units.is_whole_service(unit)) return 0;
  const ClassStorage& storage = *context_.storage.units.storage(service_of(id));
  return counted_weight(storage.summarize(key_class_of(id), nullptr), rules());
}

/// A room of 0 does not tell how far the state is above its limit, so that one never grows.
void LoadBudget::renew(const std::function<bool(std::uint32_t unit)>& is_loaded) {
  const UnitTable& units = context_.storage.units;
  std::vector<std::uint64_t> freed = rooms_;
  std::vector<std::uint64_t> taken(rooms_.size());
  for (std::uint32_t unit = 0; unit < units.count(); ++unit) {
    const std::uint8_t service = service_of(units.name(unit));
    if (rooms_[service] == 0 || !is_loaded(unit)) continue;
    freed[service] += weights_[unit];
    taken[service] += weight_in_memory(unit);
  }
  budget_ = {};
  for (std::size_t id = 1; id < rooms_.size(); ++id) {
    const auto service = static_cast<std::uint8_t>(id);
    if (units.storage(service) == nullptr) continue;
    budget_.set_room(service, *context_.services[id]->owned(),
                     freed[id] - std::min(freed[id], taken[id]));
  }
}

}  // namespace annulus::statemachine
