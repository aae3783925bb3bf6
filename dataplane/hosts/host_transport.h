// Translates between the host ids that links and roles use and the IPv4 addresses of a device. It
// lies above the authentication, and passes the datagrams of nodes without a host name unchanged.
// docs/internals/host-names.md has the design. One core owns it, and it never waits for a lookup.
#pragma once

#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "dataplane/hosts/host_packets.h"
#include "dataplane/hosts/host_table.h"
#include "dataplane/transport.h"

namespace annulus::dataplane {

enum class HostCounter : std::uint8_t {
  kDropUnresolved,    // The destination's address is not known yet.
  kDropWrongAddress,  // The sender's name resolves to another address than it has sent from.
  kDropMalformed,
  kCount,
};

class HostTransport final : public Transport {
 public:
  /// Others know this transport by `host`, which is a host id or the device's address.
  HostTransport(std::unique_ptr<Transport> device, std::uint32_t host);

  std::uint32_t receive(Nanos now, std::span<RxFrame> frames) override;
  void transmit(Nanos now, std::span<TxFrame> frames) override;
  Endpoint endpoint() const override { return {host_, bound_.port}; }
  std::uint32_t frame_bytes_max() const override {
    return device_->frame_bytes_max() - (is_host_id(host_) ? kHeaderBytes : 0);
  }
  bool set_group(const ReceiverGroup& group) override;
  void register_counters(Registry& registry, const std::string& node) const override;

  Nanos flush(Nanos now) override { return device_->flush(now); }
  bool authenticates() const override { return device_->authenticates(); }
  Status join(const Endpoint& group) override { return device_->join(group); }
  void mute_groups(bool muted) override { device_->mute_groups(muted); }
  bool transmit_queue_full() const override { return device_->transmit_queue_full(); }
  std::uint32_t receive_queue_frames() const override { return device_->receive_queue_frames(); }
  int wait_descriptor() const override { return device_->wait_descriptor(); }
  void touch_memory(std::uint32_t frames, std::uint64_t bytes) override {
    device_->touch_memory(frames, bytes);
  }

  const Counters<HostCounter>& host_counters() const { return host_counters_; }

 private:
  static constexpr std::uint32_t kHeaderBytes = sizeof(HostHeader);

  bool translate(RxFrame& datagram, Nanos now);
  bool is_at(std::uint32_t id, std::uint32_t source);
  std::uint32_t address_of(std::uint32_t host);
  NamedHost* entry_of(std::uint32_t id);
  void ask_for_names(const Endpoint& peer, Nanos now);
  bool on_name_packet(const RxFrame& datagram, Nanos now);
  void send_name_packet(HostPacketKind kind, const NamedHost& host, const Endpoint& to, Nanos now);
  bool drop(HostCounter cause) {
    host_counters_[cause].add();
    return false;
  }

  Counters<HostCounter> host_counters_;
  const std::unique_ptr<Transport> device_;
  HostTable& table_ = HostTable::instance();
  const Endpoint bound_;
  const std::uint32_t host_;
  bool needs_name_ = false;
  Nanos ask_again_at_ = 0;
  std::vector<TxFrame> burst_;
  std::vector<std::byte> heads_;  // The heads of `burst_`, each behind a HostHeader.
};

}  // namespace annulus::dataplane
