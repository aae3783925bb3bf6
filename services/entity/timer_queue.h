// The timers of one entity, and the index through which a key class finds the entities whose timers
// are due. Both are collections, so they are hashed, undone and stored like all other state.
#pragma once

#include <cstdint>
#include <string>

#include "services/entity/entity_store.h"

namespace annulus::statemachine::entity {

class TimerQueue {
 public:
  struct Timer {
    std::uint64_t time_ms = 0;  // It is 0 if there is no timer.
    std::uint64_t id = 0;
  };

  void open(EntityStore& store, const EntityName& entity);
  void commit();

  Timer first() const;
  std::uint64_t weight() const { return by_time_.weight() + by_id_.weight(); }
  void set(const Timer& timer);
  bool cancel(std::uint64_t id);
  void clear();

 private:
  void erase(std::uint64_t rank_by_id, std::uint64_t id);

  kv::Collection by_time_;  // The keys are the time and the id, and the values are empty.
  kv::Collection by_id_;    // It maps the id to the time.
};

/// Lists the first timer of each entity of a key class.
class ClassTimers {
 public:
  struct First {
    std::uint64_t time_ms = 0;  // It is 0 if there is no timer.
    std::string entity;
  };
  /// Listing an entity adds at most this to the state, including the index's own entry.
  static constexpr std::uint32_t kGrowthBytesMax = 512;

  explicit ClassTimers(EntityStore& store) : store_(store) {}

  First first(std::uint32_t key_class);
  /// Notes the new time of an entity's first timer. Either time may be 0.
  void move(const EntityName& entity, std::uint64_t from_ms, std::uint64_t to_ms);

 private:
  EntityStore& store_;
  kv::Collection index_;  // The keys are the time and the entity's name.
};

}  // namespace annulus::statemachine::entity
