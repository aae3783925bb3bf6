#include "services/entity/map_catalog.h"

#include <utility>

namespace annulus::statemachine::entity {

kv::Collection& MapCatalog::shapes() {
  CHECK(is_active());
  if (!std::exchange(is_open_, true)) store_.open(shapes_, entity_, Part::kCatalog);
  return shapes_;
}

void MapCatalog::add(std::string_view map_name, std::string_view shape) {
  shapes().put(map_name, shape);
  shapes_.commit();
}

void MapCatalog::remove(std::string_view map_name) {
  if (!is_active()) return;
  if (!shapes().remove(map_name)) unlisted_.on_removed(entity_.key_class, map_name);
  shapes_.commit();
}

std::vector<std::string> MapCatalog::possible_names() {
  std::vector<std::string> names;
  for (std::uint64_t i = 0; i < shapes().size(); ++i) names.emplace_back(shapes_.key_at(i));
  const UnlistedMaps::Names& others = unlisted_.names(store_, entity_.key_class);
  names.insert(names.end(), others.begin(), others.end());
  return names;
}

}  // namespace annulus::statemachine::entity
