// Seals what another core sends for an AuthenticatedTransport. Receivers cannot tell the two apart,
// and their challenges are answered by the AuthenticatedTransport. One core owns it.
#pragma once

#include <cstdint>
#include <memory>
#include <string>

#include "dataplane/auth/sealer.h"
#include "dataplane/send_only_transport.h"

namespace annulus::dataplane::auth {

class SealingTransport final : public SendOnlyTransport {
 public:
  /// `type` is that of its envelopes. It may outlive `first`.
  SealingTransport(std::unique_ptr<Transport> device, KeySchedule keys, const Sealer& first,
                   std::uint8_t type);

  void transmit(Nanos now, std::span<TxFrame> frames) override;
  void register_counters(Registry& registry, const std::string& node) const override;

  Nanos flush(Nanos now) override { return device_->flush(now); }
  bool transmit_queue_full() const override { return device_->transmit_queue_full(); }
  Endpoint endpoint() const override { return device_->endpoint(); }
  std::uint32_t frame_bytes_max() const override {
    return device_->frame_bytes_max() - kEnvelopeBytes;
  }

 private:
  AuthCounters auth_counters_;
  const std::unique_ptr<Transport> device_;
  KeySchedule keys_;
  Sealer sealer_;
  const std::uint8_t type_;
};

}  // namespace annulus::dataplane::auth
