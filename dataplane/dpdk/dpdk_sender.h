// Sends frames to other hosts through one transmit queue of a DPDK port. Each frame is copied into
// one mbuf on every device, so software devices measure what a NIC runs. One thread owns it.
#pragma once

#include "dataplane/dpdk/dpdk_port.h"
#include "dataplane/dpdk/transmit_queue.h"

namespace annulus::dataplane {

/// What the device has taken from one sender. Frames to other roles of the port do not count.
enum class TransmitCounter : std::uint8_t {
  kPackets,
  kBytes,  // They include the Ethernet headers.
  kCount,
};

class DpdkSender final : public PacketSink {
 public:
  /// Senders whose `number` is equal modulo the device's transmit queues take turns at one. The
  /// port and the counters must outlive this object.
  DpdkSender(DpdkPort& port, const Endpoint& endpoint, std::uint32_t number,
             Counters<TransportCounter>& counters);
  DpdkSender(const DpdkSender&) = delete;
  DpdkSender& operator=(const DpdkSender&) = delete;
  ~DpdkSender() { drain(); }

  /// Queues a copy of the frame for the device, and drains the queue after each burst.
  void send(Nanos now, const TxFrame& frame);
  void send_packet(std::span<const std::byte> packet) override;
  /// Gives the device what it takes of the queued frames.
  void drain();
  /// Drains the queue, and returns when to try again.
  Nanos flush(Nanos now);
  bool has_backlog() const { return !queue_.empty(); }
  void register_counters(Registry& registry, const std::string& node) const;

  static std::uint32_t body_bytes(const TxFrame& frame) {
    return static_cast<std::uint32_t>(frame.head.size()) + frame.payload.size();
  }
  static void copy_body(const TxFrame& frame, std::byte* to);

 private:
  void send_to(const MacAddress& to, const TxFrame& frame);
  void complete_checksums(rte_mbuf* mbuf, UdpHeaders& headers) const;
  void enqueue(rte_mbuf* mbuf, TransmitQueue::Amount amount);

  Counters<TransmitCounter> sent_;
  Histogram backlogs_;  // of the frames that a full device queue has left waiting
  Counters<TransportCounter>& counters_;
  DpdkPort& port_;
  const Endpoint endpoint_;
  TransmitQueue queue_;
  RouteCache routes_;
};

}  // namespace annulus::dataplane
