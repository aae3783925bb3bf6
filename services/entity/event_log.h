// The latest events of one entity, in a list. Each item is the check of the cursor before the
// event, followed by the event. The entity's record has the number of the last one.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "services/entity/entity_protocol.h"
#include "services/entity/entity_store.h"
#include "statemachine/entity_service.h"

namespace annulus::statemachine::entity {

class EventLog {
 public:
  explicit EventLog(EntityRecord& record) : record_(record) {}

  void open(EntityStore& store, const EntityName& entity) {
    store.open(items_, entity, Part::kEvents);
  }
  void commit() { items_.commit(); }

  std::uint64_t weight() const { return items_.weight(); }
  void append(std::string_view event, std::uint64_t now_ms);
  void keep(std::uint32_t count);
  /// Drops all events and the limit, and makes every cursor into them too late.
  void clear(std::uint64_t now_ms);
  /// Answers read_events_request().
  EntityService::Reply read(EventCursor from, std::uint32_t count_max) const;

 private:
  void trim();
  std::uint64_t check_before(std::uint64_t rank) const;

  EntityRecord& record_;
  kv::Collection items_;
  std::string item_;
};

}  // namespace annulus::statemachine::entity
