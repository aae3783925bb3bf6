// The wire formats of HostTransport. A cluster without host names never sends them.
#pragma once

#include <array>
#include <cstdint>

#include "dataplane/hosts/host_id.h"
#include "dataplane/wire_int.h"

namespace annulus::dataplane {

/// It stands where a frame has its message type.
constexpr std::uint8_t kHostPacketType = 0xfa;

enum class HostPacketKind : std::uint8_t {
  kData = 1,      // `host` is the sender's, and a link packet or a bare frame follows.
  kQuestion = 2,  // A NamePacket that asks for the name of `host`.
  kAnswer = 3,    // A NamePacket with that name.
};

struct HostHeader {
  u32le magic;  // This and the next two fields lie where every wire version has them.
  std::uint8_t version;
  std::uint8_t type;
  std::uint8_t reserved;
  HostPacketKind kind;
  u32le host;
};
static_assert(sizeof(HostHeader) == 12 && alignof(HostHeader) == 1);

/// A question is as long as its answer, so it cannot be used to amplify traffic.
struct NamePacket {
  HostHeader header;
  std::array<char, kHostNameBytesMax> name;  // It is padded with zeros.
};
static_assert(sizeof(NamePacket) == 265);

}  // namespace annulus::dataplane
