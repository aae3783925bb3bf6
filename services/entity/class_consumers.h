// The entities of a key class that have consumers, so that their lags can be measured without a
// scan of the class. One worker uses it.
#pragma once

#include <cstdint>
#include <string>

#include "services/entity/entity_store.h"

namespace annulus::statemachine::entity {

class ClassConsumers {
 public:
  explicit ClassConsumers(EntityStore& store) : store_(store) {}

  /// size() and at() concern the class that was opened last.
  void open(std::uint32_t key_class) {
    store_.open(index_, {"", key_class}, Part::kClassConsumers);
  }
  std::uint64_t size() const { return index_.size(); }
  std::string_view at(std::uint64_t rank) const { return index_.key_at(rank).substr(1); }
  void set(const EntityName& entity, bool has_consumers) {
    open(entity.key_class);
    // The name of an entity may be empty, and the key of an item may not.
    const std::string key = std::string("e").append(entity.text);
    CHECK(has_consumers ? index_.put(key, "") : index_.remove(key));
    index_.commit();
  }

 private:
  EntityStore& store_;
  kv::Collection index_;
};

}  // namespace annulus::statemachine::entity
