#include "dataplane/auth/sealing_transport.h"

#include <utility>

namespace annulus::dataplane::auth {

SealingTransport::SealingTransport(std::unique_ptr<Transport> device, KeySchedule keys,
                                   const Sealer& first, std::uint8_t type)
    : device_(std::move(device)),
      keys_(std::move(keys)),
      sealer_(*device_, keys_, first, auth_counters_),
      type_(type) {}

void SealingTransport::transmit(Nanos now, std::span<TxFrame> frames) {
  keys_.refresh();
  sealer_.transmit(now, type_, frames);
}

void SealingTransport::register_counters(Registry& registry, const std::string& node) const {
  device_->register_counters(registry, node);
  registry.add(
      {node, "auth", "sealed", [this] { return auth_counters_[AuthCounter::kSealed].get(); }});
}

}  // namespace annulus::dataplane::auth
