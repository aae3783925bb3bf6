// How many events each consumer has yet to acknowledge, as one replica has measured it. It is no
// part of the state. The owner of a key class visits a few of its entities at a tick, and publishes
// the sums after each round. Any thread may read them.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <map>
#include <mutex>
#include <string>
#include <string_view>
#include <utility>

#include "dataplane/lock_free/turn_gap.h"

namespace annulus::statemachine {

class ConsumerLags {
 public:
  static constexpr std::uint32_t kClasses = 256;

  struct OfClass {
    struct Lag {
      std::uint64_t counted = 0;
      std::uint64_t published = 0;
    };

    void add(std::string_view consumer, std::uint64_t lag) {
      entry_for(lags, consumer).counted += lag;
    }
    void end_round() {
      rank = 0;
      for (auto& [name, lag] : lags) lag.published = std::exchange(lag.counted, 0);
    }

    dataplane::TurnGap gap;  // The owner uses the rest in a turn, and a reader in a gap.
    std::uint64_t rank = 0;  // of the entity that is visited next
    std::map<std::string, Lag, std::less<>> lags;
  };

  OfClass& of_class(std::uint32_t key_class) { return classes_[key_class]; }
  /// Only the classes that the replica holds count.
  void set_held(std::uint32_t first, std::uint32_t last) {
    held_.store(std::uint64_t{first} << 32U | last, std::memory_order_relaxed);
  }

  /// Updates the sum of each consumer in `totals`. One that is gone stays there with 0.
  void update(std::map<std::string, std::uint64_t, std::less<>>& totals) {
    const std::scoped_lock lock(reading_);
    for (auto& [name, total] : totals) total = 0;
    const std::uint64_t held = held_.load(std::memory_order_relaxed);
    for (std::uint64_t c = held >> 32U; c < kClasses && c <= (held & UINT32_MAX); ++c) {
      classes_[c].gap.open();
      for (const auto& [name, lag] : classes_[c].lags) entry_for(totals, name) += lag.published;
      classes_[c].gap.close();
    }
  }

 private:
  /// Further names share one entry, so that the metrics stay bounded.
  template <typename Map>
  static typename Map::mapped_type& entry_for(Map& map, std::string_view name) {
    constexpr std::size_t kNamesMax = 256;
    const auto found = map.find(name);
    if (found != map.end()) return found->second;
    return map[std::string(map.size() < kNamesMax ? name : "other")];
  }

  std::array<OfClass, kClasses> classes_;
  std::mutex reading_;                  // Only one reader at a time may open a gap.
  std::atomic<std::uint64_t> held_{0};  // Nothing is published through it.
};

}  // namespace annulus::statemachine
