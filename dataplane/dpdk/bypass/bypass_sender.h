// Sends the frames of one port around the hub, if the hub allows it. It reuses the slot that was
// freed last, so that only as many slots are in the caches as there are frames on their way.
#pragma once

#include <array>
#include <cstdint>
#include <span>
#include <vector>

#include "dataplane/dpdk/bypass/bypass_memory.h"

namespace annulus::dataplane {

class BypassSender {
 public:
  /// No other process may have `port`. The frames that an earlier one has sent still arrive.
  BypassSender(BypassMemory& memory, std::uint32_t port);

  bool is_open() const { return open_.load(std::memory_order_relaxed) != 0; }
  /// Returns false if the frame has to go through the hub. Otherwise publish() sends it.
  bool add(std::span<const std::byte> frame);
  void publish();

 private:
  using Ports = BypassMemory::Ports;
  /// Asking a receiver what it has read is a cache miss.
  static constexpr std::uint32_t kReclaimEvery = 16;
  struct Outlet {
    std::uint32_t written = 0;
    std::uint32_t reclaimed = 0;
  };

  Ports receivers_of(std::span<const std::byte> frame) const;
  bool has_room(Ports receivers) const;
  void reclaim();

  BypassMemory& memory_;
  const std::uint32_t port_;
  const std::atomic<Ports>& open_;
  Ports unpublished_ = 0;
  Ports unreclaimed_ = 0;
  std::uint32_t added_since_reclaim_ = 0;
  std::array<Outlet, BypassMemory::kPortsMax> outlets_;
  std::vector<std::uint8_t> readers_;  // by slot
  std::vector<std::uint16_t> free_slots_;
};

}  // namespace annulus::dataplane
