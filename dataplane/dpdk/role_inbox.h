// The frames that wait for one role of a port, and the addresses that the role receives on. There
// is one ring for frames from the device and one from each other role. All are bounded, so a role
// that is not polled loses its own frames and holds up nobody else.
#pragma once

#include <algorithm>
#include <array>
#include <atomic>
#include <memory>
#include <span>
#include <vector>

#include "dataplane/dpdk/packet.h"
#include "dataplane/lock_free/mpsc_ring.h"
#include "dataplane/spsc_ring.h"
#include "dataplane/transport.h"

namespace annulus::dataplane {

class RoleInbox {
 public:
  using Ring = SpscRing<RxFrame>;

  RoleInbox(const Endpoint& endpoint, std::uint32_t role, std::uint32_t roles,
            std::uint32_t ring_frames)
      : endpoint_(endpoint), from_device_(ring_frames), rings_(roles) {
    for (std::uint32_t sender = 0; sender < roles; ++sender) {
      if (sender != role) rings_[sender] = std::make_unique<Ring>(ring_frames);
    }
  }

  const Endpoint& endpoint() const { return endpoint_; }

  /// Whether frames sent to `to` are for this role. Any thread may ask.
  bool accepts(const Endpoint& to) const {
    if (!to.multicast()) return to == endpoint_ && !closed_.load(std::memory_order_relaxed);
    const std::uint32_t groups = group_count_.load(std::memory_order_acquire);
    return groups != 0 && !muted_.load(std::memory_order_relaxed) &&
           has_endpoint({groups_.data(), groups}, to) && !closed_.load(std::memory_order_relaxed);
  }

  /// The producers are whichever threads have claimed the device's receive queues.
  MpscRing<RxFrame>& from_device() { return from_device_; }
  /// The producer is the thread of `sender`, which is another role.
  Ring& from_role(std::uint32_t sender) { return *rings_[sender]; }

  // Only the role's own thread calls the following.

  /// Adds a group that the role has not joined yet; there are at most kGroupsMax.
  void join(const Endpoint& group) {
    const std::uint32_t count = group_count_.load(std::memory_order_relaxed);
    CHECK(count < groups_.size());
    groups_[count] = group;
    group_count_.store(count + 1, std::memory_order_release);  // Pairs with accepts().
  }

  void mute_groups(bool muted) { muted_.store(muted, std::memory_order_relaxed); }

  /// Moves the oldest frames of a ring to `frames` and returns how many.
  static std::uint32_t take(auto& ring, std::span<RxFrame> frames) {
    std::uint32_t count = 0;
    while (count < frames.size() && ring.pop(frames[count])) ++count;
    return count;
  }

  /// Refuses further frames and frees those that wait. Any that another thread is adding right now
  /// are freed with the inbox.
  void close() {
    closed_.store(true, std::memory_order_relaxed);
    for (RxFrame frame; from_device_.pop(frame);) {
    }
    for (const auto& ring : rings_) {
      while (ring != nullptr && ring->front() != nullptr) ring->pop();
    }
  }

 private:
  const Endpoint endpoint_;
  std::atomic<bool> closed_{false};  // A hint for producers; publishes no data.
  std::atomic<bool> muted_{false};   // Also a hint for producers that publishes no data.
  std::atomic<std::uint32_t> group_count_{0};
  std::array<Endpoint, kGroupsMax> groups_{};
  MpscRing<RxFrame> from_device_;
  std::vector<std::unique_ptr<Ring>> rings_;  // By sender; the role's own is null.
};

using RoleInboxes = std::vector<std::unique_ptr<RoleInbox>>;

}  // namespace annulus::dataplane
