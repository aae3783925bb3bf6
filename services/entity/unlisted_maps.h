// Finds the names of the maps that no MapCatalog lists, for the deletion of an entity. That takes a
// scan of the key class, so the result is cached with the class's hash. A write that can add no
// such map carries the cache over to the new hash. Any other change, such as a load, ends it.
// The cache is no part of the state. Only the worker that is writing a class uses its part.
#pragma once

#include <array>
#include <cstdint>
#include <functional>
#include <optional>
#include <set>
#include <string>
#include <string_view>

#include "services/entity/entity_store.h"

namespace annulus::statemachine::entity {

class UnlistedMaps {
 public:
  using Names = std::set<std::string, std::less<>>;

  /// These two enclose each write to a class. The other methods are called between them.
  void before_write(const EntityStore& store, std::uint32_t key_class);
  void after_write(const EntityStore& store, std::uint32_t key_class);

  /// The result may also have names that are no longer used.
  const Names& names(EntityStore& store, std::uint32_t key_class);
  /// A later scan within this write would miss the map, and a rollback may bring it back.
  void on_removed(std::uint32_t key_class, std::string_view map_name) {
    classes_[key_class].names.emplace(map_name);
  }

 private:
  struct alignas(64) OfClass {
    std::optional<ContentHash> complete_at;
    Names names;
  };

  std::array<OfClass, kv::kKeyClasses> classes_;
};

}  // namespace annulus::statemachine::entity
