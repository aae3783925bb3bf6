// The one NetStack of a port, made usable by the threads of all its roles. A mutex guards it; only
// ARP, ICMP and IGMP packets and timers take it, because each role sends through a RouteCache.
#pragma once

#include <array>
#include <atomic>
#include <mutex>
#include <optional>

#include "dataplane/dpdk/net_stack.h"

namespace annulus::dataplane {

/// Any packets that a call causes go to its `sink`, which is the calling role's transmit queue.
class SharedNetStack final : private PacketSink {
 public:
  SharedNetStack(const MacAddress& mac, std::uint32_t address, std::uint32_t mtu,
                 const Router& router)
      : stack_(mac, address, mtu, *this, router) {}

  bool join(std::uint32_t group);
  void announce_again();
  void on_packet(Nanos now, const Packet& packet, PacketSink& sink);
  void tick(Nanos now, PacketSink& sink);
  std::optional<MacAddress> resolve(Nanos now, std::uint32_t address, PacketSink& sink);

  /// Changes whenever a neighbour's hardware address may have changed.
  std::uint32_t generation() const { return generation_.load(std::memory_order_relaxed); }
  const Counters<NetStackCounter>& counters() const { return stack_.counters(); }

 private:
  void send_packet(std::span<const std::byte> packet) override { sink_->send_packet(packet); }

  NetStack stack_;
  std::mutex mutex_;
  PacketSink* sink_ = nullptr;
  // Written under the mutex. It publishes no data: a reader that sees a change takes the mutex.
  alignas(64) std::atomic<std::uint32_t> generation_{1};
};

/// One role's copy of the hardware addresses that it sends to. Owned by the role's thread.
class RouteCache {
 public:
  RouteCache(SharedNetStack& stack, PacketSink& sink) : stack_(stack), sink_(sink) {}

  /// The neighbour's hardware address, or null while ARP has not answered. Valid until the next
  /// call.
  const MacAddress* resolve(Nanos now, std::uint32_t address) {
    Entry& entry = entries_[address % entries_.size()];
    const std::uint32_t generation = stack_.generation();
    if (entry.address != address || entry.generation != generation || now >= entry.expires_at) {
      // Unanswered addresses expire too, and the stack then repeats its request.
      entry = {address, generation, now + NeighbourTable::kRetryFirst,
               stack_.resolve(now, address, sink_)};
    }
    return entry.mac ? &*entry.mac : nullptr;
  }

 private:
  struct Entry {
    std::uint32_t address = 0;
    std::uint32_t generation = 0;
    Nanos expires_at = 0;
    std::optional<MacAddress> mac;
  };

  SharedNetStack& stack_;
  PacketSink& sink_;
  std::array<Entry, 256> entries_;
};

}  // namespace annulus::dataplane
