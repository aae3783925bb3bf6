// What the B-tree service keeps beside the segments for each key class: its hash, its counts, and
// the directory of its segments by key. Whoever executes the class's commands owns it, and nothing
// of it shares a cache line with another class. Only the memory behind large directories is common.
#pragma once

#include <algorithm>
#include <array>
#include <atomic>
#include <cstdint>

#include "services/btree/btree_classes.h"
#include "statemachine/segment.h"

namespace annulus::statemachine::btree {

/// Blocks of 2^order places for directories. Several cores may take and give back at a time.
class PlaceMemory {
 public:
  static constexpr std::uint32_t kOrderLeast = 4;

  /// For directories of `places` in all.
  explicit PlaceMemory(std::uint32_t places);
  PlaceMemory(const PlaceMemory&) = delete;
  PlaceMemory& operator=(const PlaceMemory&) = delete;
  ~PlaceMemory();

  /// 2^order keys, and as many ids behind them. The first key is not for use.
  std::uint64_t* take(std::uint32_t order);
  void give_back(std::uint64_t* block, std::uint32_t order);

 private:
  static constexpr std::uint32_t kPlaceBytes = sizeof(std::uint64_t) + sizeof(SegmentId);
  static constexpr std::uint32_t kUnitBytes = kPlaceBytes << kOrderLeast;
  static_assert(kUnitBytes % 64 == 0);

  const std::size_t bytes_;
  std::byte* const base_;
  std::atomic<std::uint64_t> next_{0};  // unit: those from here on were never taken
  // By order, what was given back: a stack, linked by the blocks' first words. Its top is (number
  // of changes << 32 | unit + 1), so that a top that went and came again is not taken for the one
  // seen before.
  std::array<std::atomic<std::uint64_t>, 32> freed_{};
};

/// A class that holds any segment holds all of its keys' range in them, without a gap.
struct alignas(64) KeyClass {
  ContentHash hash;
  std::uint64_t weight = 0;  // of all entries
  std::uint64_t entries = 0;
  // The directory: segments by first key. That of segment 0 is the class's and not written down.
  // Behind the last segment, kLastKey as far as a search may look.
  std::uint64_t* first_keys = nullptr;
  SegmentId* ids = &only;
  std::uint32_t size = 0;
  std::uint32_t version = 0;  // changes with the directory
  SegmentId only{};           // of a class with no block of places
  std::uint8_t order = 0;     // room for 2^order segments
  std::uint8_t steps = 0;     // of a search: size <= 2^steps
  bool emptied = false;       // It had segments when it was last cleared.

  KeyClass() = default;
  KeyClass(const KeyClass&) = delete;
  KeyClass& operator=(const KeyClass&) = delete;

  /// The segment that holds `key`, which is of this class; 0 if there is none.
  std::uint32_t find(std::uint64_t key) const {
    // The last segment that starts at or below the key. No branch but for the number of steps.
    std::uint32_t index = 0;
    for (std::uint32_t step = 1u << steps >> 1; step != 0; step >>= 1) {
      index += first_keys[index + step] <= key ? step : 0;
    }
    // kLastKey finds what lies behind the last segment.
    return index < size ? index : std::max(size, 1u) - 1;
  }
  /// Segment `index` begins at `first_key` from now on.
  void insert(PlaceMemory& memory, std::uint32_t index, std::uint64_t first_key, SegmentId id);
  void erase(PlaceMemory& memory, std::uint32_t index);  // not the only one
  void clear(PlaceMemory& memory);

 private:
  void move(PlaceMemory& memory, std::uint32_t to_order);
};
static_assert(sizeof(KeyClass) == 64);

}  // namespace annulus::statemachine::btree
