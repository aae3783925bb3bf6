#include "dataplane/link/packet_writer.h"

#include <algorithm>
#include <cstring>

namespace annulus::dataplane::links {

std::byte* PacketWriter::next_head(Nanos now) {
  if (count_ == kBurst) flush(now);
  return heads_.data() + heads_used_;
}

/// The head has been written to next_head().
TxFrame& PacketWriter::add_packet(const Endpoint& to, std::size_t head_bytes) {
  TxFrame& packet = burst_[count_++];
  packet.to = to;
  packet.head = {heads_.data() + heads_used_, head_bytes};
  heads_used_ += head_bytes;
  return packet;
}

PacketHeader& PacketWriter::write_header(std::byte* head, std::uint8_t flags, Nanos now) {
  return *reinterpret_cast<PacketHeader*>(head) = {.magic = kFrameMagic,
                                                   .version = kWireVersion,
                                                   .type = kPacketType,
                                                   .version_min = kWireVersion,
                                                   .flags = flags,
                                                   .checksum = 0U,
                                                   .sent_at = static_cast<std::uint32_t>(now),
                                                   .incarnation = incarnation_,
                                                   .number = next_number_++};
}

/// Writes the acknowledgements that are owed and fit into `space`. Returns their size.
std::uint32_t PacketWriter::write_acks(PacketHeader& header, InboundLinks& inbound,
                                       std::span<std::byte> space, Nanos now) {
  std::uint32_t written = 0;
  const auto write = [&](LinkReceiver& receiver, std::uint8_t flag) {
    const std::uint32_t bytes = receiver.ack_bytes();
    if (receiver.ack_at() == kNever || written + bytes > space.size()) return;
    receiver.write_ack(space.data() + written, room_.share_kib(), now);
    header.flags |= flag;
    written += bytes;
  };
  write(inbound.unicast, kAcksUnicast);
  write(inbound.group, kAcksGroup);
  return written;
}

/// Like Slice::part(), but only the first of several with the same buffer is counted at once. That
/// one keeps the buffer alive until count_references() has added the others.
Slice PacketWriter::refer_to(const Slice& payload, std::uint32_t offset, std::uint32_t bytes) {
  if (payload.buffer() == last_buffer_) {
    ++uncounted_;
    return Slice::adopt(last_buffer_, payload.offset() + offset, bytes);
  }
  count_references();
  last_buffer_ = payload.buffer();
  return payload.part(offset, bytes);
}

void PacketWriter::count_references() {
  if (uncounted_ != 0) last_buffer_->references.fetch_add(uncounted_, std::memory_order_relaxed);
  last_buffer_ = nullptr;
  uncounted_ = 0;
}

std::uint64_t PacketWriter::send_data(const Endpoint& to, const DataPacket& packet,
                                      InboundLinks* inbound, Nanos now) {
  const std::uint32_t last = packet.piece.packets - 1;
  if (last == 0) return write_data(to, packet, inbound, now);
  DCHECK(takes_runs_);
  if (inbound == nullptr || inbound->ack_at() == kNever || !packet.piece.is_last()) {
    return write_data(to, packet, nullptr, now);
  }
  // The end of a frame may leave room for the acknowledgements, but a run cannot carry them.
  const std::uint64_t number = write_data(to, packet.part(0, last), nullptr, now);
  write_data(to, packet.part(last), inbound, now);
  return number;
}

std::uint64_t PacketWriter::write_data(const Endpoint& to, const DataPacket& packet,
                                       InboundLinks* inbound, Nanos now) {
  const Piece& piece = packet.piece;
  const Parcel& parcel = *piece.parcel;
  std::byte* const head = next_head(now);
  PacketHeader& header = write_header(head, packet.flags | kHasData, now);
  *reinterpret_cast<DataHeader*>(head + sizeof(PacketHeader)) = {
      packet.sequence, static_cast<std::uint16_t>(packet.sequence - packet.floor),
      static_cast<std::uint16_t>(packet.ack_within / kMicrosecond)};
  std::uint32_t size = kFramesOverhead;
  if (piece.is_segment()) {
    header.flags |= kIsSegment;
    *reinterpret_cast<SegmentHeader*>(head + size) = {piece.first_distance, piece.offset,
                                                      static_cast<std::uint16_t>(parcel.bytes())};
    size = kSegmentOverhead;
  }
  if (inbound != nullptr && inbound->ack_at() != kNever) {
    const std::uint32_t space = std::min(packet_bytes_ - size - piece.bytes, kAckBytesMax);
    const std::uint32_t written = write_acks(header, *inbound, {head + size, space}, now);
    if (written != 0) counters_[LinkCounter::kAcksPiggybacked].add();
    size += written;
  }
  if (piece.packets == 1) unsealed_[unsealed_count_++] = {head, size};
  next_number_ += piece.packets - 1;
  further_packets_ += piece.packets - 1;

  std::uint32_t copied = 0;
  if (piece.offset < parcel.head_bytes) {
    copied = std::min<std::uint32_t>(piece.bytes, parcel.head_bytes - piece.offset);
    std::memcpy(head + size, parcel.head.data() + piece.offset, copied);
  }
  TxFrame& datagram = add_packet(to, size + copied);
  if (copied < piece.bytes) {
    datagram.payload =
        refer_to(parcel.payload, piece.offset + copied - parcel.head_bytes, piece.bytes - copied);
  }
  return header.number;
}

void PacketWriter::send_acks(const Endpoint& to, InboundLinks& inbound, Nanos now) {
  std::byte* const head = next_head(now);
  PacketHeader& header = write_header(head, kTakesLongSpan, now);
  const std::span space(head + sizeof header, std::size_t{kAckBytesMax});
  const std::span packet(head, sizeof header + write_acks(header, inbound, space, now));
  unsealed_[unsealed_count_++] = packet;
  add_packet(to, packet.size());
  counters_[LinkCounter::kAckPackets].add();
}

void PacketWriter::send_bare(const Endpoint& to, const TxFrame& frame, Nanos now) {
  std::byte* const head = next_head(now);
  std::copy(frame.head.begin(), frame.head.end(), head);
  add_packet(to, frame.head.size()).payload = frame.payload;
  counters_[LinkCounter::kFramesSent].add();
}

void PacketWriter::flush(Nanos now) {
  if (count_ == 0) return;
  count_references();
  for (const std::span<std::byte> headers : std::span(unsealed_).first(unsealed_count_)) {
    seal_link_packet(headers);
  }
  device_.transmit(now, {burst_.data(), count_});
  count_ = further_packets_ = unsealed_count_ = 0;
  heads_used_ = 0;
}

}  // namespace annulus::dataplane::links
