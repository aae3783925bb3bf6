#include "tests/sim/checkers/transfer_watch.h"

#include <utility>

#include "consensus/wire/messages.h"
#include "consensus/wire/transfer_messages.h"

namespace annulus::sim {

using consensus::MessageType;

void TransferWatch::on_deliver(Nanos now, std::uint32_t receiver, std::span<const std::byte> head) {
  const auto& header = *reinterpret_cast<const dataplane::FrameHeader*>(head.data());
  if (header.version != dataplane::kWireVersion) return;
  const std::byte* message = head.data() + sizeof header;
  if (header.type == static_cast<std::uint8_t>(MessageType::kStateManifest)) {
    const auto& offer = *reinterpret_cast<const consensus::StateManifest*>(message);
    if (offer.offer == static_cast<std::uint8_t>(consensus::StateOffer::kHere))
      chunks_[receiver] = 0;
  }
  if (header.type != static_cast<std::uint8_t>(MessageType::kStateChunk)) return;
  const std::uint64_t chunks = ++chunks_[receiver];
  if (!armed_ || now >= armed_->end) return;
  if (chunks * 1'000 < kChunksOfSmallState * armed_->amount) return;
  const Fault fault = *std::exchange(armed_, std::nullopt);
  midway_(fault, consensus::NodeId{header.sender.get()}, receiver);
}

}  // namespace annulus::sim
