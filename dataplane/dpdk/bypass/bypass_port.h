// A memif port's way around the hub (bypass_memory.h). Like memif, it copies a frame once when it
// sends it and once when it receives it. Includes DPDK headers; for dataplane/dpdk only.
#pragma once

#include <rte_mbuf.h>

#include <cstdint>
#include <memory>
#include <optional>
#include <span>
#include <string>

#include "dataplane/dpdk/bypass/bypass_memory.h"
#include "dataplane/dpdk/bypass/bypass_sender.h"

namespace annulus::dataplane {

class BypassPort {
 public:
  /// Returns null unless `socket` is that of a hub which offers a bypass. The caller's link to it
  /// must be up, which shows that no other process has that port.
  static std::unique_ptr<BypassPort> open(const std::string& socket, rte_mempool* rx_pool);
  BypassPort(std::unique_ptr<BypassMemory> memory, std::string directory, std::uint32_t port,
             rte_mempool* rx_pool);

  std::optional<Doorbell> open_doorbell() const { return Doorbell::open(directory_, port_); }

  // One thread at a time may receive, and one may transmit.

  std::uint16_t receive(std::span<rte_mbuf*> burst);
  /// Call it when no frame is left. It silences the bell, and asks to have it rung for the next
  /// frame unless the thread stays awake (LoopHints). Returns true if that request is new: the
  /// caller must then look for frames once more before it waits. After a look that `found_frames`,
  /// a bell that was rung goes on ringing instead.
  bool request_wake(const Doorbell& bell, bool found_frames = false);
  /// Whether any frame may go around the hub.
  bool is_open() const { return sender_.is_open(); }
  /// Sends each frame around the hub, or else through the one queue of the memif port `device`.
  /// Returns how many it has taken.
  std::uint16_t transmit(std::uint16_t device, std::span<rte_mbuf*> burst);

 private:
  std::uint16_t receive_from(std::uint32_t sender, std::span<rte_mbuf*> burst);
  std::uint16_t transmit_around(std::span<rte_mbuf*> burst);

  const std::unique_ptr<BypassMemory> memory_;
  const std::string directory_;
  const std::uint32_t port_;
  rte_mempool* const rx_pool_;
  std::uint32_t first_sender_ = 0;  // It rotates, so that no busy sender starves the others.
  bool has_request_ = true;         // Port::wants_wake was set when this process last looked.
  int rings_due_ = 1;               // A sender clears that flag a moment before it rings.
  std::uint32_t empty_polls_ = 0;
  alignas(64) BypassSender sender_;
};

}  // namespace annulus::dataplane
