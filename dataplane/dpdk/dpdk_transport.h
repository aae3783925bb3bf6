// One role's transport on a DPDK port. A received mbuf is referenced up to the worker. Frames to
// other roles of the port go through their inboxes. One thread polls it.
#pragma once

#include <memory>

#include "dataplane/dpdk/dpdk_port.h"
#include "dataplane/dpdk/dpdk_sender.h"

namespace annulus::dataplane {

class DpdkTransport final : public Transport {
 public:
  DpdkTransport(std::shared_ptr<DpdkPort> port, std::uint32_t role, bool may_wait);
  ~DpdkTransport() override { inbox_.close(); }

  std::uint32_t receive(Nanos now, std::span<RxFrame> frames) override;
  void transmit(Nanos now, std::span<TxFrame> frames) override;
  Nanos flush(Nanos now) override;
  int wait_descriptor() const override { return wait_descriptor_; }
  bool transmit_queue_full() const override { return sender_.has_backlog(); }
  std::uint32_t receive_queue_frames() const override { return port_->role_queue_frames(role_); }
  Status join(const Endpoint& group) override { return port_->join(role_, group); }
  void mute_groups(bool muted) override { inbox_.mute_groups(muted); }
  Endpoint endpoint() const override { return inbox_.endpoint(); }
  std::uint32_t frame_bytes_max() const override { return port_->frame_bytes_max(); }
  std::unique_ptr<Transport> make_sender() override;
  void register_counters(Registry& registry, const std::string& node) const override;

 private:
  class FurtherSender;

  std::uint32_t receive_from_device(Nanos now, std::span<RxFrame> frames);
  void route(Nanos now, TxFrame& frame);
  bool send_to_siblings(const TxFrame& frame);

  const std::shared_ptr<DpdkPort> port_;
  const std::uint32_t role_;
  const std::uint32_t roles_;
  const int wait_descriptor_;
  RoleInbox& inbox_;
  DpdkSender sender_;
  std::uint32_t first_source_ = 0;  // Rotates, so that no busy source starves the others.
  Nanos check_others_at_ = 0;
  bool has_fed_sibling_ = false;  // since the last flush()
};

}  // namespace annulus::dataplane
