#include "dataplane/dpdk/shared_net_stack.h"

namespace annulus::dataplane {

bool SharedNetStack::join(std::uint32_t group) {
  const std::lock_guard lock(mutex_);
  return stack_.join(group);
}

void SharedNetStack::announce_again() {
  const std::lock_guard lock(mutex_);
  stack_.announce_again();
}

void SharedNetStack::on_packet(Nanos now, const Packet& packet, PacketSink& sink) {
  const std::lock_guard lock(mutex_);
  sink_ = &sink;
  stack_.on_packet(now, packet);
  if (packet.kind == PacketKind::kArp) generation_.fetch_add(1, std::memory_order_relaxed);
}

void SharedNetStack::tick(Nanos now, PacketSink& sink) {
  const std::lock_guard lock(mutex_);
  sink_ = &sink;
  stack_.tick(now);
}

std::optional<MacAddress> SharedNetStack::resolve(Nanos now, std::uint32_t address,
                                                  PacketSink& sink) {
  const std::lock_guard lock(mutex_);
  sink_ = &sink;
  const MacAddress* mac = stack_.resolve(now, address);
  return mac != nullptr ? std::optional{*mac} : std::nullopt;
}

}  // namespace annulus::dataplane
