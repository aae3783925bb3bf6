// The latest events of one entity, in a list. Each item is the check of the cursor before the
// event, followed by the event. The entity's record has the number of the last one. A sorted
// collection has the number of the next event that each consumer needs, and its holder.
#pragma once

#include <cstdint>
#include <optional>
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
    store_ = &store;
    entity_ = entity;
    are_consumers_open_ = false;
  }
  void commit() {
    items_.commit();
    if (are_consumers_open_) consumers_.commit();
  }

  std::uint64_t weight() const { return items_.weight(); }
  void append(std::string_view event, std::uint64_t now_ms);
  void keep(std::uint32_t count);
  /// Drops all events, the consumers and the limit, and makes every cursor into them too late.
  void clear(std::uint64_t now_ms);
  /// Answers read_events_request().
  EntityService::Reply read(EventCursor from, std::uint32_t count_max) const;
  /// These three answer the requests of a consumer. The holders are 0 if a request has none.
  EntityService::Reply read_as(std::string_view consumer, std::uint64_t holder, EventCursor from);
  EntityService::Reply acknowledge(std::string_view consumer, const Holders& holders,
                                   EventCursor cursor);
  EntityService::Reply remove_consumer(std::string_view consumer, std::uint64_t holder);
  bool has_consumer(std::string_view consumer) { return find(consumer).has_value(); }
  /// Calls `visit` with each consumer's name, and the number of events that it has to acknowledge.
  template <typename Visit>
  void for_each_lag(const Visit& visit) {
    for (std::uint64_t rank = 0; record_.has_consumers() && rank < consumers().size(); ++rank) {
      const kv::Item consumer = consumers_.at(rank);
      visit(consumer.key, end() - decode(consumer.value).next);
    }
  }

 private:
  /// A holder of 0 is not stored.
  struct Consumer {
    u64le next{};
    u64le holder{};
  };

  static Consumer decode(std::string_view value);
  std::optional<Consumer> find(std::string_view consumer);
  EntityService::Reply refuse_other_holder(std::uint64_t holder, EventCursor cursor) const;
  std::uint64_t end() const { return record_.event_last + 1; }
  std::uint64_t oldest() const { return end() - items_.size(); }
  kv::Collection& consumers();
  std::optional<EntityService::Reply> resolve(EventCursor& cursor) const;
  void trim();
  std::uint64_t check_before(std::uint64_t rank) const;

  EntityRecord& record_;
  EntityStore* store_ = nullptr;
  EntityName entity_;
  kv::Collection items_;
  kv::Collection consumers_;
  bool are_consumers_open_ = false;
  std::string item_;
};

}  // namespace annulus::statemachine::entity
