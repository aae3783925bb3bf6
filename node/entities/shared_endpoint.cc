#include "node/entities/shared_endpoint.h"

#include <algorithm>
#include <utility>

#include "consensus/wire/messages.h"
#include "dataplane/frame.h"

namespace annulus::tools {
namespace {

using consensus::MessageType;

constexpr std::uint32_t kInboxFrames = 128;

/// The receiver's port validates the frame later.
MessageType claimed_type(std::span<const std::byte> head) {
  if (head.size() < sizeof(dataplane::FrameHeader)) return {};
  return MessageType{reinterpret_cast<const dataplane::FrameHeader*>(head.data())->type};
}

bool is_only_for_clients(MessageType type) {
  return type == MessageType::kReply || type == MessageType::kStaleReply ||
         type == MessageType::kReplyChunk || type == MessageType::kQueryDone ||
         type == MessageType::kSubmitAck || type == MessageType::kHints ||
         type == MessageType::kClockAnswer;
}

}  // namespace

SharedEndpoint::SharedEndpoint(dataplane::Transport& transport) : wire_(transport) {}

/// A port takes a short burst for the last one, so the client's frames are replaced by others.
std::uint32_t SharedEndpoint::receive(Nanos now, std::span<dataplane::RxFrame> frames) {
  std::uint32_t count = for_replica_.take(frames);
  for (std::uint32_t diverted = 0; count < frames.size() && diverted < kInboxFrames;) {
    const std::uint32_t end = count + wire_.receive(now, frames.subspan(count));
    for (std::uint32_t i = count; i < end; ++i) {
      const MessageType type = claimed_type(frames[i].head.bytes());
      if (is_only_for_clients(type)) {
        for_client_.add(std::exchange(frames[i], {}));
        ++diverted;
        continue;
      }
      if (type == MessageType::kConfiguration) for_client_.add(frames[i]);
      if (i != count) std::swap(frames[count], frames[i]);
      ++count;
    }
    if (end < frames.size()) break;
  }
  // The port counts the packets of links as work.
  constexpr auto kPackets = dataplane::TransportCounter::kRxFrames;
  counters_[kPackets].set(wire_.counters()[kPackets].get());
  return count;
}

void SharedEndpoint::transmit(Nanos now, std::span<dataplane::TxFrame> frames) {
  for_client_.divert(wire_, now, frames);
}

Nanos SharedEndpoint::flush(Nanos now) {
  if (now >= client_due_at_ || !for_client_.empty()) {
    client_due_at_ = client_->poll(now, kInboxFrames + 1).deadline;
  }
  return std::min(wire_.flush(now), for_replica_.empty() ? client_due_at_ : now);
}

/// Other nodes know the endpoint as the replica's, so only the replica may greet them.
void SharedEndpoint::ClientSide::transmit(Nanos now, std::span<dataplane::TxFrame> frames) {
  for (dataplane::TxFrame& frame : frames) {
    const MessageType type = claimed_type(frame.head);
    if (type != MessageType::kGreeting && type != MessageType::kGreetingAnswer) {
      other_.divert(wire_, now, {&frame, 1});
    }
    frame.payload.reset();
  }
}

SharedEndpoint::Inbox::Inbox() : copies_(kInboxFrames, dataplane::kMtuMax + 1) {
  frames_.reserve(kInboxFrames);
}

void SharedEndpoint::Inbox::add(const dataplane::RxFrame& frame) {
  if (frames_.size() < kInboxFrames) frames_.push_back(frame);
}

void SharedEndpoint::Inbox::divert(dataplane::Transport& wire, Nanos now,
                                   std::span<dataplane::TxFrame> frames) {
  const dataplane::Endpoint own = wire.endpoint();
  while (!frames.empty()) {
    const auto frame = std::ranges::find(frames, own, &dataplane::TxFrame::to);
    if (frame != frames.begin()) wire.transmit(now, {frames.begin(), frame});
    if (frame == frames.end()) return;
    frames = {frame + 1, frames.end()};
    const dataplane::Slice payload = std::move(frame->payload);
    const auto bytes = static_cast<std::uint32_t>(frame->head.size()) + payload.size();
    dataplane::Slice copy = copies_.allocate();
    if (bytes > copy.size()) continue;
    std::ranges::copy(payload.bytes(), std::ranges::copy(frame->head, copy.mutable_data()).out);
    add({own, copy.part(0, bytes), {}, true});
  }
}

std::uint32_t SharedEndpoint::Inbox::take(std::span<dataplane::RxFrame> frames) {
  const auto count = static_cast<std::uint32_t>(std::min(frames.size(), frames_.size()));
  std::move(frames_.begin(), frames_.begin() + count, frames.begin());
  frames_.erase(frames_.begin(), frames_.begin() + count);
  return count;
}

}  // namespace annulus::tools
