// All links of a node: finds or makes the link for a packet or a frame, lets the links that have
// something to send take turns at the device, and runs their timers.
#pragma once

#include <cstdint>
#include <optional>
#include <vector>

#include "dataplane/endpoint_table.h"
#include "dataplane/link/sender.h"

namespace annulus::dataplane::links {

class LinkTable final : private InboundFinder {
 public:
  LinkTable(Transport& device, bool takes_runs, std::uint64_t incarnation, std::uint32_t peers_max,
            std::uint32_t packets_per_turn, ReceiveContext& inbound);

  /// These start to load the links of a burst, so that their cache misses overlap.
  void prefetch(std::span<const RxFrame> datagrams);
  void prefetch(std::span<const TxFrame> frames);

  /// Takes a valid packet. `unpolled` is how long ago the device's queue was last found empty.
  void on_packet(const ParsedPacket& packet, const RxFrame& datagram, Nanos now, Nanos unpolled);
  /// Queues a frame for the next send().
  void push(TxFrame& frame, Nanos now);
  void set_group(const ReceiverGroup& group);

  /// Sends what windows and device allow. `acks` adds the acknowledgements that are due.
  void send(bool acks, Nanos now);
  void run_timers(Nanos now);

  /// When send() or run_timers() next has work, unless the device's queue is full.
  Nanos deadline() const { return std::min({acks_at_, timers_at_, parcels_.deadline()}); }
  /// Whether links are waiting for room in the device's queue.
  bool waits_for_device() const { return !ready_.empty(); }
  LinkState state(const Endpoint& endpoint) const;

 private:
  struct Outbound {
    std::optional<LinkSender> sender;  // Made with the first frame.
    bool in_ready = false;
    bool in_busy = false;
  };
  struct Peer {
    Endpoint endpoint;
    InboundLinks inbound;
    Outbound outbound;
    bool in_owing = false;
    Nanos received_at = 0;  // See LinkState.
    Nanos used_at = 0;
  };

  bool names_group(const Endpoint& endpoint) const {
    return group_.sender && group_.sender->destination() == endpoint;
  }
  template <typename Frame>
  void prefetch_links(std::span<const Frame> frames, Endpoint Frame::*endpoint, bool for_acks);
  InboundLinks* inbound_from(const Endpoint& endpoint) override;
  SendContext send_context();
  Peer* find_or_add(const Endpoint& endpoint, Nanos now);
  void mark_ready(Outbound& link);
  void on_ack(Outbound& link, const Endpoint& from, const Ack& ack, Nanos now, Nanos unpolled);
  void send_ready(Nanos now);
  void send_due_acks(Nanos now);
  void expire_idle_peers(Nanos now);
  void report_black_hole(Nanos now);

  Transport& device_;
  const std::uint32_t peers_max_;
  const std::uint32_t packets_per_turn_;
  ReceiveContext& inbound_;
  ParcelPool parcels_;
  PacketWriter writer_;
  EndpointTable<Peer> peers_;
  Outbound group_;
  std::vector<Outbound*> ready_;  // Links that may have something to send, in turn order.
  std::vector<Outbound*> busy_;   // Links that may need their timer.
  std::vector<Peer*> owing_;      // Peers that may be owed an acknowledgement.
  Nanos acks_at_ = kNever;
  Nanos timers_at_ = kNever;
  Nanos expire_at_ = 0;
};

}  // namespace annulus::dataplane::links
