// A lock-free stack of the numbers of free blocks. Any thread may use it.
#pragma once

#include <atomic>
#include <cstdint>
#include <memory>
#include <optional>

namespace annulus::dataplane {

class IndexStack {
 public:
  /// It holds numbers below `count`, each at most once. Its memory is touched as it is used.
  explicit IndexStack(std::uint32_t count)
      : links_(std::make_unique_for_overwrite<std::uint32_t[]>(count)) {}

  /// What the caller has written before is visible to the thread that pops the index.
  void push(std::uint32_t index) {
    std::uint64_t top = top_.load(std::memory_order_relaxed);
    do {
      link_of(index).store(static_cast<std::uint32_t>(top), std::memory_order_relaxed);
    } while (!top_.compare_exchange_weak(top, next_top(top, index + 1), std::memory_order_release));
  }

  std::optional<std::uint32_t> pop() {
    for (std::uint64_t top = top_.load(std::memory_order_acquire);;) {
      const auto entry = static_cast<std::uint32_t>(top);
      if (entry == 0) return std::nullopt;
      const std::uint32_t below = link_of(entry - 1).load(std::memory_order_relaxed);
      if (top_.compare_exchange_weak(top, next_top(top, below), std::memory_order_acquire)) {
        return entry - 1;
      }
    }
  }

 private:
  static std::uint64_t next_top(std::uint64_t top, std::uint32_t entry) {
    return ((top >> 32U) + 1) << 32U | entry;
  }
  std::atomic_ref<std::uint32_t> link_of(std::uint32_t index) {
    return std::atomic_ref(links_[index]);
  }

  // An entry is an index plus 1, and 0 ends the stack.
  std::unique_ptr<std::uint32_t[]> links_;  // for each index, the entry below it
  /// The upper half counts the changes, so that an entry that was popped and pushed again is not
  /// mistaken for the one that a slow thread has seen. push() releases, and pop() acquires.
  std::atomic<std::uint64_t> top_{0};
};

}  // namespace annulus::dataplane
