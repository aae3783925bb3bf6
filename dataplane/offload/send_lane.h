// Carries packets in order from the core of a role to the core that gives them to a device. That
// core also cuts runs into packets.
#pragma once

#include <array>
#include <atomic>
#include <cstdint>
#include <vector>

#include "dataplane/link/run_cutter.h"
#include "dataplane/spsc_ring.h"
#include "dataplane/transport.h"

namespace annulus::dataplane {

class SendLane {
 public:
  SendLane();

  // The role's core calls the following.

  /// Copies the head and takes the payload. Returns false if the packet was dropped for lack of
  /// room.
  bool add(TxFrame& packet);
  /// Lets the other core see the packets that were added.
  void publish();
  /// Whether data should wait. Half of the room is then left for control frames, which do not wait.
  bool is_full() { return emptied_.readable() < kBursts / 2; }
  /// Says that the role has ended. It pairs with is_closed().
  void close() { is_closed_.store(true, std::memory_order_release); }

  // The sending core calls the following.

  /// Sends bursts until `budget` packets are out or the device is full, and returns their number.
  std::uint32_t send(Transport& device, Nanos now, std::uint32_t budget);
  bool is_closed() const { return is_closed_.load(std::memory_order_acquire); }
  /// Sends what the device takes of a closed lane, and drops the rest.
  void finish(Transport& device, Nanos now);

 private:
  static constexpr std::uint32_t kBurstPackets = 32;
  static constexpr std::uint32_t kBursts = 64;

  struct Burst {
    std::uint32_t count = 0;
    std::array<TxFrame, kBurstPackets> packets;
    std::array<std::byte, 8'192> heads;
  };

  bool open_burst();

  std::atomic<bool> is_closed_{false};
  std::vector<Burst> bursts_{kBursts};
  SpscRing<Burst*> filled_{kBursts};     // from the role
  SpscRing<Burst*> emptied_{kBursts};    // to the role
  alignas(64) links::RunCutter cutter_;  // Only the sending core uses it.
  // Only the role's core uses the rest.
  alignas(64) Burst* open_ = nullptr;
  std::span<std::byte> head_room_;  // of the open burst
  std::uint32_t last_count_ = 0;    // of the burst before it
};

}  // namespace annulus::dataplane
