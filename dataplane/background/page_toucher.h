// Takes the page faults of memory that a core will use soon, on a thread that is no core. The first
// touch of a huge page takes 100 us or more, and milliseconds in a virtual machine.
#pragma once

#include <atomic>
#include <cstddef>
#include <thread>

namespace annulus::dataplane {

/// Every instance serves the requests of the whole process. A request is only a hint: without an
/// instance, or before Linux 5.14, the core takes the faults itself.
class PageToucher {
 public:
  static constexpr std::size_t kBytes = std::size_t{2} << 20;

  PageToucher();
  PageToucher(const PageToucher&) = delete;
  PageToucher& operator=(const PageToucher&) = delete;
  ~PageToucher();

  /// Asks for the kBytes from `start`, which begins a page. Any thread may call this, and it never
  /// waits. The content stays as it is, so the caller may use or unmap the memory at any time.
  static void request(std::byte* start);

 private:
  void run() const;

  std::atomic<bool> stops_{false};
  std::thread thread_;
};

}  // namespace annulus::dataplane
