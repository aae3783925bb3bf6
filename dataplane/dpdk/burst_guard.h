// Gives one thread at a time the use of a device queue, and lets others wait for bursts to end.
//
// When the peer of a memif port dies, DPDK's interrupt thread unmaps the shared memory without
// regard to running bursts (memif_disconnect() in 22.11), and a burst that is copying there dies of
// SIGSEGV. So the process gets a munmap() that first waits for the bursts that are under way.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>

namespace annulus::dataplane {

/// A try-lock that lives as long as one burst. It never waits: test it before using the queue.
class BurstGuard {
 public:
  static constexpr std::size_t kPortsMax = 32;
  /// The receive queues of a port are numbered from 0, and its transmit queues follow.
  static constexpr std::uint16_t kFirstTransmitQueue = 16;
  static constexpr std::uint16_t kTransmitQueuesMax = 32;
  static constexpr std::size_t kQueuesMax = kFirstTransmitQueue + kTransmitQueuesMax;

  explicit BurstGuard(std::uint16_t port, std::uint16_t queue = 0)
      : turn_(turns_[port * kQueuesMax + queue].count),
        before_(turn_.load(std::memory_order_relaxed)),
        // Sequentially consistent: either await_bursts() sees this burst, or the burst sees what
        // was written before that call.
        held_(before_ % 2 == 0 && turn_.compare_exchange_strong(before_, before_ + 1)) {
    if (held_) ++held_by_thread_;
#if !defined(__x86_64__)
    // The driver reads its state with plain loads. On x86-64 they cannot overtake the exchange, but
    // on aarch64 they can overtake its store. This pairs with the fence in await_bursts().
    std::atomic_thread_fence(std::memory_order_seq_cst);
#endif
  }
  BurstGuard(const BurstGuard&) = delete;
  BurstGuard& operator=(const BurstGuard&) = delete;
  ~BurstGuard() {
    if (!held_) return;
    --held_by_thread_;
    // Pairs with the next guard's exchange and with the loads in await_bursts().
    turn_.store(before_ + 2, std::memory_order_release);
  }

  /// False if another thread is using the queue.
  explicit operator bool() const { return held_; }

  /// Returns once every burst has ended that was under way when it was called, or at once if the
  /// caller is in a burst itself.
  static void await_bursts();

 private:
  struct alignas(64) Turn {
    std::atomic<std::uint64_t> count;  // Odd while a burst is under way.
  };
  static std::array<Turn, kPortsMax * kQueuesMax> turns_;
  static inline thread_local std::uint32_t held_by_thread_ = 0;

  std::atomic<std::uint64_t>& turn_;
  std::uint64_t before_;
  const bool held_;
};

}  // namespace annulus::dataplane
