// A bounded queue from any number of threads to one. Nobody waits: a producer that is interrupted
// within push() only hides the later items from the consumer until it goes on.
#pragma once

#include <atomic>
#include <bit>
#include <cstdint>
#include <utility>
#include <vector>

#include "dataplane/result.h"

namespace annulus::dataplane {

template <typename Item>
class MpscRing {
 public:
  /// `capacity` is a power of two above 1.
  explicit MpscRing(std::uint32_t capacity) : mask_(capacity - 1), slots_(capacity) {
    CHECK(capacity > 1 && std::has_single_bit(capacity));
    for (std::uint32_t i = 0; i < capacity; ++i) slots_[i].turn = i;
  }

  /// Returns false, and leaves the item alone, if the ring is full.
  bool push(Item&& item) {
    for (std::uint64_t at = tail_.load(std::memory_order_relaxed);;) {
      Slot& slot = slots_[at & mask_];
      if (slot.turn.load(std::memory_order_acquire) < at) return false;
      if (!tail_.compare_exchange_weak(at, at + 1, std::memory_order_relaxed)) continue;
      slot.item = std::move(item);
      slot.turn.store(at + 1, std::memory_order_release);
      return true;
    }
  }

  /// Only the consumer calls it. Returns false if no item is ready.
  bool pop(Item& item) {
    Slot& slot = slots_[head_ & mask_];
    if (slot.turn.load(std::memory_order_acquire) != head_ + 1) return false;
    item = std::move(slot.item);
    slot.turn.store(++head_ + mask_, std::memory_order_release);
    return true;
  }

 private:
  struct Slot {
    /// It is the position that may fill the slot next, or one more once that is done. Its stores
    /// pass the item from a producer to the consumer, and the slot back.
    std::atomic<std::uint64_t> turn;
    Item item;
  };

  const std::uint64_t mask_;
  std::vector<Slot> slots_;
  alignas(64) std::atomic<std::uint64_t> tail_{0};
  alignas(64) std::uint64_t head_ = 0;
};

}  // namespace annulus::dataplane
