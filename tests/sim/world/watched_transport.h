// Production's AuthenticatedTransport on a simulated device, with the intruder on both sides of it:
// below to overhear and inject datagrams, and above to see what is accepted.
#pragma once

#include <cstdint>
#include <string>

#include "dataplane/auth/authenticated_transport.h"
#include "tests/sim/faults/intruder.h"

namespace annulus::sim {

class WatchedTransport final : public dataplane::Transport {
 public:
  /// The references must outlive this object.
  WatchedTransport(SimNetwork& network, Transport& device, Intruder& intruder, bool encrypt,
                   Rng rng);

  std::uint32_t receive(Nanos now, std::span<dataplane::RxFrame> frames) override;
  void transmit(Nanos now, std::span<dataplane::TxFrame> frames) override;

  Nanos flush(Nanos now) override { return inner_.flush(now); }
  bool transmit_queue_full() const override { return inner_.transmit_queue_full(); }
  std::uint32_t receive_queue_frames() const override { return inner_.receive_queue_frames(); }
  Status join(const Endpoint& group) override { return inner_.join(group); }
  void mute_groups(bool muted) override { inner_.mute_groups(muted); }
  Endpoint endpoint() const override { return inner_.endpoint(); }
  std::uint32_t frame_bytes_max() const override { return inner_.frame_bytes_max(); }
  void register_counters(dataplane::Registry& registry, const std::string& node) const override {
    inner_.register_counters(registry, node);
  }

  std::uint32_t waiting() const { return static_cast<std::uint32_t>(inner_.waiting()); }

 private:
  class Wire;

  SimNetwork& network_;
  Intruder& intruder_;
  const std::uint32_t start_;
  std::optional<Nanos> clock_ahead_;  // At the first turn.
  std::vector<std::byte> content_;    // Of the datagram that is being sealed.
  std::uint64_t forgeries_ = 0;       // That this transport has been given.
  dataplane::AuthenticatedTransport inner_;
};

}  // namespace annulus::sim
