#include "dataplane/link/receiver.h"

#include <algorithm>
#include <utility>

namespace annulus::dataplane::links {
namespace {

std::uint32_t saturated(Nanos duration) {
  return static_cast<std::uint32_t>(std::clamp<Nanos>(duration, 0, UINT32_MAX));
}

/// The size that the frame at the start of `body` claims. If that cannot be right, the rest of the
/// body counts as one frame, which its receiver then refuses and counts.
std::uint32_t first_frame_bytes(std::span<const std::byte> body) {
  if (body.size() < sizeof(FrameHeader)) return static_cast<std::uint32_t>(body.size());
  const auto& header = *reinterpret_cast<const FrameHeader*>(body.data());
  const std::uint64_t claimed = sizeof(FrameHeader) + header.message_bytes + header.payload_bytes;
  return static_cast<std::uint32_t>(std::min<std::uint64_t>(claimed, body.size()));
}

}  // namespace

// A quarter of the queue is left for acknowledgements, votes and links that are just starting.
ReceiveRoom::ReceiveRoom(std::uint32_t queue_packets, std::uint32_t packet_bytes)
    : bytes_(std::uint64_t{queue_packets} * packet_bytes * 3 / 4),
      period_packets_(2 * queue_packets) {}

void ReceiveRoom::on_busy_packet(std::uint64_t& counted_in) {
  if (std::exchange(counted_in, period_) != period_) ++links_;
  if (++packets_ < period_packets_) return;
  ++period_;
  packets_ = 0;
  links_before_ = std::exchange(links_, 0);
}

std::uint16_t ReceiveRoom::share_kib() const {
  const std::uint64_t share = bytes_ / std::max({links_, links_before_, 1U});
  return static_cast<std::uint16_t>(std::min<std::uint64_t>(share / 1'024, UINT16_MAX));
}

void LinkReceiver::on_data(const ParsedPacket& packet, const RxFrame& datagram, Nanos now,
                           Nanos unpolled, ReceiveContext& context) {
  const PacketHeader& header = *packet.header;
  const std::uint64_t sequence = packet.data->sequence;
  const std::uint64_t floor = sequence - packet.data->floor_distance;
  if (header.incarnation != incarnation_) {
    *this = {};
    incarnation_ = header.incarnation;
    advance_to(floor);
    reassembly_.abandon_below(floor);
  } else if (floor > received_below_) {
    context.counters[LinkCounter::kGapsSkipped].add();
    advance_to(floor);
    reassembly_.abandon_below(floor);
  }
  if (header.number > newest_.number && !packet.has(kSideChannel)) {
    newest_ = {header.number, header.sent_at, now, unpolled};
  }
  if (packet.has(kMoreWaiting)) context.room.on_busy_packet(counted_in_);
  // While there is a gap, every arrival is evidence that the sender needs for its repair. That
  // includes the one that closes the gap, since the packet that asked for an answer has overtaken
  // it.
  const bool urgent =
      packet.has(kAckNow) || sequence != received_below_ || seen_below_ != received_below_;
  ack_at_ = std::min(ack_at_, urgent ? now : now + packet.data->ack_within_us * kMicrosecond);
  if (sequence < received_below_ || has_arrived(sequence)) {
    context.counters[LinkCounter::kDuplicates].add();
    return;
  }
  if (!deliver(packet, datagram, context)) {
    context.counters[LinkCounter::kDropNoBuffer].add();
    return;
  }
  if (sequence == received_below_ && sequence == seen_below_) [[likely]] {
    received_below_ = seen_below_ = sequence + 1;
    return;
  }
  arrived_.resize(kBitmapWordsMax);
  flip(sequence);
  seen_below_ = std::max(seen_below_, sequence + 1);
  advance_to(received_below_);
}

/// Moves received_below_ to `floor`, and on over everything that has arrived behind it.
void LinkReceiver::advance_to(std::uint64_t floor) {
  for (; received_below_ < seen_below_; ++received_below_) {
    if (has_arrived(received_below_)) {
      flip(received_below_);
    } else if (received_below_ >= floor) {
      return;
    }
  }
  received_below_ = seen_below_ = std::max(received_below_, floor);
}

/// Returns false if there was no memory for the packet.
bool LinkReceiver::deliver(const ParsedPacket& packet, const RxFrame& datagram,
                           ReceiveContext& context) {
  const Slice& head = datagram.head;
  std::uint32_t offset = packet.body_offset;
  if (packet.segment != nullptr) {
    Slice frame;
    const Reassembly::Outcome outcome = reassembly_.add(
        packet, head.bytes().subspan(offset), datagram.payload.bytes(), context.pool, frame);
    if (frame) context.frames.push_back({datagram.from, std::move(frame), {}});
    return outcome != Reassembly::Outcome::kNoBuffer;
  }
  while (offset < head.size()) {
    const std::uint32_t bytes = first_frame_bytes(head.bytes().subspan(offset));
    const bool last = offset + bytes == head.size();
    context.frames.push_back(
        {datagram.from, head.part(offset, bytes), last ? datagram.payload : Slice{}});
    offset += bytes;
  }
  return true;
}

void LinkReceiver::write_ack(std::byte* place, std::uint16_t room_kib, Nanos now) {
  const std::uint32_t words = bitmap_words();
  *reinterpret_cast<AckHeader*>(place) = {
      .incarnation = incarnation_,
      .received_below = received_below_,
      .newest_number = newest_.number,
      .newest_sent_at = newest_.sent_at,
      .newest_read_at = static_cast<std::uint32_t>(newest_.read_at),
      .held_ns = saturated(now - newest_.read_at),
      .unpolled_ns = saturated(newest_.unpolled),
      .room_kib = room_kib,
      .words = static_cast<std::uint16_t>(words)};
  auto* bitmap = reinterpret_cast<u64le*>(place + sizeof(AckHeader));
  const std::uint64_t shift = received_below_ % 64;
  for (std::uint32_t i = 0; i < words; ++i) {
    const std::uint64_t low = arrived_[(received_below_ / 64 + i) % kBitmapWordsMax];
    const std::uint64_t high = arrived_[(received_below_ / 64 + i + 1) % kBitmapWordsMax];
    bitmap[i] = shift == 0 ? low : low >> shift | high << (64 - shift);
  }
  ack_at_ = kNever;
}

}  // namespace annulus::dataplane::links
