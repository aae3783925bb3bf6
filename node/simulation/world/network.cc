#include "node/simulation/world/network.h"

#include <algorithm>
#include <cstring>
#include <new>

#include "dataplane/frame.h"

namespace annulus::sim {

using dataplane::Buffer;
using dataplane::RxFrame;
using dataplane::Slice;
using dataplane::TransportCounter;
using dataplane::TxFrame;

const char* to_string(NetworkEvent event) {
  static constexpr const char* kNames[] = {"delivered",           "lost",
                                           "lost_in_multicast",   "duplicated",
                                           "reordered",           "bit_flipped",
                                           "link_full",           "link_cut",
                                           "transmit_queue_full", "switch_queue_full",
                                           "receive_queue_full",  "frame_lost",
                                           "frame_duplicated",    "frame_reordered",
                                           "frame_flipped"};
  static_assert(std::size(kNames) == static_cast<std::size_t>(NetworkEvent::kCount));
  return kNames[static_cast<std::size_t>(event)];
}

namespace {

/// An acceptor's log writes a long value from its buffer or from a copy, depending on its place in
/// a page. That place must not be left to the allocator, or a seed would not repeat its run.
std::align_val_t alignment_for(std::size_t bytes) {
  constexpr std::size_t kPageBytes = 4'096;
  return std::align_val_t{bytes >= kPageBytes ? kPageBytes : alignof(Buffer)};
}

}  // namespace

// A control block, and behind it the bytes.
Slice FramePool::allocate(std::size_t bytes) {
  if (held_ == count_) return {};
  ++held_;
  auto* place =
      static_cast<std::byte*>(::operator new(sizeof(Buffer) + bytes, alignment_for(bytes)));
  auto* buffer = new (place) Buffer;
  buffer->references.store(1, std::memory_order_relaxed);
  buffer->capacity = static_cast<std::uint32_t>(bytes);
  buffer->data = place + sizeof(Buffer);
  buffer->release = &FramePool::release;
  buffer->owner = this;
  return Slice::adopt(buffer, 0, buffer->capacity);
}

void FramePool::release(Buffer* buffer) {
  --static_cast<FramePool*>(buffer->owner)->held_;
  const std::align_val_t alignment = alignment_for(buffer->capacity);
  buffer->~Buffer();
  ::operator delete(buffer, alignment);
}

SimTransport::SimTransport(SimNetwork& network, std::uint32_t index, const Endpoint& endpoint,
                           bool split, std::uint32_t frame_bytes_max, std::uint32_t buffers)
    : network_(network),
      index_(index),
      endpoint_(endpoint),
      split_(split),
      frame_bytes_max_(frame_bytes_max),
      heads_(buffers),
      payloads_(split ? buffers : 0) {}

bool SimTransport::hand_over(const std::vector<std::byte>& head,
                             const std::vector<std::byte>& payload, RxFrame& frame) {
  const bool split = split_ && !payload.empty();
  Slice block = heads_.allocate(head.size() + (split ? 0 : payload.size()));
  Slice apart;
  if (split) apart = payloads_.allocate(payload.size());
  if (!block || (split && !apart)) {
    counters_[TransportCounter::kRxDropNoBuffer].add();
    return false;
  }
  std::memcpy(block.mutable_data(), head.data(), head.size());
  if (!payload.empty()) {
    std::byte* to = split ? apart.mutable_data() : block.mutable_data() + head.size();
    std::memcpy(to, payload.data(), payload.size());
  }
  frame.head = std::move(block);
  frame.payload = std::move(apart);
  return true;
}

std::uint32_t SimTransport::receive(Nanos, std::span<RxFrame> frames) {
  const Nanos now = network_.now_;
  SimNetwork::End& end = network_.ends_[index_];
  std::uint32_t count = 0;
  if (network_.next_arrival_[index_] > now) return 0;
  network_.advance(index_, now);
  while (count < frames.size() && end.incoming.has_received()) {
    const Arrival arrival = network_.take(index_);
    SimNetwork::Packet& packet = network_.packets_[arrival.packet];
    RxFrame& frame = frames[count];
    frame = {};
    frame.from = network_.ends_[arrival.from].endpoint;
    if (hand_over(packet.head, packet.payload, frame)) {
      if (arrival.flipped_bit >= 0) {
        const auto byte = static_cast<std::uint64_t>(arrival.flipped_bit) / 8;
        const auto bit = std::byte{1} << (arrival.flipped_bit % 8);
        (byte < frame.head.size() ? frame.head.mutable_data()[byte]
                                  : frame.payload.mutable_data()[byte - frame.head.size()]) ^= bit;
      }
      std::uint64_t checksum = 0;
      constexpr std::size_t kChecksumAt = offsetof(dataplane::FrameHeader, checksum);
      if (packet.head.size() >= kChecksumAt + sizeof checksum) {
        std::memcpy(&checksum, packet.head.data() + kChecksumAt, sizeof checksum);
      }
      network_.trace_.mix(TraceEvent::kFrame, static_cast<std::uint64_t>(now),
                          (std::uint64_t{arrival.from} << 32) | index_,
                          checksum + static_cast<std::uint64_t>(arrival.flipped_bit + 1));
      counters_[TransportCounter::kRxFrames].add();
      counters_[TransportCounter::kRxBytes].add(packet.head.size() + packet.payload.size());
      network_.add(NetworkEvent::kDelivered);
      network_.links_[arrival.from * network_.ends() + index_].received_bytes += arrival.bytes;
      ++count;
    }
    network_.release(arrival.packet);
  }
  return count;
}

void SimTransport::transmit(Nanos, std::span<TxFrame> frames) {
  const Nanos now = network_.now_;
  SimNetwork::End& end = network_.ends_[index_];
  for (TxFrame& frame : frames) {
    if (end.dead && end.frames_left-- == 0) {
      end.frames_left = 0;
      frame.payload.reset();
      continue;
    }
    const std::size_t bytes = frame.head.size() + frame.payload.size();
    if (bytes > frame_bytes_max_) {
      counters_[TransportCounter::kTxDropTooLong].add();
      frame.payload.reset();
      continue;
    }
    const Nanos departure = end.outgoing.push(end.quality, now, bytes);
    if (departure == kNever) {
      counters_[TransportCounter::kTxDropFull].add();
      network_.add(NetworkEvent::kTransmitQueueFull);
      frame.payload.reset();
      continue;
    }
    network_.wire_bytes_ += bytes + kPacketOverheadBytes;
    const std::uint32_t packet = network_.new_packet(frame.head, frame.payload.bytes());
    bool full = false;
    if (frame.to.multicast()) {
      for (const std::uint32_t to : network_.groups_[frame.to]) {
        if (to == index_ || network_.muted_.contains(to)) continue;
        full |= !network_.send(departure, index_, to, true, packet);
      }
    } else if (const auto to = network_.by_endpoint_.find(frame.to);
               to != network_.by_endpoint_.end()) {
      full = !network_.send(departure, index_, to->second, false, packet);
    } else {
      counters_[TransportCounter::kTxDropNoRoute].add();
    }
    if (full) counters_[TransportCounter::kTxDropFull].add();
    counters_[TransportCounter::kTxFrames].add();
    counters_[TransportCounter::kTxBytes].add(bytes);
    network_.release(packet);
    frame.payload.reset();
  }
}

Nanos SimTransport::flush(Nanos now) {
  const SimNetwork::End& end = network_.ends_[index_];
  const Nanos wait = end.outgoing.room_at(end.quality) - network_.now_;
  return wait > 0 ? now + wait : kNever;  // `now` is the node's clock, which may be wrong
}

bool SimTransport::transmit_queue_full() const {
  const SimNetwork::End& end = network_.ends_[index_];
  return end.outgoing.room_at(end.quality) > network_.now_;
}

std::uint32_t SimTransport::receive_queue_frames() const {
  const std::uint32_t frames = network_.ends_[index_].quality.receive_frames;
  return frames == HostQuality::kUnlimited ? Transport::receive_queue_frames() : frames;
}

void SimTransport::mute_groups(bool muted) {
  if (muted) {
    network_.muted_.insert(index_);
  } else {
    network_.muted_.erase(index_);
  }
}

Status SimTransport::join(const Endpoint& group) {
  if (!group.multicast()) return Error{to_string(group) + " is not a multicast address"};
  std::vector<std::uint32_t>& members = network_.groups_[group];
  if (std::find(members.begin(), members.end(), index_) == members.end()) {
    members.push_back(index_);
  }
  return {};
}

std::uint32_t SimNetwork::attach(const Endpoint& endpoint) {
  const auto index = static_cast<std::uint32_t>(ends_.size());
  CHECK(by_endpoint_.emplace(endpoint, index).second);
  next_arrival_.push_back(kNever);
  ends_.push_back({endpoint});
  links_.assign(ends_.size() * ends_.size(), Link{});
  return index;
}

std::unique_ptr<SimTransport> SimNetwork::transport_of(std::uint32_t end, bool split,
                                                       std::uint32_t buffers) {
  return std::make_unique<SimTransport>(*this, end, ends_[end].endpoint, split, frame_bytes_max_,
                                        buffers);
}

void SimNetwork::kill(std::uint32_t end, std::uint32_t frames_left) {
  drop_queued(end);
  ends_[end].dead = true;
  ends_[end].frames_left = frames_left;
}

void SimNetwork::revive(std::uint32_t end) { ends_[end].dead = false; }

void SimNetwork::drop_queued(std::uint32_t end) {
  ends_[end].incoming.advance({}, kNever, [](const Arrival&, ReceivePath::Drop) { CHECK(false); });
  while (ends_[end].incoming.has_received()) release(take(end).packet);
}

void SimNetwork::advance(std::uint32_t end, Nanos now) {
  const auto drop = [&](const Arrival& arrival, ReceivePath::Drop where) {
    add(where == ReceivePath::Drop::kSwitchFull ? NetworkEvent::kSwitchQueueFull
                                                : NetworkEvent::kReceiveQueueFull);
    --links_[arrival.from * ends_.size() + end].in_flight;
    --in_flight_;
    release(arrival.packet);
  };
  ends_[end].incoming.advance(ends_[end].quality, now, drop);
  next_arrival_[end] = ends_[end].incoming.next_arrival(ends_[end].quality);
}

Arrival SimNetwork::take(std::uint32_t end) {
  const Arrival arrival = ends_[end].incoming.take();
  --links_[arrival.from * ends_.size() + end].in_flight;
  --in_flight_;
  next_arrival_[end] = ends_[end].incoming.next_arrival(ends_[end].quality);
  return arrival;
}

bool SimNetwork::send(Nanos departure, std::uint32_t from, std::uint32_t to, bool multicast,
                      std::uint32_t packet) {
  Link& link = links_[from * ends_.size() + to];
  const LinkQuality& quality = link.quality;
  if (quality.cut || ends_[to].dead) {
    add(NetworkEvent::kDroppedCut);
    return true;
  }
  // What a queue has dropped by now is no longer in flight.
  if (link.in_flight >= quality.frames_max) advance(to, now_);
  if (link.in_flight >= quality.frames_max) {
    add(NetworkEvent::kDroppedFull);
    return false;
  }
  if (happens(rng_, quality.loss_ppm, NetworkEvent::kLost)) return true;
  if (multicast && happens(rng_, quality.multicast_loss_ppm, NetworkEvent::kLostInMulticast)) {
    return true;
  }
  const Nanos latency =
      rng_.between(quality.latency_min, quality.latency_max) * static_cast<Nanos>(quality.slow);
  Nanos arrival = std::max(departure + latency, link.last_arrival);
  if (happens(rng_, quality.reorder_ppm, NetworkEvent::kReordered)) {
    arrival += rng_.between(1, 20) * latency;  // last_arrival stays: later frames overtake this
  } else {
    link.last_arrival = arrival;
  }
  enqueue(arrival, from, to, packet);
  if (happens(rng_, quality.duplicate_ppm, NetworkEvent::kDuplicated)) {
    enqueue(arrival + rng_.between(0, 40) * latency, from, to, packet);
  }
  return true;
}

void SimNetwork::enqueue(Nanos arrival, std::uint32_t from, std::uint32_t to,
                         std::uint32_t packet) {
  Link& link = links_[from * ends_.size() + to];
  Packet& shared = packets_[packet];
  const auto bytes = static_cast<std::uint32_t>(shared.head.size() + shared.payload.size());
  std::int32_t flipped = -1;
  if (happens(rng_, link.quality.flip_ppm, NetworkEvent::kFlipped)) {
    flipped = static_cast<std::int32_t>(rng_.below(std::uint64_t{bytes} * 8));
  }
  ++shared.references;
  ++link.in_flight;
  ++in_flight_;
  ends_[to].incoming.push({arrival, order_++, packet, from, bytes, flipped});
  next_arrival_[to] = ends_[to].incoming.next_arrival(ends_[to].quality);
}

std::uint32_t SimNetwork::new_packet(std::span<const std::byte> head,
                                     std::span<const std::byte> payload) {
  if (free_packets_.empty()) {
    free_packets_.push_back(static_cast<std::uint32_t>(packets_.size()));
    packets_.emplace_back();
  }
  const std::uint32_t index = free_packets_.back();
  free_packets_.pop_back();
  Packet& packet = packets_[index];
  packet.head.assign(head.begin(), head.end());
  packet.payload.assign(payload.begin(), payload.end());
  packet.references = 1;
  return index;
}

void SimNetwork::release(std::uint32_t packet) {
  if (--packets_[packet].references == 0) free_packets_.push_back(packet);
}

}  // namespace annulus::sim
