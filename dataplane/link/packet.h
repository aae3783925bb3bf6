// The wire format of a link packet, and its parser:
//
//   PacketHeader / [DataHeader / [SegmentHeader]] / up to two acknowledgements / body
//
// The body is one or more whole frames (frame.h), or one segment of a longer frame.
#pragma once

#include <cstdint>
#include <span>

#include "dataplane/frame.h"
#include "dataplane/wire_int.h"

namespace annulus::dataplane::links {

/// Stands where a frame has its message type, so that packets and bare frames can share a port.
constexpr std::uint8_t kPacketType = 0xff;
/// The most sequence numbers that a link may have unacknowledged.
constexpr std::uint32_t kSequenceSpan = 1'024;
/// The limit on a long path to one peer that sends kTakesLongSpan. The bitmap of so many sequence
/// numbers still fits the smallest packet.
constexpr std::uint32_t kLongSequenceSpan = 8'192;

/// Bits of PacketHeader::flags.
constexpr std::uint8_t kHasData = 1;       // A DataHeader follows.
constexpr std::uint8_t kIsSegment = 2;     // A SegmentHeader follows the DataHeader.
constexpr std::uint8_t kToGroup = 4;       // The data belongs to the sender's group link.
constexpr std::uint8_t kSideChannel = 8;   // A unicast repair, which may overtake multicasts.
constexpr std::uint8_t kAckNow = 16;       // The sender needs an acknowledgement without delay.
constexpr std::uint8_t kMoreWaiting = 32;  // The sender has more to send than this packet.
constexpr std::uint8_t kAcksUnicast = 64;  // An acknowledgement of the unicast link follows.
constexpr std::uint8_t kAcksGroup = 128;   // An acknowledgement of the group link follows.
/// Only packets without data have this flag, where release 0.8 ignores the bit.
constexpr std::uint8_t kTakesLongSpan = kMoreWaiting;

/// The flags of a segment that is sent together with the next one. `last` are those of the last.
constexpr std::uint8_t flags_within_run(std::uint8_t last) {
  return static_cast<std::uint8_t>((last | kMoreWaiting) & ~kAckNow);
}

struct PacketHeader {
  u32le magic;  // This and the next two fields lie where every wire version has them.
  std::uint8_t version;
  std::uint8_t type;
  std::uint8_t version_min;  // The oldest wire version that the sender accepts.
  std::uint8_t flags;
  u32le checksum;     // Covers everything before the body. Frames carry their own checksums.
  u32le sent_at;      // The low bits of the sender's clock, in nanoseconds.
  u64le incarnation;  // Names one start of the sender.
  u64le number;       // Counts all packets of the incarnation. A repair takes a new number.
};

struct DataHeader {
  u64le sequence;        // Counts the data of one link. A repair keeps its sequence number.
  u16le floor_distance;  // The sender repairs nothing below `sequence - floor_distance`.
  u16le ack_within_us;   // How long the receiver may hold its acknowledgement back.
};

struct SegmentHeader {
  u32le first_distance;  // `sequence - first_distance` is that of the frame's first segment.
  u16le offset;
  u16le frame_bytes;
};

struct AckHeader {
  u64le incarnation;     // Names the sender whose data is acknowledged.
  u64le received_below;  // Every lower sequence number has arrived or was given up.
  u64le newest_number;   // The highest packet number that arrived, side channel aside.
  u32le newest_sent_at;  // Echoed from that packet.
  u32le newest_read_at;  // The low bits of the receiver's clock when it read that packet.
  u32le held_ns;         // From reading that packet to sending this acknowledgement.
  u32le unpolled_ns;     // How long that packet may have waited for the receiver to poll.
  u16le room_kib;        // This link's share of the receiver's queue.
  u16le words;           // The number of bitmap words that follow.
  // u64le[words]: bit i says that sequence number `received_below + i` has arrived.
};

constexpr std::uint32_t kBitmapWordsMax = kLongSequenceSpan / 64;
/// The acknowledgements of one packet take at most this much together.
constexpr std::uint32_t kAckBytesMax = sizeof(AckHeader) + kBitmapWordsMax * sizeof(u64le);
constexpr std::uint32_t kFramesOverhead = sizeof(PacketHeader) + sizeof(DataHeader);
constexpr std::uint32_t kSegmentOverhead = kFramesOverhead + sizeof(SegmentHeader);
static_assert(kSegmentOverhead == 52 && sizeof(AckHeader) == 44);
// An acknowledgement may be shorter, because it answers only senders of the same wire version.
static_assert(kFramesOverhead + sizeof(FrameHeader) >= kRecognizedBytesMin);

struct Ack {
  const AckHeader* header = nullptr;  // Null if the packet has no such acknowledgement.
  std::span<const u64le> bitmap;

  bool covers(std::uint64_t sequence) const {
    if (sequence < header->received_below) return true;
    const std::uint64_t bit = sequence - header->received_below;
    return bit / 64 < bitmap.size() && (bitmap[bit / 64] >> bit % 64 & 1) != 0;
  }
};

/// A validated packet. It points into the received bytes.
struct ParsedPacket {
  const PacketHeader* header = nullptr;
  const DataHeader* data = nullptr;
  const SegmentHeader* segment = nullptr;
  Ack unicast_ack;
  Ack group_ack;
  std::uint32_t body_offset = 0;

  bool has(std::uint8_t flag) const { return (header->flags & flag) != 0; }
};

/// Whether the datagram claims to be a link packet of this wire version. Anything else is passed to
/// the roles as a bare frame, which they validate.
bool is_link_packet(std::span<const std::byte> datagram);

/// Validates a datagram for which is_link_packet() holds. `head` contains at least everything
/// before the body; `total_bytes` is the size of the whole datagram. The checksum of one that
/// `is_authentic` is not verified, because its tag has covered the same bytes.
bool parse_link_packet(std::span<const std::byte> head, std::uint32_t total_bytes,
                       ParsedPacket& packet, bool is_authentic = false);

/// Computes the checksum of `headers`, which are everything before the body.
void seal_link_packet(std::span<std::byte> headers);

}  // namespace annulus::dataplane::links
