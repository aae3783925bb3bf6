// The memory through which the processes of one hub send each other packets while the hub has no
// fault to inject. A switch takes no CPU time from its servers, but a hub that copied every packet
// twice would. The hub creates the memory and says who may use it (software_switch.cc), and each
// process attaches it (bypass_port.h). Ports count from 0. Knows no DPDK.
#pragma once

#include <array>
#include <atomic>
#include <cstddef>
#include <cstdint>
#include <memory>
#include <span>
#include <string>

#include "dataplane/counters.h"
#include "dataplane/dpdk/bypass/doorbell.h"
#include "dataplane/dpdk/packet.h"

namespace annulus::dataplane {

class BypassMemory {
 public:
  /// One bit for each port.
  using Ports = std::uint32_t;
  static constexpr std::uint32_t kPortsMax = 32;
  /// More than a port with memif's default ring lets its peers send.
  static constexpr std::uint32_t kRingFrames = 2'048;
  /// Frames that one port may have on their way, so that a few stalled receivers leave it some.
  static constexpr std::uint32_t kSlots = 4 * kRingFrames;

  /// The ports that get the frames to one hardware address. Only the hub writes it.
  struct Route {
    MacAddress to;  // It never changes once Header::route_count covers it.
    std::atomic<Ports> ports;
  };
  struct Header {
    std::uint64_t token;  // It tells this memory from another that has got the same id.
    std::uint32_t ports;
    std::uint32_t slot_bytes;
    std::atomic<std::uint32_t> route_count;  // Its release publishes the address of a new route.
    /// By sender: the ports that it may send to. A stale value only lets one more frame pass.
    std::array<std::atomic<Ports>, kPortsMax> open;
    std::array<Route, 128> routes;
  };
  struct alignas(64) Port {
    /// The process sets it whenever it polls, and the hub clears it while the port has no link.
    std::atomic<bool> is_listening;
    /// The process sets it before its last look for frames, and wake() clears it. A fence on each
    /// side makes sure that the process finds a new frame, or is woken.
    std::atomic<bool> wants_wake;
    alignas(64) Counter sent_frames;
    Counter sent_bytes;
    Counter received_frames;
    Counter received_bytes;
  };
  /// Names a slot of the sender. All receivers of a multicast read the same one.
  struct Frame {
    std::uint16_t slot;
    std::uint16_t bytes;
  };
  /// Carries frames from one port to another. Either process may end, and its successor goes on.
  struct Ring {
    alignas(64) std::atomic<std::uint32_t> written;  // Its release publishes frames and slots.
    alignas(64) std::atomic<std::uint32_t> read;     // Its release returns them to the sender.
    alignas(64) std::array<Frame, kRingFrames> frames;
  };

  /// Returns null if the system has no such memory. It is freed when its last user has ended.
  static std::unique_ptr<BypassMemory> create(const std::string& directory, std::uint32_t ports,
                                              std::uint32_t frame_bytes_max);
  /// Returns null unless the hub in `directory` offers one that this process may use.
  static std::unique_ptr<BypassMemory> attach(const std::string& directory);
  BypassMemory(const BypassMemory&) = delete;
  BypassMemory& operator=(const BypassMemory&) = delete;
  ~BypassMemory();

  /// For the hub: says who gets the frames to an address. Those beyond the table go through it.
  void set_route(const MacAddress& to, Ports ports);
  std::span<Route> routes() const {
    return std::span(header().routes).first(header().route_count.load(std::memory_order_acquire));
  }

  /// Call it when new frames for the port are visible, here or in the port's memif ring.
  void wake(std::uint32_t number) const;

  std::uint32_t ports() const { return ports_; }
  std::uint32_t slot_bytes() const { return slot_bytes_; }
  Header& header() const { return *reinterpret_cast<Header*>(start_); }
  Port& port(std::uint32_t number) const {
    return reinterpret_cast<Port*>(start_ + kPortsOffset)[number];
  }
  Ring& ring(std::uint32_t from, std::uint32_t to) const {
    return reinterpret_cast<Ring*>(start_ + kRingsOffset)[to * ports_ + from];
  }
  std::byte* slot(std::uint32_t sender, std::uint32_t number) const {
    return start_ + slots_offset(ports_) + (std::size_t{sender} * kSlots + number) * slot_bytes_;
  }

 private:
  static constexpr std::size_t kPortsOffset = 4'096;
  static constexpr std::size_t kRingsOffset = kPortsOffset + kPortsMax * sizeof(Port);
  static_assert(sizeof(Header) <= kPortsOffset && kSlots <= UINT16_MAX);

  static std::size_t slots_offset(std::size_t ports) {
    return kRingsOffset + ports * ports * sizeof(Ring);
  }
  static std::size_t total_bytes(std::size_t ports, std::size_t slot_bytes) {
    return slots_offset(ports) + ports * kSlots * slot_bytes;
  }
  static std::unique_ptr<BypassMemory> map(int id);
  explicit BypassMemory(std::byte* start) : start_(start) {}

  std::byte* const start_;
  std::uint32_t ports_ = 0;
  std::uint32_t slot_bytes_ = 0;
  DoorbellRinger ringer_;
  std::string offer_path_;  // Only the hub has one.
};

}  // namespace annulus::dataplane
