// One entity while a command works on it. It opens the entity's collections when they are first
// used, and commits them together. A worker reuses these objects, so that it allocates nothing.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string_view>
#include <vector>

#include "services/entity/entity_store.h"
#include "services/entity/event_log.h"
#include "services/entity/invocation.h"
#include "services/entity/map_catalog.h"
#include "services/entity/timer_queue.h"

namespace annulus::statemachine::entity {

/// What a ByteMap refers to.
struct OpenMap {
  OpenMap(Invocation& its_invocation, MapCatalog& its_catalog)
      : invocation(its_invocation), catalog(its_catalog) {}

  void open(EntityStore& store, const EntityName& entity, std::string_view map_name);
  /// An entry is often changed right after it was read, so this tries that entry first.
  kv::Position search(std::string_view key);
  void clear();

  Invocation& invocation;
  MapCatalog& catalog;
  const std::string* checked_shape = nullptr;  // The entries may be used with this shape.
  std::string_view name;                       // It lies in the collection's key.
  std::uint64_t changes = 0;
  std::optional<std::uint64_t> last_read;  // The rank is only a guess.
  kv::Collection items;
};

class OpenEntity {
 public:
  OpenEntity(EntityStore& store, Invocation& invocation, UnlistedMaps& unlisted)
      : store_(store), invocation_(invocation), catalog_(store, name_, unlisted) {}

  /// Begins to work on an entity as the table has it. The name must stay valid.
  void open(const EntityName& name) {
    name_ = name;
    store_.make_key(record_key_, name, Part::kRecord);
    record_ = accepted_ = store_.load<EntityRecord>(record_key_);
  }
  /// Writes all changes to the table, and closes the collections. Then call accept(), or have the
  /// undo log take the changes back and call reject().
  void commit();
  /// Returns a bound on what commit() adds to the state beyond Invocation::item_growth.
  std::int64_t commit_overhead_max() const;
  void accept(ClassTimers& class_timers);
  void reject() {
    record_ = accepted_;
    timers_.parked_changes().clear();
  }
  /// Sets the due timers aside for a while, because there is no room for them. `reason` is 0 or
  /// EntityRecord::kMemoryBit.
  void postpone_timers(ClassTimers& class_timers, std::uint64_t reason);
  /// Sets the due timers aside until the driver's next request.
  void leave_timers_to_driver(ClassTimers& class_timers);
  void resume_timers(ClassTimers& class_timers);
  /// Stores this as EntityRecord::first_timer_ms.
  void mark_timers(ClassTimers& class_timers, std::uint64_t first_timer_ms);
  /// Closes the collections after a read.
  void close() {
    maps_open_ = 0;
    erased_weight_ = 0;
    are_timers_open_ = are_events_open_ = false;
    catalog_.close();
    invocation_.kept_alive.clear();
  }
  /// Removes everything but the numbers that must not repeat.
  void erase();

  const EntityName& name() const { return name_; }
  std::uint64_t now_ms() const { return store_.now_ms(name_.key_class); }
  std::uint64_t correction_ms() const { return store_.correction_ms(name_.key_class); }
  /// Postponed timers are not due.
  bool has_due_timer() const { return is_due(record_.first_timer_ms); }
  bool are_timers_postponed() const { return record_.are_timers_postponed(); }
  bool waits_for_memory() const { return record_.waits_for_memory(); }
  bool may_have_timers() const { return are_timers_open_ || record_.first_timer_ms != 0; }
  bool has_new_events() const { return record_.event_last.get() != accepted_.event_last.get(); }

  EntityService::Context& context() { return context_; }
  Invocation& invocation() { return invocation_; }
  EntityRecord& record() { return record_; }
  const MapCatalog& catalog() const { return catalog_; }
  OpenMap& map(std::string_view map_name);
  TimerQueue& timers();
  EventLog& events();

 private:
  bool is_due(std::uint64_t time_ms) const {
    return time_ms != 0 && time_ms <= store_.ordered_ms(name_.key_class);
  }

  EntityStore& store_;
  Invocation& invocation_;
  EntityService::Context context_{*this};
  EntityName name_;
  MapCatalog catalog_;
  EntityStore::Key record_key_;
  EntityRecord record_;
  EntityRecord accepted_;  // the record before the current invocation
  std::vector<std::unique_ptr<OpenMap>> maps_;
  std::size_t maps_open_ = 0;
  /// Invocation::item_growth includes the removal of these items, but erase() has committed it.
  std::uint64_t erased_weight_ = 0;
  bool are_timers_open_ = false;
  bool are_events_open_ = false;
  TimerQueue timers_;
  EventLog events_{record_};
};

}  // namespace annulus::statemachine::entity
