// Spreads the packets of one role over the sender stages of its server. All packets for one peer
// take the same stage, because a link would take reordered packets for lost ones. What the role
// receives, and what it sends to its own host or by multicast, goes through its own device.
// It takes runs (link/run_cutter.h), which the stages cut into packets.
#pragma once

#include <cstdint>
#include <memory>
#include <span>
#include <string>
#include <vector>

#include "dataplane/offload/sender_stage.h"
#include "dataplane/transport.h"

namespace annulus::dataplane {

class SpreadingTransport final : public Transport {
 public:
  /// `device` carries single packets, and can make senders. There is at least one stage, and none
  /// has been polled yet.
  SpreadingTransport(std::unique_ptr<Transport> device,
                     std::span<const std::shared_ptr<SenderStage>> stages);
  SpreadingTransport(const SpreadingTransport&) = delete;
  SpreadingTransport& operator=(const SpreadingTransport&) = delete;
  ~SpreadingTransport() override;

  void transmit(Nanos now, std::span<TxFrame> frames) override;
  Nanos flush(Nanos now) override;
  bool transmit_queue_full() const override;
  bool set_group(const ReceiverGroup& group) override;
  void register_counters(Registry& registry, const std::string& node) const override;

  std::uint32_t receive(Nanos now, std::span<RxFrame> frames) override {
    return device_->receive(now, frames);
  }
  std::uint32_t receive_queue_frames() const override { return device_->receive_queue_frames(); }
  bool authenticates() const override { return device_->authenticates(); }
  Status join(const Endpoint& group) override { return device_->join(group); }
  void mute_groups(bool muted) override { device_->mute_groups(muted); }
  Endpoint endpoint() const override { return device_->endpoint(); }
  std::uint32_t frame_bytes_max() const override { return device_->frame_bytes_max(); }
  void touch_memory(std::uint32_t frames, std::uint64_t bytes) override {
    device_->touch_memory(frames, bytes);
  }

 private:
  bool stays_with_device(const TxFrame& packet) const {
    return packet.to.address == host_ || packet.to.multicast();
  }
  SendLane& lane_to(const Endpoint& peer);

  const std::unique_ptr<Transport> device_;
  const std::uint32_t host_;
  const std::vector<std::shared_ptr<SenderStage>> stages_;
  std::vector<SenderStage::Outlet*> outlets_;  // by stage
  std::vector<Endpoint> receivers_;            // of the group, on other hosts
  links::RunCutter cutter_;                    // for what stays with the device
};

}  // namespace annulus::dataplane
