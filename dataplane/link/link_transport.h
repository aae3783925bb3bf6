// Reliable, paced links over a transport that carries single packets: UDP, DPDK or the simulator.
// Roles see a Transport with long frames that are rarely lost. See docs/internals/links.md.
// Like the roles, the layer reads no clock and does no I/O of its own. One core owns it.
#pragma once

#include <array>
#include <cstdint>
#include <memory>
#include <vector>

#include "dataplane/link/link_counters.h"
#include "dataplane/link/link_table.h"
#include "dataplane/link/shortcut.h"
#include "dataplane/transport.h"

namespace annulus::dataplane {

/// The longest frame on a link, whatever the MTU. It fills the largest IPv4 datagram.
constexpr std::uint32_t kLinkFrameBytesMax = kMtuMax - kIpUdpHeaderBytes - links::kFramesOverhead;

struct LinkOptions {
  /// Names this start of the node. It must not be 0, nor that of an earlier start at this endpoint.
  std::uint64_t incarnation = 0;
  /// What frame_bytes_max() returns; at most kLinkFrameBytesMax.
  std::uint32_t frame_bytes_max = kLinkFrameBytesMax;
  /// How many received frames that were longer than a packet the node may hold at once. When they
  /// are used up, senders have to wait. Each takes 64 KiB of address space, touched as it is used.
  std::uint32_t reassembly_buffers = 8'192;
  /// How many peers may have links at once. A link that is idle for ten seconds expires.
  std::uint32_t peers_max = 4'096;
  /// A link sends up to this many packets before the next one has its turn, and the device gets
  /// them at once. It is at most PacketWriter::kBurst.
  std::uint32_t packets_per_turn = 32;
  /// Whether the device cuts runs into packets (run_cutter.h), as a SpreadingTransport does.
  bool device_takes_runs = false;
};

/// The owner calls receive() in every turn, which also runs the timers, and flush() at the end of
/// the turn. counters() counts packets received; the device keeps its own counters.
class LinkTransport final : public Transport {
 public:
  /// `device` must outlive this object.
  LinkTransport(Transport& device, const LinkOptions& options);
  LinkTransport(std::unique_ptr<Transport> device, const LinkOptions& options);

  /// Sends the frames for `receiver`, a node of the same process, through a ring in memory. Call it
  /// at most once, before either is used. They may be destroyed in any order.
  void add_shortcut_to(LinkTransport& receiver);

  std::uint32_t receive(Nanos now, std::span<RxFrame> frames) override;
  void transmit(Nanos now, std::span<TxFrame> frames) override;
  Nanos flush(Nanos now) override;
  LinkState link_state(const Endpoint& peer) const override { return links_.state(peer); }
  bool set_group(const ReceiverGroup& group) override;

  Status join(const Endpoint& group) override { return device_.join(group); }
  void mute_groups(bool muted) override { device_.mute_groups(muted); }
  Endpoint endpoint() const override { return device_.endpoint(); }
  std::uint32_t frame_bytes_max() const override { return options_.frame_bytes_max; }
  int wait_descriptor() const override { return device_.wait_descriptor(); }
  void touch_memory(std::uint32_t frames, std::uint64_t bytes) override;
  void register_counters(Registry& registry, const std::string& node) const override;

  const Counters<LinkCounter>& link_counters() const { return link_counters_; }

 private:
  static constexpr std::uint32_t kBurst = 32;

  bool receive_burst(Nanos now);
  void receive_from_shortcuts(Nanos now);

  std::unique_ptr<Transport> owned_device_;
  Transport& device_;
  const LinkOptions options_;
  Counters<LinkCounter> link_counters_;
  BufferPool reassembly_;
  links::ReceiveRoom room_;
  std::vector<RxFrame> received_;  // Complete frames that the owner has not taken yet.
  links::ReceiveContext inbound_;
  links::LinkTable links_;
  const std::uint32_t bursts_max_;  // One receive() reads at most a full queue.
  std::array<RxFrame, kBurst> burst_;
  Nanos drained_at_ = 0;  // When the device's queue was last found empty.
  std::shared_ptr<links::Shortcut> shortcut_out_;
  std::vector<std::shared_ptr<links::Shortcut>> shortcuts_in_;
  Nanos shortcut_used_at_ = 0;
  bool has_sent_by_shortcut_ = false;  // since the last flush()
};

}  // namespace annulus::dataplane
