#include "perf/bench/harness/reply_tally.h"

#include "dataplane/hash.h"
#include "statemachine/batch.h"

namespace annulus::bench {

bool ReplyTally::take() {
  const std::uint64_t before = sums_.bytes;
  for (std::uint32_t worker = 0; worker < streams_.size(); ++worker) {
    dataplane::SpscRing<consensus::ReplyFrame>& ring = rings_.ring(worker);
    for (; const consensus::ReplyFrame* frame = ring.front(); ring.pop()) {
      sums_.bytes += frame->payload.size();
      if (!is_reading_) continue;
      std::vector<std::byte>& stream = streams_[worker];
      const std::span<const std::byte> fragment = frame->payload.bytes();
      stream.insert(stream.end(), fragment.begin(), fragment.end());
      if (stream.size() < frame->message.bytes) continue;
      read_stream(frame->message.value.sequence, stream);
      stream.clear();
    }
  }
  return sums_.bytes != before;
}

void ReplyTally::read_stream(std::uint64_t batch, std::span<const std::byte> stream) {
  using statemachine::ReplyEntry;
  while (!stream.empty()) {
    const auto& entry = *reinterpret_cast<const ReplyEntry*>(stream.data());
    const std::size_t bytes = sizeof entry + statemachine::padded(entry.bytes);
    CHECK(bytes <= stream.size());
    ++sums_.read;
    if (entry.status != static_cast<std::uint8_t>(statemachine::CommandStatus::kOk)) ++sums_.failed;
    sums_.digest += dataplane::hash_bytes(stream.first(sizeof entry + entry.bytes), batch);
    stream = stream.subspan(bytes);
  }
}

}  // namespace annulus::bench
