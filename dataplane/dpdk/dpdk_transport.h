// One role's transport on a DPDK port. A received mbuf is referenced up to the worker. A sent frame
// is copied into one mbuf on every device, so software devices measure what a NIC runs. Frames to
// other roles of the port go through their inboxes. One thread polls it.
#pragma once

#include <memory>

#include "dataplane/dpdk/dpdk_port.h"
#include "dataplane/dpdk/transmit_queue.h"

namespace annulus::dataplane {

/// What the device has taken from one role. Frames to other roles of the port do not count.
enum class TransmitCounter : std::uint8_t {
  kPackets,
  kBytes,  // They include the Ethernet headers.
  kCount,
};

class DpdkTransport final : public Transport, private PacketSink {
 public:
  DpdkTransport(std::shared_ptr<DpdkPort> port, std::uint32_t role);
  ~DpdkTransport() override;

  std::uint32_t receive(Nanos now, std::span<RxFrame> frames) override;
  void transmit(Nanos now, std::span<TxFrame> frames) override;
  Nanos flush(Nanos now) override;
  bool transmit_queue_full() const override { return !queue_.empty(); }
  std::uint32_t receive_queue_frames() const override { return port_->role_queue_frames(role_); }
  Status join(const Endpoint& group) override { return port_->join(role_, group); }
  void mute_groups(bool muted) override { inbox_.mute_groups(muted); }
  Endpoint endpoint() const override { return inbox_.endpoint(); }
  std::uint32_t frame_bytes_max() const override { return port_->frame_bytes_max(); }
  void register_counters(Registry& registry, const std::string& node) const override;

 private:
  std::uint32_t receive_from_device(Nanos now, std::span<RxFrame> frames);
  void route(Nanos now, TxFrame& frame);
  bool send_to_siblings(const TxFrame& frame);
  void send_to_device(const TxFrame& frame, const MacAddress& to);
  void complete_checksums(rte_mbuf* mbuf, UdpHeaders& headers) const;
  void send_packet(std::span<const std::byte> packet) override;
  void enqueue(rte_mbuf* mbuf, TransmitQueue::Amount amount);
  void drain();

  Counters<TransmitCounter> sent_;
  Histogram backlogs_;  // of the frames that a full device queue has left waiting
  const std::shared_ptr<DpdkPort> port_;
  const std::uint32_t role_;
  const std::uint32_t roles_;
  RoleInbox& inbox_;
  TransmitQueue queue_;
  std::uint32_t first_source_ = 0;  // Rotates, so that no busy source starves the others.
  Nanos check_others_at_ = 0;
  RouteCache routes_;
};

}  // namespace annulus::dataplane
