// The transport that the roles of a simulated node or client use: its end of the network, with or
// without production's links on top. Observers see whole frames here, as the roles do. Because
// links hide most faults of the network, it can also apply these faults to frames above the links.
#pragma once

#include <array>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "dataplane/link/link_transport.h"
#include "node/simulation/world/network.h"
#include "tests/sim/world/watched_transport.h"

namespace annulus::sim {

/// Sees every frame as a role sends it and as a role receives it; for checkers.
class NetworkObserver {
 public:
  virtual ~NetworkObserver() = default;
  /// The frame may still be lost before it leaves the sender's host.
  virtual void on_transmit(Nanos now, std::uint32_t sender, const Endpoint& to,
                           std::span<const std::byte> head, std::span<const std::byte> payload) = 0;
  /// A frame reaches its receiver undamaged; `head` begins with the frame's header and message.
  virtual void on_deliver(Nanos now, std::uint32_t receiver, std::span<const std::byte> head) = 0;
};

enum class Links : std::uint8_t {
  kNone,      // every frame is one packet, as on the `local` transport
  kReliable,  // faults hit packets, and links repair what they can
  kLeaky,     // faults hit packets, and then once more the frames that links deliver
};

struct NodeTransportOptions {
  Links links = Links::kNone;
  std::uint32_t frame_bytes_max = 0;  // with links; without, it is that of the network
  bool split = false;                 // hand over head and payload apart
  std::uint32_t buffers = 0;          // for received frames that the roles hold
  Intruder* intruder = nullptr;       // with links: null unless the cluster has a secret
  bool encrypt = false;
};

class NodeTransport final : public dataplane::Transport {
 public:
  /// `observers` must outlive the transport.
  NodeTransport(SimNetwork& network, std::uint32_t end, const NodeTransportOptions& options,
                const std::vector<NetworkObserver*>& observers, Rng rng);

  std::uint32_t receive(Nanos now, std::span<dataplane::RxFrame> frames) override;
  void transmit(Nanos now, std::span<dataplane::TxFrame> frames) override;
  Nanos flush(Nanos now) override;
  dataplane::LinkState link_state(const Endpoint& peer) const override {
    return inner_->link_state(peer);
  }
  bool set_group(const dataplane::ReceiverGroup& group) override {
    return inner_->set_group(group);
  }
  Status join(const Endpoint& group) override { return inner_->join(group); }
  void mute_groups(bool muted) override { inner_->mute_groups(muted); }
  Endpoint endpoint() const override { return inner_->endpoint(); }
  std::uint32_t frame_bytes_max() const override { return inner_->frame_bytes_max(); }
  void register_counters(dataplane::Registry& registry, const std::string& node) const override {
    inner_->register_counters(registry, node);
  }

  std::uint32_t index() const { return device_->index(); }
  /// Receive buffers that the roles or the links hold.
  std::uint32_t buffers_held() const;
  bool ran_out_of_buffers() const;

 private:
  void take_from_links(Nanos now, std::size_t frames_max);
  void deliver_at(Nanos at, const dataplane::RxFrame& frame, bool damaged);

  SimNetwork& network_;
  const NodeTransportOptions options_;
  const std::vector<NetworkObserver*>& observers_;
  Rng rng_;
  // Frames from links are copied, so that a leak or an overrun shows as it does without links.
  FramePool copies_;
  bool copy_failed_ = false;
  std::multimap<Nanos, dataplane::RxFrame> pending_;  // by when the roles get them
  // It is empty between polls. Constructing it for each would take 7 % of a simulation.
  std::array<dataplane::RxFrame, 32> burst_;
  std::unique_ptr<SimTransport> device_;
  std::unique_ptr<WatchedTransport> watched_;
  std::optional<dataplane::LinkTransport> links_;
  dataplane::Transport* inner_;  // the links, or the device
};

}  // namespace annulus::sim
