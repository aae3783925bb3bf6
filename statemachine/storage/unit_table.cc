#include "statemachine/storage/unit_table.h"

#include <algorithm>

namespace annulus::statemachine {

UnitTable::UnitTable(std::span<Service* const> services) {
  for (std::size_t id = 1; id < services.size(); ++id) {
    if (services[id] == nullptr) continue;
    const auto service = static_cast<std::uint8_t>(id);
    OwnedService* const owned = services[id]->owned();
    Range& range = services_[id];
    range.first = count();
    range.storage = owned == nullptr ? nullptr : owned->class_storage();
    range.classes = range.storage == nullptr ? 0 : owned->key_classes();
    for (std::uint32_t i = 0; i < range.classes; ++i) names_.push_back(class_id(service, i));
    if (range.classes == 0) names_.push_back(class_id(service, kWhole));
  }
}

std::optional<std::uint32_t> UnitTable::find(ClassId name) const {
  const std::uint32_t unit = unit_of(name);
  return names_[unit] == name ? std::optional(unit) : std::nullopt;
}

std::pair<std::uint32_t, std::uint32_t> UnitTable::between(ClassId first, ClassId last) const {
  if (const std::uint32_t unit = unit_of(first); first == last && names_[unit] == first) {
    return {unit, unit + 1};
  }
  return {static_cast<std::uint32_t>(std::ranges::lower_bound(names_, first) - names_.begin()),
          static_cast<std::uint32_t>(std::ranges::upper_bound(names_, last) - names_.begin())};
}

std::string UnitTable::describe(ClassId name) {
  if (name == kSystemClass) return "the cached answers of long commands";
  const std::string service = "service " + std::to_string(service_of(name));
  if (key_class_of(name) == kWhole) return service;
  return "key class " + std::to_string(key_class_of(name)) + " of " + service;
}

}  // namespace annulus::statemachine
