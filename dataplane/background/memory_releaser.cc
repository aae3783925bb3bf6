#include "dataplane/background/memory_releaser.h"

#include <chrono>
#include <cstdlib>
#include <vector>

#include "dataplane/mapping.h"
#include "dataplane/pages.h"
#include "dataplane/threads.h"

namespace annulus::dataplane {
namespace {

// Any other state of a block is the number of rounds until it is released.
constexpr std::uint8_t kBlockUsed = 0;
constexpr std::uint8_t kBlockClaimed = 255;
/// The kernel may fill a released block again, to make a huge page of it and its neighbours.
constexpr std::uint8_t kRoundsUntilNextRelease = 60;
/// Less free memory than this is not worth splitting huge pages.
constexpr std::size_t kFreeBytesKept = std::size_t{16} << 20U;

struct ReleasableList {
  std::mutex mutex;
  std::vector<ReleasableBlocks*> all;
};

/// It is never destroyed, because a static object of the program may own a cluster.
ReleasableList& releasable_list() {
  static auto* const list = new ReleasableList;
  return *list;
}

}  // namespace

ReleasableBlocks::ReleasableBlocks(std::byte* first, std::size_t block_bytes, std::uint32_t count)
    : first_(first),
      block_bytes_(block_bytes),
      count_(count),
      states_(static_cast<std::atomic<std::uint8_t>*>(std::calloc(count, sizeof *states_))) {
  CHECK(states_ != nullptr);
  const std::lock_guard lock(releasable_list().mutex);
  releasable_list().all.push_back(this);
}

ReleasableBlocks::~ReleasableBlocks() {
  {
    const std::lock_guard lock(releasable_list().mutex);
    std::erase(releasable_list().all, this);
  }
  const std::lock_guard lock(releasing_);
  std::free(states_);
}

void ReleasableBlocks::mark_free(std::uint32_t block) {
  CHECK(block < count_ && states_[block] == kBlockUsed);
  states_[block] = kRoundsUntilRelease;
  ++free_count_;
  std::uint32_t below = freed_below_;
  while (below <= block && !freed_below_.compare_exchange_weak(below, block + 1)) continue;
}

void ReleasableBlocks::mark_used(std::uint32_t block) {
  --free_count_;
  for (;; std::this_thread::yield()) {
    std::uint8_t state = states_[block];
    CHECK(state != kBlockUsed);
    if (state != kBlockClaimed && states_[block].compare_exchange_strong(state, kBlockUsed)) return;
  }
}

bool ReleasableBlocks::claim_if_due(std::uint32_t block) {
  std::uint8_t state = states_[block];
  if (state == kBlockUsed) return false;
  const std::uint8_t next = state == 1 ? kBlockClaimed : static_cast<std::uint8_t>(state - 1);
  return states_[block].compare_exchange_strong(state, next) && next == kBlockClaimed;
}

/// Neighbours are released together, up to the end of a huge page, which then need not be split.
void ReleasableBlocks::release() {
  if (free_count_ * block_bytes_ < kFreeBytesKept) return;
  const auto huge_page_of = [this](std::uint32_t i) { return i * block_bytes_ / Mapping::kGrain; };
  const std::uint32_t end = freed_below_;
  for (std::uint32_t begin = 0, block = 0; block < end; ++block) {
    const bool is_claimed = claim_if_due(block);
    if (is_claimed && block + 1 < end && huge_page_of(block + 1) == huge_page_of(begin)) continue;
    const std::uint32_t claimed_below = is_claimed ? block + 1 : block;
    give_back_whole_pages({first_ + begin * block_bytes_, (claimed_below - begin) * block_bytes_});
    for (; begin < claimed_below; ++begin) states_[begin] = kRoundsUntilNextRelease;
    begin = block + 1;
  }
}

void ReleasableBlocks::release_all() {
  ReleasableList& list = releasable_list();
  for (std::size_t i = 0;; ++i) {
    std::unique_lock listed(list.mutex);
    if (i >= list.all.size()) return;
    ReleasableBlocks& blocks = *list.all[i];
    const std::unique_lock releasing(blocks.releasing_, std::try_to_lock);
    // Cores make and destroy other instances, and must not wait for this one.
    listed.unlock();
    if (releasing) blocks.release();
  }
}

MemoryReleaser::MemoryReleaser() {
  (void)start_background_thread(thread_, "memory-releaser", "to release unused memory", [this] {
    std::unique_lock lock(mutex_);
    while (!wake_up_.wait_for(lock, std::chrono::seconds(1), [this] { return stops_; })) {
      ReleasableBlocks::release_all();
    }
  });
}

MemoryReleaser::~MemoryReleaser() {
  {
    const std::lock_guard lock(mutex_);
    stops_ = true;
  }
  wake_up_.notify_one();
  if (thread_.joinable()) thread_.join();
}

}  // namespace annulus::dataplane
