// A write runs all due timers of its entities, but the sequencer has set only a fixed allowance
// aside for it. What the timers add beyond that is a debt of their key class. It does not count
// toward the memory limit until later requests have paid it out of their own allowances. So a
// replica that checks the limit for each command agrees with one that relies on the allowances.
#pragma once

#include <algorithm>
#include <cstdint>

#include "services/entity/entity_store.h"
#include "services/kv/kv_key_space.h"
#include "statemachine/owned_service.h"

namespace annulus::statemachine::entity {

class TimerDebt {
 public:
  /// A write runs no timer that would take the debt of their class beyond this.
  static constexpr std::int64_t kBytesMax = 1 << 20;

  explicit TimerDebt(EntityStore& store) : store_(store) {}

  std::int64_t of(std::uint32_t key_class) { return load(key_class).bytes; }
  /// It reads every class, so the other workers must be idle.
  std::int64_t total(const KeyClasses& held) {
    std::int64_t sum = 0;
    for (std::uint32_t c = held.first; c <= std::min(held.last, kv::kKeyClasses - 1); ++c) {
      sum += of(c);
    }
    return sum;
  }
  /// What the timers of one write may add beyond its allowance. It ignores the debts since the last
  /// tick, because a loading replica may execute those writes in another order.
  std::int64_t credit(std::uint32_t key_class) {
    return std::max<std::int64_t>(kBytesMax - load(key_class).bytes_at_tick, 0);
  }
  /// Returns the new debt, which also covers the weight of its own record.
  std::int64_t add(std::uint32_t key_class, std::int64_t bytes) {
    Record record = load(key_class);
    record.bytes += bytes + kRecordWeightMax;
    save(key_class, record);
    return bytes + kRecordWeightMax;
  }
  /// Returns the debt that is left.
  std::int64_t repay(std::uint32_t key_class, std::int64_t bytes_max) {
    Record record = load(key_class);
    if (record.bytes == 0) return 0;
    record.bytes -= std::clamp<std::int64_t>(bytes_max, 0, record.bytes);
    record.bytes_at_tick = std::min(record.bytes_at_tick, record.bytes);
    save(key_class, record);
    return record.bytes;
  }

 private:
  static constexpr std::int64_t kRecordWeightMax = 256;

  struct Record {
    std::int64_t bytes = 0;
    std::int64_t bytes_at_tick = 0;  // as of the last tick
  };
  struct Stored {
    u64le bytes{};
    u64le bytes_at_tick{};
    u64le tick_ms{};  // the ordered time of the last change
  };

  Record load(std::uint32_t key_class) {
    store_.make_key(key_, {"", key_class}, Part::kTimerDebt);
    const auto stored = store_.load<Stored>(key_);
    const bool is_current = stored.tick_ms == store_.ordered_ms(key_class);
    return {static_cast<std::int64_t>(stored.bytes.get()),
            static_cast<std::int64_t>((is_current ? stored.bytes_at_tick : stored.bytes).get())};
  }
  /// load() has made the key.
  void save(std::uint32_t key_class, const Record& record) {
    const Stored stored{static_cast<std::uint64_t>(record.bytes),
                        static_cast<std::uint64_t>(record.bytes_at_tick),
                        store_.ordered_ms(key_class)};
    store_.save(key_, record.bytes != 0 ? stored : Stored{});
  }

  EntityStore& store_;
  EntityStore::Key key_;
};

}  // namespace annulus::statemachine::entity
