#include "consensus/wire/group_feed.h"

#include <cstring>
#include <utility>

#include "dataplane/counter_names.h"

namespace annulus::consensus {

void GroupFeed::push(const Endpoint& from, MessageType type, const dataplane::FrameHeader& header,
                     const Slice& payload) {
  if (!is_open_.load(std::memory_order_relaxed)) return;
  if (ring_.full()) return counters_[FeedCounter::kRingFull].add();
  Entry entry{from, type, payload, {}};
  const std::size_t head_bytes = sizeof header + header.message_bytes;
  CHECK(head_bytes <= entry.head.size());
  std::memcpy(entry.head.data(), &header, head_bytes);
  ring_.push(std::move(entry));
  counters_[FeedCounter::kFrames].add();
}

const Received* GroupFeed::front() {
  if (!is_open_.load(std::memory_order_relaxed)) is_open_.store(true, std::memory_order_relaxed);
  Entry* const entry = ring_.front();
  if (entry == nullptr) return nullptr;
  const auto* const header = reinterpret_cast<const dataplane::FrameHeader*>(entry->head.data());
  front_.from = entry->from;
  front_.type = entry->type;
  front_.frame.header = header;
  front_.frame.message = std::span(entry->head).subspan(sizeof *header, header->message_bytes);
  if (entry->payload) front_.frame.payload = std::move(entry->payload);
  return &front_;
}

void GroupFeed::pop() {
  front_.frame.payload.reset();
  ring_.pop();
}

void GroupFeed::close() {
  is_open_.store(false, std::memory_order_relaxed);
  while (ring_.front() != nullptr) pop();
}

}  // namespace annulus::consensus

COUNTER_NAMES(consensus::FeedCounter, "frames", "ring_full");
