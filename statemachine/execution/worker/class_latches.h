// Latches on key classes, for workers that may be given commands of the same class at a time. Taken
// without waiting: who does not get them goes on with its turn, and tries again in the next one.
#pragma once

#include <algorithm>
#include <atomic>
#include <cstdint>
#include <memory>

#include "statemachine/owned_service.h"

namespace annulus::statemachine {

class ClassLatches {
 public:
  /// Takes the latches of all classes, or of none.
  bool try_take(const KeyClasses& classes) {
    const std::uint32_t count = count_of(classes);
    for (std::uint32_t i = 0; i < count; ++i) {
      // Pairs with give_back's release: what the last holder did to the class is seen.
      if (!latch(classes, i).exchange(true, std::memory_order_acquire)) continue;
      give_back(classes, i);
      return false;
    }
    return true;
  }
  void give_back(const KeyClasses& classes) { give_back(classes, count_of(classes)); }

 private:
  /// Classes that are so far apart share one, as do those of several services.
  static constexpr std::uint32_t kLatches = 1'024;
  struct alignas(64) Latch {
    std::atomic<bool> taken{false};
  };

  static std::uint32_t count_of(const KeyClasses& classes) {
    return std::min(classes.last - classes.first, kLatches - 1) + 1;
  }
  std::atomic<bool>& latch(const KeyClasses& classes, std::uint32_t i) {
    return latches_[(classes.first + i) % kLatches].taken;
  }
  void give_back(const KeyClasses& classes, std::uint32_t count) {
    for (std::uint32_t i = 0; i < count; ++i) {
      latch(classes, i).store(false, std::memory_order_release);  // pairs with try_take's acquire
    }
  }

  const std::unique_ptr<Latch[]> latches_{new Latch[kLatches]};
};

}  // namespace annulus::statemachine
