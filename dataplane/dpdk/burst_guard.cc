#include "dataplane/dpdk/burst_guard.h"

#include <sched.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

namespace annulus::dataplane {

std::array<BurstGuard::Turn, BurstGuard::kPortsMax * BurstGuard::kQueuesMax> BurstGuard::turns_{};

void BurstGuard::await_bursts() {
  if (held_by_thread_ > 0) return;
  std::atomic_thread_fence(std::memory_order_seq_cst);
  for (const Turn& turn : turns_) {
    const std::uint64_t count = turn.count.load();
    if (count % 2 == 0) continue;
    while (turn.count.load(std::memory_order_acquire) == count) sched_yield();
  }
}

}  // namespace annulus::dataplane

/// In place of the C library's, for every library of the process.
extern "C" int munmap(void* address, std::size_t bytes) noexcept {
  annulus::dataplane::BurstGuard::await_bursts();
  return static_cast<int>(syscall(SYS_munmap, address, bytes));
}
