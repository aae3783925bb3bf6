#include "dataplane/link/packet.h"

#include <cstddef>
#include <cstring>

#include "dataplane/hash.h"

namespace annulus::dataplane::links {
namespace {

std::uint32_t headers_checksum(std::span<const std::byte> headers) {
  std::uint64_t seed = 0;
  std::memcpy(&seed, headers.data(), sizeof seed);
  return static_cast<std::uint32_t>(
      hash_bytes(headers.subspan(offsetof(PacketHeader, sent_at)), seed));
}

/// Returns the next `count` objects of `bytes` and advances `offset`, or null if they do not fit.
template <typename T>
const T* take(std::span<const std::byte> bytes, std::uint32_t& offset, std::uint32_t count = 1) {
  if (bytes.size() - offset < count * sizeof(T)) return nullptr;
  const auto* taken = reinterpret_cast<const T*>(bytes.data() + offset);
  offset += static_cast<std::uint32_t>(count * sizeof(T));
  return taken;
}

bool take_ack(std::span<const std::byte> bytes, std::uint32_t& offset, Ack& ack) {
  ack.header = take<AckHeader>(bytes, offset);
  if (ack.header == nullptr || ack.header->words > kBitmapWordsMax) return false;
  const auto* words = take<u64le>(bytes, offset, ack.header->words);
  if (words == nullptr) return false;
  ack.bitmap = {words, ack.header->words.get()};
  return true;
}

bool data_is_consistent(const ParsedPacket& packet, std::uint32_t body_bytes) {
  if (packet.data == nullptr) return body_bytes == 0;
  const std::uint64_t sequence = packet.data->sequence;
  if (body_bytes == 0 || sequence >> 63 != 0) return false;
  const std::uint32_t floor_distance = packet.data->floor_distance;
  if (floor_distance >= kLongSequenceSpan || floor_distance > sequence) return false;
  return packet.segment == nullptr ||
         (packet.segment->first_distance <= sequence &&
          packet.segment->offset + body_bytes <= packet.segment->frame_bytes);
}

}  // namespace

bool is_link_packet(std::span<const std::byte> datagram) {
  if (datagram.size() < sizeof(PacketHeader)) return false;
  const auto& header = *reinterpret_cast<const PacketHeader*>(datagram.data());
  return header.magic == kFrameMagic && header.version == kWireVersion &&
         header.type == kPacketType;
}

bool parse_link_packet(std::span<const std::byte> head, std::uint32_t total_bytes,
                       ParsedPacket& packet, bool is_authentic) {
  packet = {};
  std::uint32_t offset = 0;
  packet.header = take<PacketHeader>(head, offset);
  if (packet.has(kHasData)) {
    packet.data = take<DataHeader>(head, offset);
    if (packet.data == nullptr) return false;
  }
  if (packet.has(kIsSegment)) {
    packet.segment = take<SegmentHeader>(head, offset);
    if (packet.segment == nullptr || packet.data == nullptr) return false;
  }
  if (packet.has(kAcksUnicast) && !take_ack(head, offset, packet.unicast_ack)) return false;
  if (packet.has(kAcksGroup) && !take_ack(head, offset, packet.group_ack)) return false;
  packet.body_offset = offset;
  return (is_authentic || packet.header->checksum == headers_checksum(head.first(offset))) &&
         data_is_consistent(packet, total_bytes - offset);
}

void seal_link_packet(std::span<std::byte> headers) {
  reinterpret_cast<PacketHeader*>(headers.data())->checksum = headers_checksum(headers);
}

}  // namespace annulus::dataplane::links
