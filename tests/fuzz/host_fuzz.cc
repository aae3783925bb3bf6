// Feeds arbitrary datagrams to a HostTransport, as they are and behind a valid header.
#include <array>
#include <cstring>

#include "dataplane/frame.h"
#include "dataplane/hosts/host_transport.h"
#include "tests/support/queue_device.h"

namespace annulus::dataplane {
namespace {

void feed(std::span<const std::byte> input) {
  constexpr Endpoint kOwn{0x0a000001, 7};
  constexpr Endpoint kSender{0x0a000002, 7};
  support::DatagramQueue in{{kSender, kOwn, {input.begin(), input.end()}}};
  support::DatagramQueue out;
  for (const auto kind :
       {HostPacketKind::kData, HostPacketKind::kQuestion, HostPacketKind::kAnswer}) {
    NamePacket packet{{kFrameMagic, kWireVersion, kHostPacketType, 0, kind, host_id_of("a")}, {}};
    std::memcpy(packet.name.data(), input.data(), std::min(input.size(), packet.name.size()));
    const auto bytes = std::as_bytes(std::span(&packet, 1));
    in.push_back({kSender, kOwn, {bytes.begin(), bytes.end()}});
  }
  HostTransport transport(std::make_unique<support::QueueDevice>(kOwn, in, out), kOwn.address);
  std::array<RxFrame, 8> frames;
  CHECK(transport.receive(0, frames) <= 2);
  for (NamedHost& host : HostTable::instance().hosts()) {
    host.is_watched = true;  // This keeps the resolver from looking it up.
    CHECK(host.name().empty() || host_id_of(host.name()) == host.id);
  }
}

}  // namespace
}  // namespace annulus::dataplane

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  if (size != 0) annulus::dataplane::feed(std::as_bytes(std::span(data, size)));
  return 0;
}
