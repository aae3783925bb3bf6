// Lists the maps of one entity with their shapes (statemachine/entity_encoding.h), so that a wrong
// type is noticed, and a deletion finds all maps. A map is listed from its first entry until it is
// empty again. One that got its first entry below level 6 is left to UnlistedMaps.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "services/entity/entity_store.h"
#include "services/entity/unlisted_maps.h"

namespace annulus::statemachine::entity {

/// Each change goes to the table at once, because UnlistedMaps may read any catalog of the class.
class MapCatalog {
 public:
  /// `entity` may change while the catalog is closed. It opens when it is used.
  MapCatalog(EntityStore& store, const EntityName& entity, UnlistedMaps& unlisted)
      : store_(store), entity_(entity), unlisted_(unlisted) {}
  void close() { is_open_ = false; }

  bool is_active() const { return store_.rules().catalogs_maps(); }
  std::optional<std::string_view> shape_of(std::string_view map_name) {
    return shapes().find(map_name);
  }
  /// It may return false for a large catalog, whatever that lists.
  bool certainly_lists(std::string_view map_name, std::string_view shape) {
    return shapes().has_packed({map_name, shape});
  }
  void add(std::string_view map_name, std::string_view shape);
  /// The map, which need not be listed, has lost its last entry.
  void remove(std::string_view map_name);
  /// Includes all maps of the entity. The other names differ between replicas.
  std::vector<std::string> possible_names();

 private:
  kv::Collection& shapes();

  EntityStore& store_;
  const EntityName& entity_;
  UnlistedMaps& unlisted_;
  bool is_open_ = false;
  kv::Collection shapes_;
};

}  // namespace annulus::statemachine::entity
