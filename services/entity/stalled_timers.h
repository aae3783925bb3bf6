// How many timers of an entity service cannot run, as one replica has measured it. It is no part of
// the state. The owner of a key class sets its figures at a tick, and any thread may read them.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>

namespace annulus::statemachine {

class StalledTimers {
 public:
  static constexpr std::uint32_t kClasses = 256;

  struct Figures {
    std::uint64_t parked_timers = 0;
    std::uint64_t waiting_entities = 0;  // Their due timers wait for memory.
  };

  void set(std::uint32_t key_class, const Figures& figures) {
    parked_[key_class].store(figures.parked_timers, std::memory_order_relaxed);
    waiting_[key_class].store(figures.waiting_entities, std::memory_order_relaxed);
  }
  Figures total() const {
    Figures sum;
    for (std::uint32_t c = 0; c < kClasses; ++c) {
      sum.parked_timers += parked_[c].load(std::memory_order_relaxed);
      sum.waiting_entities += waiting_[c].load(std::memory_order_relaxed);
    }
    return sum;
  }

 private:
  // Nothing is published through these.
  std::array<std::atomic<std::uint64_t>, kClasses> parked_{};
  std::array<std::atomic<std::uint64_t>, kClasses> waiting_{};
};

}  // namespace annulus::statemachine
