// A position in a ring that one core advances and other cores poll. It only grows, and it releases
// all that its writer has stored before.
#pragma once

#include <atomic>
#include <cstdint>

namespace annulus::dataplane {

/// It fills a cache line, so that a poller takes nothing else away from the writer.
class alignas(64) PublishedIndex {
 public:
  /// The emulation runs all cores on one thread, and a turn runs whole at its beginning. It holds
  /// each new value back from other cores until the time at which the turn has reached it.
  class Delayer {
   public:
    /// `index` still has its old value.
    virtual void on_publish(PublishedIndex& index, std::uint64_t value) = 0;

   protected:
    ~Delayer() = default;
    static void overwrite(PublishedIndex& index, std::uint64_t value) {
      index.value_.store(value, std::memory_order_relaxed);
    }
  };
  /// It is null in every process whose cores are threads.
  static inline Delayer* delayer = nullptr;

  void publish(std::uint64_t value) {
    if (delayer != nullptr) [[unlikely]] {
      delayer->on_publish(*this, value);
    }
    value_.store(value, std::memory_order_release);
  }
  std::uint64_t load() const { return value_.load(std::memory_order_acquire); }

 private:
  std::atomic<std::uint64_t> value_{0};  // load() pairs with publish().
};

}  // namespace annulus::dataplane
