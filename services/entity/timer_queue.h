// The timers of one entity, and the index through which a key class finds the entities whose timers
// are due. Both are collections, so they are hashed, undone and stored like all other state.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "services/entity/entity_store.h"

namespace annulus::statemachine::entity {

class TimerQueue {
 public:
  /// A timer that has failed is parked. Its time then has kParkedBit, so it follows all others. The
  /// remaining bits say when it is tried again, and how often its delay has been doubled.
  struct Timer {
    static constexpr std::uint64_t kParkedBit = EntityRecord::kNeverMs + 1;
    static constexpr std::uint64_t kDoublingsMax = 4;

    bool is_parked() const { return time_ms >= kParkedBit; }
    std::uint64_t retry_ms() const { return (time_ms - kParkedBit) / (kDoublingsMax + 1); }
    /// Returns this timer as it is after a failure at `ordered_ms`.
    Timer parked(std::uint64_t ordered_ms) const;

    std::uint64_t time_ms = 0;  // It is 0 if there is no timer.
    std::uint64_t id = 0;
  };
  struct ParkedChange {
    Timer timer;
    bool is_added = false;
  };

  void open(EntityStore& store, const EntityName& entity);
  void commit();

  Timer first() const;
  std::uint64_t weight() const { return by_time_.weight() + by_id_.weight(); }
  void set(const Timer& timer);
  bool cancel(std::uint64_t id);
  void clear();
  /// The caller passes these on to ClassTimers unless they are undone, and then clears them.
  std::vector<ParkedChange>& parked_changes() { return parked_changes_; }

 private:
  void erase(std::uint64_t rank_by_id, std::uint64_t id);

  kv::Collection by_time_;  // The keys are the time and the id, and the values are empty.
  kv::Collection by_id_;    // It maps the id to the time.
  std::vector<ParkedChange> parked_changes_;
};

/// Lists the first timer of each entity of a key class, and after those every parked timer. It also
/// counts the entities whose timers wait for memory.
class ClassTimers {
 public:
  struct First {
    std::uint64_t time_ms = 0;  // It is 0 if there is no timer.
    std::string entity;
  };
  struct Parked {
    TimerQueue::Timer timer;
    std::string entity;
  };
  /// Listing an entity or a parked timer adds at most this to the state, including the index's own
  /// entry.
  static constexpr std::uint32_t kGrowthBytesMax = 512;

  explicit ClassTimers(EntityStore& store) : store_(store) {}

  First first(std::uint32_t key_class);
  /// Notes the new time of an entity's first timer. Either time may be 0.
  void move(const EntityName& entity, std::uint64_t from_ms, std::uint64_t to_ms);

  /// Returns the parked timer that is to be tried next, if its time has come.
  std::optional<Parked> due_retry(std::uint32_t key_class);
  std::uint64_t parked_count(std::uint32_t key_class);
  void apply(const EntityName& entity, const TimerQueue::ParkedChange& change);

  std::uint64_t waiting_count(std::uint32_t key_class);
  void count_waiting(std::uint32_t key_class, bool begins);

 private:
  EntityStore& store_;
  /// The keys are the time, the id if the timer is parked, and the entity's name.
  kv::Collection index_;
  EntityStore::Key waits_key_;
};

}  // namespace annulus::statemachine::entity
