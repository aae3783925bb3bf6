#include "consensus/stages/replica/direct_order.h"

#include <utility>

namespace annulus::consensus {

void DirectOrder::on_frame(const Received& in, Nanos now) {
  if (in.type == MessageType::kSubmit) streams_.on_submit(in, now);
  if (in.type == MessageType::kSubmitProbe) streams_.on_probe(in, now);
}

void DirectOrder::take_proposal(Nanos now) {
  Proposal* const proposal = context_.rings.proposals.front();
  if (proposal == nullptr || context_.rings.deliveries.room() == 0) return;
  context_.rings.deliveries.push({DeliveryKind::kDirect, next_, from_wire(proposal->message.value),
                                  std::move(proposal->payload), now});
  ++next_;
  context_.rings.proposals.pop();
}

std::uint32_t DirectOrder::deliver() {
  const std::uint32_t room = context_.rings.deliveries.room();
  for (std::uint32_t delivered = 0; delivered < room; ++delivered) {
    const SubmitStreams::Ready* ready = streams_.front();
    if (ready == nullptr) return delivered;
    CHECK(context_.rings.deliveries.push(
        {DeliveryKind::kDirect, next_, ready->value, ready->bytes, ready->received}));
    ++next_;
    streams_.pop();
  }
  context_.learner.count_back_pressure();
  return room;
}

}  // namespace annulus::consensus
