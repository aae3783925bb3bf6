#include "services/entity/unlisted_maps.h"

namespace annulus::statemachine::entity {

void UnlistedMaps::before_write(const EntityStore& store, std::uint32_t key_class) {
  OfClass& known = classes_[key_class];
  if (known.complete_at == store.hash_of_class(key_class)) return;
  known.complete_at.reset();
  if (!known.names.empty()) known.names.clear();
}

void UnlistedMaps::after_write(const EntityStore& store, std::uint32_t key_class) {
  OfClass& known = classes_[key_class];
  if (known.complete_at && store.rules().catalogs_maps()) {
    known.complete_at = store.hash_of_class(key_class);
  }
}

const UnlistedMaps::Names& UnlistedMaps::names(EntityStore& store, std::uint32_t key_class) {
  CHECK(store.rules().catalogs_maps());
  OfClass& known = classes_[key_class];
  if (known.complete_at) return known.names;
  kv::Collection catalog;
  store.for_each_map(key_class, [&](const EntityName& entity, std::string_view map_name) {
    if (known.names.contains(map_name)) return;
    store.open(catalog, entity, Part::kCatalog);
    if (!catalog.search(map_name).found) known.names.emplace(map_name);
  });
  known.complete_at = store.hash_of_class(key_class);
  return known.names;
}

}  // namespace annulus::statemachine::entity
