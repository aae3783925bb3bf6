// The receiving end of one link: filters duplicates, turns packets into frames, and writes the
// acknowledgements. Frames are delivered as they complete, not in order.
#pragma once

#include <cstdint>
#include <vector>

#include "dataplane/link/link_counters.h"
#include "dataplane/link/packet.h"
#include "dataplane/link/reassembly.h"
#include "dataplane/transport.h"

namespace annulus::dataplane::links {

/// Divides a node's receive queue among the links that have a backlog for it.
class ReceiveRoom {
 public:
  ReceiveRoom(std::uint32_t queue_packets, std::uint32_t packet_bytes);

  /// Notes a packet of a link that has more to send. `counted_in` is stored with that link, and
  /// keeps it from being counted twice in one period.
  void on_busy_packet(std::uint64_t& counted_in);
  /// What one link may have in flight.
  std::uint16_t share_kib() const;

 private:
  const std::uint64_t bytes_;
  // Every busy link gets a packet through within this many, because all of them fit the queue.
  const std::uint32_t period_packets_;
  std::uint64_t period_ = 1;
  std::uint32_t packets_ = 0;
  std::uint32_t links_ = 0;
  std::uint32_t links_before_ = 0;
};

/// What the receiving ends of all links of a node share.
struct ReceiveContext {
  BufferPool& pool;  // For frames that arrive in segments.
  ReceiveRoom& room;
  std::vector<RxFrame>& frames;  // Completed frames are appended here.
  Counters<LinkCounter>& counters;
};

class LinkReceiver {
 public:
  /// Takes a packet with data. `unpolled` is how long ago the node last found its queue empty.
  void on_data(const ParsedPacket& packet, const RxFrame& datagram, Nanos now, Nanos unpolled,
               ReceiveContext& context);

  /// When an acknowledgement is due; kNever if none is owed.
  Nanos ack_at() const { return ack_at_; }
  /// The size of the acknowledgement that write_ack() would write.
  std::uint32_t ack_bytes() const { return sizeof(AckHeader) + bitmap_words() * sizeof(u64le); }
  void write_ack(std::byte* place, std::uint16_t room_kib, Nanos now);

 private:
  bool has_arrived(std::uint64_t sequence) const {
    return sequence < seen_below_ &&
           (arrived_[sequence / 64 % kBitmapWordsMax] >> sequence % 64 & 1) != 0;
  }
  void flip(std::uint64_t sequence) {
    arrived_[sequence / 64 % kBitmapWordsMax] ^= std::uint64_t{1} << sequence % 64;
  }
  std::uint32_t bitmap_words() const {
    return static_cast<std::uint32_t>((seen_below_ - received_below_ + 63) / 64);
  }
  void advance_to(std::uint64_t floor);
  bool deliver(const ParsedPacket& packet, const RxFrame& datagram, ReceiveContext& context);

  std::uint64_t incarnation_ = 0;
  std::uint64_t received_below_ = 0;
  std::uint64_t seen_below_ = 0;  // One past the highest sequence number that arrived.
  /// A ring of bits from received_below_ on. It is empty until the link has its first gap.
  std::vector<std::uint64_t> arrived_;
  Reassembly reassembly_;
  struct Newest {
    std::uint64_t number = 0;
    std::uint32_t sent_at = 0;
    Nanos read_at = 0;
    Nanos unpolled = 0;
  };
  Newest newest_;
  Nanos ack_at_ = kNever;
  std::uint64_t counted_in_ = 0;  // See ReceiveRoom.
};

/// The two links on which one peer may send to this node.
struct InboundLinks {
  LinkReceiver unicast;
  LinkReceiver group;

  Nanos ack_at() const { return std::min(unicast.ack_at(), group.ack_at()); }
};

}  // namespace annulus::dataplane::links
