#include "dataplane/link/reassembly.h"

#include <algorithm>
#include <utility>

#include "dataplane/prefetch.h"

namespace annulus::dataplane::links {

Reassembly::Outcome Reassembly::add(const ParsedPacket& packet, std::span<const std::byte> head,
                                    std::span<const std::byte> payload, BufferPool& pool,
                                    Slice& frame) {
  const SegmentHeader& segment = *packet.segment;
  const std::uint64_t first = packet.data->sequence - segment.first_distance;
  if (first < abandoned_below_) return Outcome::kTaken;
  auto partial = partials_.begin();
  while (partial != partials_.end() && partial->first_sequence != first) ++partial;
  if (partial == partials_.end()) {
    Slice buffer = partials_.size() < kSequenceSpan ? pool.allocate() : Slice{};
    if (!buffer) return Outcome::kNoBuffer;
    buffer.truncate(segment.frame_bytes);
    partial = partials_.insert(partials_.end(), {first, segment.frame_bytes, std::move(buffer)});
  }
  // Segments that contradict each other leave a frame that fails its own checksum.
  const auto bytes = static_cast<std::uint32_t>(head.size() + payload.size());
  if (segment.frame_bytes == partial->frame.size()) {
    // Acceptors retain their frames, so a buffer has left the cache by the time it is used again.
    const std::uint32_t ahead = segment.offset + std::min(2 * bytes, 4'096U);
    if (ahead < segment.frame_bytes) prefetch_packet(partial->frame.bytes().subspan(ahead));
    std::byte* const place = partial->frame.mutable_data() + segment.offset;
    std::ranges::copy(payload, std::ranges::copy(head, place).out);
  }
  partial->bytes_missing -= std::min(bytes, partial->bytes_missing);
  if (partial->bytes_missing != 0) return Outcome::kTaken;
  frame = std::move(partial->frame);
  partials_.erase(partial);
  return Outcome::kComplete;
}

void Reassembly::abandon_below(std::uint64_t sequence) {
  abandoned_below_ = sequence;
  std::erase_if(partials_, [&](const Partial& each) { return each.first_sequence < sequence; });
}

}  // namespace annulus::dataplane::links
