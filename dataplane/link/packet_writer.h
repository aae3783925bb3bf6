// Builds link packets and hands them to the device in bursts. It numbers the packets of all links
// of a node, and adds acknowledgements to data wherever they fit.
#pragma once

#include <array>
#include <cstdint>

#include "dataplane/link/link_counters.h"
#include "dataplane/link/receiver.h"
#include "dataplane/link/send_queue.h"
#include "dataplane/transport.h"

namespace annulus::dataplane::links {

/// One packet, or a run with the sequence number of its first packet and the flags of its last.
struct DataPacket {
  Piece piece;
  std::uint64_t sequence;
  std::uint64_t floor;
  Nanos ack_within;
  std::uint8_t flags;

  /// See Piece::part().
  DataPacket part(std::uint32_t first, std::uint32_t count = 1) const {
    return {piece.part(first, count), sequence + first, floor, ack_within,
            first + count == piece.packets ? flags : flags_within_run(flags)};
  }
};

class PacketWriter {
 public:
  static constexpr std::uint32_t kBurst = 128;

  PacketWriter(Transport& device, bool takes_runs, std::uint64_t incarnation,
               const ReceiveRoom& room, Counters<LinkCounter>& counters)
      : device_(device),
        takes_runs_(takes_runs),
        packet_bytes_(device.frame_bytes_max()),
        incarnation_(incarnation),
        room_(room),
        counters_(counters) {}
  PacketWriter(const PacketWriter&) = delete;
  PacketWriter& operator=(const PacketWriter&) = delete;
  ~PacketWriter() { count_references(); }

  /// `inbound` are the links from the same peer, or null. Returns the number of the first packet.
  /// A run needs a device that takes_runs().
  std::uint64_t send_data(const Endpoint& to, const DataPacket& packet, InboundLinks* inbound,
                          Nanos now);
  void send_acks(const Endpoint& to, InboundLinks& inbound, Nanos now);
  /// Sends a frame as it is, outside any link.
  void send_bare(const Endpoint& to, const TxFrame& frame, Nanos now);
  /// Hands over what has been built so far.
  void flush(Nanos now);

  bool takes_runs() const { return takes_runs_; }
  /// How many packets wait for flush().
  std::uint32_t pending() const { return count_ + further_packets_; }
  std::uint64_t incarnation() const { return incarnation_; }
  std::uint64_t next_number() const { return next_number_; }
  std::uint32_t packet_bytes() const { return packet_bytes_; }

 private:
  static constexpr std::size_t kHeadRoom = kSegmentOverhead + kAckBytesMax + Parcel::kHeadCapacity;

  std::uint64_t write_data(const Endpoint& to, const DataPacket& packet, InboundLinks* inbound,
                           Nanos now);
  std::byte* next_head(Nanos now);
  TxFrame& add_packet(const Endpoint& to, std::size_t head_bytes);
  PacketHeader& write_header(std::byte* head, std::uint8_t flags, Nanos now);
  std::uint32_t write_acks(PacketHeader& header, InboundLinks& inbound, std::span<std::byte> space,
                           Nanos now);
  Slice refer_to(const Slice& payload, std::uint32_t offset, std::uint32_t bytes);
  void count_references();

  Transport& device_;
  const bool takes_runs_;
  const std::uint32_t packet_bytes_;
  const std::uint64_t incarnation_;
  const ReceiveRoom& room_;
  Counters<LinkCounter>& counters_;
  std::uint64_t next_number_ = 1;
  std::uint32_t count_ = 0;
  std::uint32_t further_packets_ = 0;  // in the runs of burst_, beyond their first
  Buffer* last_buffer_ = nullptr;      // The last payload in burst_ lies in it.
  std::uint32_t uncounted_ = 0;        // of the references that burst_ has to it
  std::array<TxFrame, kBurst> burst_;
  // flush() computes the checksums. Reading a header just after its fields were stored would wait
  // until all earlier stores have reached the cache.
  std::uint32_t unsealed_count_ = 0;
  std::array<std::span<std::byte>, kBurst> unsealed_;
  std::size_t heads_used_ = 0;
  std::array<std::byte, kBurst * kHeadRoom> heads_;  // those of burst_, one after the other
};

}  // namespace annulus::dataplane::links
