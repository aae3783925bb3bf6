// The stage that reads a port's receive queue for all of its roles, on a device that cannot steer
// frames to a queue for each.
#pragma once

#include <memory>

#include "dataplane/dpdk/dpdk_port.h"
#include "dataplane/dpdk/frame_memory.h"
#include "dataplane/dpdk/transmit_queue.h"
#include "dataplane/stage.h"

namespace annulus::dataplane {

class ReceiverStage final : public Stage, private PacketSink {
 public:
  explicit ReceiverStage(std::shared_ptr<DpdkPort> port) : port_(std::move(port)) {}

  PollResult poll(Nanos now, std::uint32_t /*budget*/) override {
    register_dpdk_thread();
    PacketDistributor& distributor = port_->distributor(0);
    const std::uint64_t before = distributor.frames_read();
    distributor.note_poll(now);
    distributor.receive(now, {unused_inbox_, *this, port_->receiver_counters()}, {});
    const auto work = static_cast<std::uint32_t>(distributor.frames_read() - before);
    stack_queue_.drain();
    return {work, kNever};
  }
  const char* name() const override { return "receiver"; }

 private:
  void send_packet(std::span<const std::byte> packet) override {
    if (rte_mbuf* const mbuf = port_->tx_pool().copy(packet)) stack_queue_.push(mbuf, {});
  }

  const std::shared_ptr<DpdkPort> port_;
  // The distributor keeps no frame for a poller without an address.
  RoleInbox unused_inbox_{{}, 0, 1, 2};
  TransmitQueue stack_queue_{port_->device(), 0, kBurstFrames};  // of the net stack
};

}  // namespace annulus::dataplane
