#include "dataplane/offload/spreading_transport.h"

#include <algorithm>
#include <utility>

namespace annulus::dataplane {

SpreadingTransport::SpreadingTransport(std::unique_ptr<Transport> device,
                                       std::span<const std::shared_ptr<SenderStage>> stages)
    : device_(std::move(device)),
      host_(device_->endpoint().address),
      stages_(stages.begin(), stages.end()) {
  CHECK(!stages_.empty());
  for (const auto& stage : stages_) outlets_.push_back(&stage->add_outlet(device_->make_sender()));
}

SpreadingTransport::~SpreadingTransport() {
  for (SenderStage::Outlet* const outlet : outlets_) outlet->lane.close();
}

/// The receivers of the group get most of a coordinator's packets, so they take the stages in turn.
SendLane& SpreadingTransport::lane_to(const Endpoint& peer) {
  std::uint32_t number = 0;
  while (number < receivers_.size() && receivers_[number] != peer) ++number;
  if (number == receivers_.size()) number = peer.address + peer.port;
  return outlets_[number % static_cast<std::uint32_t>(outlets_.size())]->lane;
}

void SpreadingTransport::transmit(Nanos now, std::span<TxFrame> frames) {
  for (std::size_t next = 0; next < frames.size();) {
    const std::size_t first = next;
    while (next < frames.size() && stays_with_device(frames[next])) ++next;
    if (next != first) cutter_.transmit(*device_, now, frames.subspan(first, next - first));
    for (; next < frames.size() && !stays_with_device(frames[next]); ++next) {
      if (lane_to(frames[next].to).add(frames[next])) continue;
      counters_[TransportCounter::kTxDropFull].add();
    }
  }
  for (SenderStage::Outlet* const outlet : outlets_) outlet->lane.publish();
}

/// Nothing wakes the role when a stage has made room again.
Nanos SpreadingTransport::flush(Nanos now) {
  const Nanos device_at = device_->flush(now);
  return transmit_queue_full() ? now : device_at;
}

bool SpreadingTransport::transmit_queue_full() const {
  return device_->transmit_queue_full() ||
         std::ranges::any_of(outlets_, [](auto* outlet) { return outlet->lane.is_full(); });
}

bool SpreadingTransport::set_group(const ReceiverGroup& group) {
  receivers_.clear();
  for (const ReceiverGroup::Receiver& receiver : group.receivers) {
    if (receiver.endpoint.address != host_) receivers_.push_back(receiver.endpoint);
  }
  return false;
}

void SpreadingTransport::register_counters(Registry& registry, const std::string& node) const {
  device_->register_counters(registry, node);
  for (std::size_t i = 0; i < stages_.size(); ++i) {
    outlets_[i]->device->register_counters(registry, node + "." + stages_[i]->name());
  }
  registry.add({node, "sender_stages", "tx_drop_full",
                [this] { return counters_[TransportCounter::kTxDropFull].get(); }});
}

}  // namespace annulus::dataplane
