#include "dataplane/background/page_toucher.h"

#include <sys/mman.h>

#include <array>
#include <cstdint>

#include "dataplane/threads.h"

namespace annulus::dataplane {
namespace {

/// A request replaces the one that was made so many requests before it.
std::array<std::atomic<std::byte*>, 32> requests;
std::atomic<std::uint32_t> requests_made{0};
std::atomic<std::uint32_t> wake_ups{0};
std::atomic<std::uint32_t> touchers{0};

void wake_touchers() {
  ++wake_ups;
  wake_ups.notify_all();
}

}  // namespace

PageToucher::PageToucher() {
  ++touchers;
  (void)start_background_thread(thread_, "page-toucher", "to touch new memory", [this] { run(); });
}

PageToucher::~PageToucher() {
  --touchers;
  stops_ = true;
  wake_touchers();
  if (thread_.joinable()) thread_.join();
}

void PageToucher::request(std::byte* start) {
  if (touchers == 0) return;
  requests[requests_made++ % requests.size()] = start;
  wake_touchers();
}

void PageToucher::run() const {
  for (std::uint32_t seen = wake_ups; !stops_; seen = wake_ups) {
    // The oldest request comes first, because its memory is needed first.
    const std::uint32_t oldest = requests_made;
    for (std::uint32_t i = 0; i < requests.size(); ++i) {
      std::byte* const start = requests[(oldest + i) % requests.size()].exchange(nullptr);
      if (start != nullptr) (void)madvise(start, kBytes, MADV_POPULATE_WRITE);
    }
    wake_ups.wait(seen);
  }
}

}  // namespace annulus::dataplane
