// Says under which keys of a KvTable the parts of an entity lie, and opens them for one worker. A
// key consists of a hash tag that selects the entity's key class, the kind of the part, the length
// of the entity's name, that name, and the name of a map. These bytes are stored.
#pragma once

#include <array>
#include <cstdint>
#include <cstring>
#include <functional>
#include <string_view>

#include "services/kv/collections/collection.h"
#include "services/kv/table/kv_table.h"

namespace annulus::statemachine::entity {

enum class Part : std::uint8_t {
  kRecord = 1,        // an EntityRecord
  kMap = 2,           // one of the author's maps
  kEvents = 3,        // see EventLog
  kTimersByTime = 4,  // see TimerQueue
  kTimersById = 5,
  kClassTimers = 6,      // see ClassTimers; the entity's name is empty
  kCatalog = 7,          // see MapCatalog
  kTimerDebt = 8,        // see TimerDebt; the entity's name is empty
  kConsumers = 9,        // see EventLog
  kClassConsumers = 10,  // see ClassConsumers; the entity's name is empty
  kClassWaits = 11,      // see ClassTimers; the entity's name is empty
};

struct EntityName {
  std::string_view text;
  std::uint32_t key_class = 0;
};

/// What an entity has besides its collections.
struct EntityRecord {
  /// With this bit, `first_timer_ms` says when the entity's postponed timers are tried again.
  static constexpr std::uint64_t kPostponedBit = std::uint64_t{1} << 63U;
  /// Postponed timers with this bit too wait for memory. The others only wait for the driver.
  static constexpr std::uint64_t kMemoryBit = std::uint64_t{1} << 62U;
  /// No timer is later than this. It is also `first_timer_ms` if all timers are parked.
  static constexpr std::uint64_t kNeverMs = kPostponedBit - 1;
  /// This bit of `event_limit` saves the events of other entities the search for consumers.
  static constexpr std::uint64_t kConsumersBit = std::uint64_t{1} << 63U;

  u64le id_last{};
  u64le random_draws{};
  u64le first_timer_ms{};  // It is 0 if there is no timer.
  u64le event_last{};
  u64le event_check{};  // of the cursor behind the last event
  u64le event_limit{};  // It is 0 for the default, and otherwise 1 more than the log keeps.

  bool has_consumers() const { return event_limit >= kConsumersBit; }
  bool are_timers_postponed() const { return first_timer_ms >= kPostponedBit; }
  bool waits_for_memory() const { return first_timer_ms >= (kPostponedBit | kMemoryBit); }
  /// The time under which ClassTimers lists the entity.
  std::uint64_t listed_ms() const {
    return are_timers_postponed() ? first_timer_ms % kMemoryBit : first_timer_ms.get();
  }
};

class EntityStore {
 public:
  struct Key {
    /// The tag, the part, the length of the entity's name, and both names.
    static constexpr std::size_t kBytesMax = 5 + 1 + 1 + 2 * UINT8_MAX;

    kv::Bytes bytes() const { return kv::Bytes(memory).first(size); }

    std::uint64_t hash = 0;
    std::size_t size = 0;
    std::array<std::byte, kBytesMax> memory{};
  };

  EntityStore(kv::KvTable& table, kv::KvTable::Owner& owner) : table_(table), owner_(owner) {}

  /// Timers count on the ordered clock, which a correction of the time does not move.
  std::uint64_t ordered_ms(std::uint32_t key_class) const { return table_.clocks()[key_class].now; }
  /// Returns the sum of all corrections, by which calendar time is ahead of the ordered clock. It
  /// wraps around if it is negative, so it must only be added or subtracted.
  std::uint64_t correction_ms(std::uint32_t key_class) const {
    return static_cast<std::uint64_t>(-table_.clocks()[key_class].offset);
  }
  std::uint64_t now_ms(std::uint32_t key_class) const {
    return ordered_ms(key_class) + correction_ms(key_class);
  }
  /// Executes a tick with these flags in one class. Returns true if it has changed the correction
  /// or the mark.
  bool tick(std::uint32_t key_class, std::uint64_t time_ms, std::uint8_t flags);
  void open(kv::Collection& collection, const EntityName& entity, Part part,
            std::string_view map_name = {});
  void make_key(Key& key, const EntityName& entity, Part part,
                std::string_view map_name = {}) const;
  /// A record of integers is absent from the table while it is all zero.
  template <typename Record>
  Record load(const Key& key) {
    const kv::KvEntry* const entry = table_.find(table_.locate(key.hash), key.bytes());
    if (entry == nullptr) return {};
    CHECK(entry->tail_bytes == sizeof(Record));
    return *reinterpret_cast<const Record*>(entry->tail());
  }
  template <typename Record>
  void save(const Key& key, const Record& record) {
    if (const Record empty{}; std::memcmp(&record, &empty, sizeof record) == 0) {
      table_.remove(owner_, table_.locate(key.hash), key.bytes());
      return;
    }
    CHECK(table_.store(owner_, table_.locate(key.hash), key.bytes(), kv::object_bytes(record)));
  }

  Rules rules() const { return owner_.rules; }
  const ContentHash& hash_of_class(std::uint32_t key_class) const {
    return table_.directory().state(key_class).hash;
  }
  /// Reads every key of the class. `visit` gets an entity and a map's name, and must not write.
  void for_each_map(std::uint32_t key_class,
                    const std::function<void(const EntityName&, std::string_view)>& visit) const;

 private:
  kv::KvTable& table_;
  kv::KvTable::Owner& owner_;
  Key key_;
};

}  // namespace annulus::statemachine::entity
