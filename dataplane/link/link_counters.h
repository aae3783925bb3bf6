// What the link layer counts. Nodes export these as the group "link".
#pragma once

#include <cstdint>

#include "dataplane/counters.h"
#include "dataplane/transport.h"

namespace annulus::dataplane {

enum class LinkCounter : std::uint8_t {
  kFramesSent,
  kFramesReceived,
  kFramesShared,         // Frames that joined a packet which was already waiting.
  kAckPackets,           // Packets that carried only acknowledgements.
  kAcksPiggybacked,      // Packets that carried acknowledgements beside data.
  kRepairs,              // Packets sent again because a later one was acknowledged.
  kProbes,               // Packets sent again because nothing was acknowledged for a while.
  kDuplicates,           // Packets that had arrived before.
  kWindowCuts,           // Times that a congestion window shrank.
  kReceiversLeftBehind,  // Times that the group link stopped waiting for a receiver.
  kReceiversRejoined,
  kGaveUp,              // Times that a link discarded what it held because its peer was silent.
  kGapsSkipped,         // Times that a peer gave up on data that had not arrived here.
  kDropQueueFull,       // Frames beyond the bound of one link, or of all links together.
  kDropTooLong,         // Frames longer than frame_bytes_max().
  kDropNoBuffer,        // Packets left unacknowledged because no reassembly buffer was free.
  kDropMalformed,       // Packets with a wrong checksum or inconsistent headers.
  kDropTooManyPeers,    // Packets and frames for which no link could be made.
  kLargePacketsLostTo,  // The pack_endpoint() of a peer that gets only small packets, or 0.
  kFramesByShortcut,    // Frames sent through memory to a node of the same process.
  kCount,
};

constexpr std::uint64_t pack_endpoint(const Endpoint& endpoint) {
  return std::uint64_t{endpoint.address} << 16U | endpoint.port;
}
constexpr Endpoint unpack_endpoint(std::uint64_t packed) {
  return {static_cast<std::uint32_t>(packed >> 16U), static_cast<std::uint16_t>(packed)};
}

}  // namespace annulus::dataplane
