#include "dataplane/link/run_cutter.h"

#include <algorithm>
#include <cstring>
#include <utility>

#include "dataplane/hosts/host_packets.h"
#include "dataplane/link/packet.h"

namespace annulus::dataplane::links {
namespace {

struct SegmentHeaders {
  PacketHeader packet;
  DataHeader data;
  SegmentHeader segment;
};
static_assert(sizeof(SegmentHeaders) == kSegmentOverhead);

std::uint32_t host_header_bytes(std::span<const std::byte> head) {
  const bool has_one = reinterpret_cast<const HostHeader*>(head.data())->type == kHostPacketType;
  return has_one ? sizeof(HostHeader) : 0;
}

/// A bare frame may be too long as well. The device drops and counts that.
bool is_run(const TxFrame& frame, std::uint32_t packet_bytes) {
  return frame.head.size() + frame.payload.size() > packet_bytes &&
         frame.head.size() >= kSegmentOverhead &&
         is_link_packet(frame.head.subspan(host_header_bytes(frame.head)));
}

}  // namespace

std::uint32_t RunCutter::transmit(Transport& device, Nanos now, std::span<TxFrame> frames) {
  const std::uint32_t packet_bytes = device.frame_bytes_max();
  const auto needs_cut = [packet_bytes](const TxFrame& each) { return is_run(each, packet_bytes); };
  if (std::ranges::none_of(frames, needs_cut)) {
    device.transmit(now, frames);
    return static_cast<std::uint32_t>(frames.size());
  }
  std::uint32_t packets = 0;
  for (TxFrame& frame : frames) {
    if (needs_cut(frame)) {
      packets += cut(device, now, frame, packet_bytes);
      continue;
    }
    if (count_ == kBurst) flush(device, now);
    burst_[count_++] = std::move(frame);
    ++packets;
  }
  flush(device, now);
  return packets;
}

std::uint32_t RunCutter::cut(Transport& device, Nanos now, TxFrame& run,
                             std::uint32_t packet_bytes) {
  const std::uint32_t prefix_bytes = host_header_bytes(run.head);
  const auto& first = *reinterpret_cast<const SegmentHeaders*>(run.head.data() + prefix_bytes);
  const std::uint32_t segment_bytes = packet_bytes - prefix_bytes - kSegmentOverhead;
  auto head_bytes = static_cast<std::uint32_t>(run.head.size());
  CHECK(head_bytes <= std::min<std::size_t>(packet_bytes, heads_.size()));
  const std::uint32_t behind_first = head_bytes + run.payload.size() - packet_bytes;
  const std::uint32_t packets = 1 + (behind_first + segment_bytes - 1) / segment_bytes;
  std::uint32_t at = run.payload.offset();
  const std::uint32_t end = at + run.payload.size();
  // One locked instruction makes the references of all packets. See Slice for its order.
  Buffer* const buffer = run.payload.detach();
  buffer->references.fetch_add(packets - 1, std::memory_order_relaxed);

  for (std::uint32_t i = 0; i < packets; ++i) {
    if (count_ == kBurst || heads_used_ + head_bytes > heads_.size()) flush(device, now);
    const std::span<std::byte> head = std::span(heads_).subspan(heads_used_, head_bytes);
    heads_used_ += head_bytes;
    std::memcpy(head.data(), run.head.data(), head_bytes);
    auto& own = *reinterpret_cast<SegmentHeaders*>(head.data() + prefix_bytes);
    if (i + 1 != packets) own.packet.flags = flags_within_run(first.packet.flags);
    own.packet.number = first.packet.number + i;
    own.data.sequence = first.data.sequence + i;
    own.data.floor_distance = static_cast<std::uint16_t>(first.data.floor_distance + i);
    own.segment.first_distance = first.segment.first_distance + i;
    own.segment.offset = static_cast<std::uint16_t>(first.segment.offset + i * segment_bytes);
    unsealed_[unsealed_count_++] = head.subspan(prefix_bytes, kSegmentOverhead);

    const std::uint32_t bytes = std::min(packet_bytes - head_bytes, end - at);
    burst_[count_++] = {run.to, head, Slice::adopt(buffer, at, bytes), run.priority};
    at += bytes;
    head_bytes = prefix_bytes + kSegmentOverhead;
  }
  return packets;
}

void RunCutter::flush(Transport& device, Nanos now) {
  for (const std::span<std::byte> headers : std::span(unsealed_).first(unsealed_count_)) {
    seal_link_packet(headers);
  }
  device.transmit(now, {burst_.data(), count_});
  count_ = unsealed_count_ = 0;
  heads_used_ = 0;
}

}  // namespace annulus::dataplane::links
