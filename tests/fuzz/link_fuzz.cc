// Feeds arbitrary packets to a node whose links have data outstanding. The checksum is made right,
// so that the fuzzer reaches the logic behind it. Nothing may crash, and no buffer may leak.
#include <algorithm>
#include <cstring>
#include <vector>

#include "dataplane/link/link_transport.h"

namespace annulus::dataplane {
namespace {

constexpr Endpoint kPeer{0x0a000002, 7};
constexpr Endpoint kFuzzGroup{0xe0000001, 7};

class OnePacketDevice final : public Transport {
 public:
  std::uint32_t receive(Nanos, std::span<RxFrame> frames) override {
    if (!next) return 0;
    frames[0] = {kPeer, std::move(next), {}};
    return 1;
  }
  void transmit(Nanos, std::span<TxFrame> frames) override {
    for (TxFrame& frame : frames) {
      CHECK(frame.head.size() + frame.payload.size() <= frame_bytes_max());
      frame.payload.reset();
    }
  }
  Status join(const Endpoint&) override { return {}; }
  Endpoint endpoint() const override { return {0x0a000001, 7}; }
  std::uint32_t frame_bytes_max() const override { return 1'252; }

  Slice next;
};

/// Puts the fixed fields of a packet header in front of `bytes`, whose first is the flags.
Slice make_packet(std::span<const std::uint8_t> bytes, BufferPool& pool) {
  Slice packet = pool.allocate();
  links::PacketHeader header{kFrameMagic, kWireVersion, links::kPacketType, kWireVersion, bytes[0]};
  header.incarnation = bytes[1] % 2U + 1;
  header.number = bytes[1];
  packet.truncate(static_cast<std::uint32_t>(sizeof header + bytes.size() - 2));
  std::memcpy(packet.mutable_data(), &header, sizeof header);
  std::memcpy(packet.mutable_data() + sizeof header, bytes.data() + 2, bytes.size() - 2);
  links::ParsedPacket parsed;
  parse_link_packet(packet.bytes(), packet.size(), parsed);
  if (parsed.body_offset != 0) links::seal_link_packet({packet.mutable_data(), parsed.body_offset});
  return packet;
}

void run(std::span<const std::uint8_t> input) {
  static BufferPool pool(8, 8'192);
  const Slice payload = pool.allocate();
  {
    OnePacketDevice device;
    LinkTransport links(device, {.incarnation = 1, .reassembly_buffers = 2});
    links.set_group({kFuzzGroup, true, {{kPeer, false}, {{0x0a000003, 7}, true}}, 1});
    const std::array<std::byte, sizeof(FrameHeader)> head{};
    Nanos now = kSecond;
    while (input.size() >= 4) {
      const std::size_t bytes = std::clamp<std::size_t>(input[0], 2, input.size() - 2);
      now += Nanos{1} << input[1] % 32;
      TxFrame frame{input[1] < 128 ? kPeer : kFuzzGroup, head, payload};
      links.transmit(now, {&frame, 1});
      device.next = make_packet(input.subspan(2, bytes), pool);
      std::array<RxFrame, 4> frames;
      while (links.receive(now, frames) != 0) frames = {};
      links.flush(now);
      input = input.subspan(2 + bytes);
    }
  }
  CHECK(payload.buffer()->references.load() == 1);
}

}  // namespace
}  // namespace annulus::dataplane

extern "C" int LLVMFuzzerTestOneInput(const std::uint8_t* data, std::size_t size) {
  annulus::dataplane::run({data, size});
  return 0;
}
