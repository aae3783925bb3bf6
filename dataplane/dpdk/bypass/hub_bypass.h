// What a memif port has from its hub: the bypass, which goes and comes with the link, and the
// doorbell, which stays. Includes DPDK headers; for dataplane/dpdk only.
#pragma once

#include <atomic>
#include <memory>
#include <optional>
#include <string>

#include "dataplane/dpdk/burst_guard.h"
#include "dataplane/dpdk/bypass/bypass_port.h"

namespace annulus::dataplane {

class HubBypass {
 public:
  // The thread that controls the device calls these three.

  /// Does nothing if it is attached already, or if the peer at `socket` offers no bypass.
  void attach(const std::string& socket, rte_mempool* rx_pool) {
    if (owned_ != nullptr) return;
    owned_ = BypassPort::open(socket, rx_pool);
    port_ = owned_.get();
  }
  /// Call it before anybody asks for the wait_descriptor().
  void open_doorbell() {
    if (owned_ != nullptr) doorbell_ = owned_->open_doorbell();
  }
  /// Waits for all bursts that are under way.
  void detach() {
    port_ = nullptr;
    BurstGuard::await_bursts();
    owned_.reset();
  }

  /// It is null without a bypass, and stays valid while the caller holds a BurstGuard.
  BypassPort* port() const { return port_; }
  /// It is -1 without a doorbell. Frames ring it only while there is a port().
  int wait_descriptor() const { return doorbell_ ? doorbell_->descriptor() : -1; }
  /// As BypassPort::request_wake(). It does nothing unless the claim of the receive queue is held.
  bool request_wake(const BurstGuard& claim, bool found_frames) const {
    if (!claim || !doorbell_) return false;
    if (BypassPort* const bypass = port()) return bypass->request_wake(*doorbell_, found_frames);
    doorbell_->silence();  // A peer may ring until it misses the hub too.
    return false;
  }

 private:
  // Sequentially consistent: a burst reads it after claiming its queue, and detach() clears it
  // before it waits for the bursts.
  std::atomic<BypassPort*> port_{nullptr};
  std::unique_ptr<BypassPort> owned_;
  std::optional<Doorbell> doorbell_;
};

}  // namespace annulus::dataplane
