// Brings the UseRecords of the replicas together. A replica that has loaded its keys has no
// records, and one that has had no policy knows only its own reads. Such a replica asks for an
// exchange in a survey. Every replica then passes on all its records, some in each survey, and
// proxies order them like victims. Each replica keeps the later of two sound records of a key.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <span>
#include <vector>

#include "services/kv/table/kv_index.h"

namespace annulus::statemachine::kv {

class KvTable;

class UseExchange {
 public:
  explicit UseExchange(KvIndex& index) : index_(index) {}

  /// Any worker may call it.
  void note_missing_records() { need_.store(Need::kUnreported, std::memory_order_relaxed); }

  // The owner of `classes` calls these two for a kEvict.
  void begin(const KeyClasses& classes, UseTime now);
  void merge(const KvTable& table, std::span<const PassedUse> uses, const KeyClasses& classes,
             UseTime now);

  // The following are for a survey, during which all other workers wait.
  /// Returns this replica's state, without the count of uses. A store that `may_fill_soon` is
  /// receiving from its request until no records have come for a while.
  ExchangeHead report(bool may_fill_soon, UseTime now);
  /// Whether the replica should name no victims yet. That lasts less than a second.
  bool delays_victims(UseTime now) const;
  /// Returns the next records that this replica has not passed on since the exchange began.
  std::vector<PassedUse> take(const KeyClasses& classes, std::size_t count_max, UseTime now);

 private:
  enum class Need : std::uint8_t { kNone, kUnreported, kReported };
  /// It has a position instead of the index of a segment, because segments split and merge.
  struct Cursor {
    bool is_open = false;
    std::uint32_t position = 0;
    std::uint32_t bucket = 0;
  };

  void take_bucket(std::uint32_t key_class, UseTime now, std::vector<PassedUse>& uses);

  KvIndex& index_;
  std::array<Cursor, kKeyClasses> cursors_{};
  // These two guard no other memory, so they need no ordering.
  std::atomic<Need> need_{Need::kNone};
  std::atomic<UseTime> active_at_{0};
  UseTime reported_at_ = 0;
  bool is_receiving_ = false;
};

}  // namespace annulus::statemachine::kv
