// Cuts runs into packets. A run is a link packet that is too long for its device, and stands for
// consecutive segments of one frame. It lets the core of a link work once for all of them, and it
// never reaches the wire. PacketWriter makes runs, and whoever gives them to a device has a cutter.
#pragma once

#include <array>
#include <cstdint>
#include <span>

#include "dataplane/transport.h"

namespace annulus::dataplane::links {

/// A run has the headers of its first packet, but the flags of its last, and neither a checksum nor
/// acknowledgements. A HostHeader may precede them. Its head must fit the first packet.
class RunCutter {
 public:
  /// Does what device.transmit() does, for packets and runs. Returns the number of packets.
  std::uint32_t transmit(Transport& device, Nanos now, std::span<TxFrame> frames);

 private:
  static constexpr std::uint32_t kBurst = 64;

  std::uint32_t cut(Transport& device, Nanos now, TxFrame& run, std::uint32_t packet_bytes);
  void flush(Transport& device, Nanos now);

  std::uint32_t count_ = 0;
  std::uint32_t unsealed_count_ = 0;
  std::size_t heads_used_ = 0;
  std::array<TxFrame, kBurst> burst_;
  std::array<std::span<std::byte>, kBurst> unsealed_;  // See PacketWriter.
  std::array<std::byte, 8'192> heads_;                 // those of the packets that were cut
};

}  // namespace annulus::dataplane::links
