#include "tests/sim/world/node_transport.h"

#include <algorithm>
#include <array>
#include <cstring>

#include "dataplane/frame.h"
#include "dataplane/hash.h"

namespace annulus::sim {

using dataplane::FrameHeader;
using dataplane::RxFrame;

namespace {

/// Links hold on to no more packets than their owner has yet to take.
constexpr std::uint32_t kLinkPacketBuffers = 8'192;

/// Production's open_frame() cannot tell this, because defects are planted in it.
bool is_intact(const RxFrame& frame) {
  const std::span<const std::byte> head = frame.head.bytes();
  if (head.size() < sizeof(FrameHeader)) return false;
  const auto& header = *reinterpret_cast<const FrameHeader*>(head.data());
  const std::size_t head_bytes = sizeof header + header.message_bytes;
  if (head.size() < head_bytes) return false;
  std::uint64_t seed = 0;
  std::memcpy(&seed, head.data(), sizeof seed);
  const auto hashed = head.first(head_bytes).subspan(offsetof(FrameHeader, cluster));
  if (dataplane::hash_bytes(hashed, seed) != header.checksum) return false;
  const auto payload = frame.payload ? frame.payload.bytes() : head.subspan(head_bytes);
  return payload.size() == header.payload_bytes &&
         (payload.empty() || dataplane::hash_bytes(payload) == header.payload_hash);
}

}  // namespace

NodeTransport::NodeTransport(SimNetwork& network, std::uint32_t end,
                             const NodeTransportOptions& options,
                             const std::vector<NetworkObserver*>& observers, Rng rng)
    : network_(network),
      options_(options),
      observers_(observers),
      rng_(rng),
      copies_(options.buffers),
      device_(network.transport_of(
          end, options.split,
          options.links == Links::kNone ? options.buffers : kLinkPacketBuffers)),
      inner_(device_.get()) {
  if (options.links == Links::kNone) return;
  if (options.intruder != nullptr) {
    watched_ = std::make_unique<WatchedTransport>(network, *device_, *options.intruder,
                                                  options.encrypt, rng_.fork());
    inner_ = watched_.get();
  }
  inner_ =
      &links_.emplace(*inner_, dataplane::LinkOptions{.incarnation = rng_.next() | 1,
                                                      .frame_bytes_max = options.frame_bytes_max,
                                                      .reassembly_buffers = 512,
                                                      .peers_max = 64});
}

std::uint32_t NodeTransport::buffers_held() const {
  // A datagram that waits for a challenge has up to two buffers, and a timer frees them.
  const std::uint32_t waiting = watched_ != nullptr ? 2 * watched_->waiting() : 0;
  return copies_.held() + device_->buffers_held() - std::min(waiting, device_->buffers_held());
}

bool NodeTransport::ran_out_of_buffers() const {
  return copy_failed_ ||
         device_->counters()[dataplane::TransportCounter::kRxDropNoBuffer].get() != 0;
}

void NodeTransport::deliver_at(Nanos at, const RxFrame& frame, bool damaged) {
  dataplane::Slice copy = copies_.allocate(std::size_t{frame.head.size()} + frame.payload.size());
  if (!copy) {
    copy_failed_ = true;
    return;
  }
  std::byte* const behind_head = std::ranges::copy(frame.head.bytes(), copy.mutable_data()).out;
  std::ranges::copy(frame.payload.bytes(), behind_head);
  if (damaged) copy.mutable_data()[rng_.below(copy.size())] ^= std::byte{1} << rng_.below(8);
  pending_.emplace(at, RxFrame{frame.from, std::move(copy), {}});
}

void NodeTransport::take_from_links(Nanos now, std::size_t frames_max) {
  const std::uint32_t count =
      links_->receive(now, std::span(burst_).first(std::min(frames_max, burst_.size())));
  for (RxFrame& received : std::span(burst_).first(count)) {
    const RxFrame frame = std::move(received);
    if (options_.links == Links::kReliable) {
      deliver_at(network_.now(), frame, false);
      continue;
    }
    const LinkQuality& quality = network_.link(network_.end_of(frame.from), index());
    if (network_.happens(rng_, quality.loss_ppm, NetworkEvent::kFrameLost)) continue;
    Nanos at = network_.now();
    if (network_.happens(rng_, quality.reorder_ppm, NetworkEvent::kFrameReordered)) {
      at += rng_.between(1, 20) * quality.latency_max;
    }
    deliver_at(at, frame, network_.happens(rng_, quality.flip_ppm, NetworkEvent::kFrameFlipped));
    if (network_.happens(rng_, quality.duplicate_ppm, NetworkEvent::kFrameDuplicated)) {
      deliver_at(at + rng_.between(0, 40) * quality.latency_max, frame, false);
    }
  }
}

std::uint32_t NodeTransport::receive(Nanos now, std::span<RxFrame> frames) {
  std::uint32_t count = 0;
  if (links_) {
    take_from_links(now, frames.size());
    while (count < frames.size() && !pending_.empty() &&
           pending_.begin()->first <= network_.now()) {
      frames[count++] = std::move(pending_.extract(pending_.begin()).mapped());
    }
  } else {
    count = device_->receive(now, frames);
  }
  for (const RxFrame& frame : frames.first(count)) {
    if (!is_intact(frame)) continue;
    for (NetworkObserver* observer : observers_) {
      observer->on_deliver(network_.now(), index(), frame.head.bytes());
    }
  }
  return count;
}

void NodeTransport::transmit(Nanos now, std::span<dataplane::TxFrame> frames) {
  for (const dataplane::TxFrame& frame : frames) {
    for (NetworkObserver* observer : observers_) {
      observer->on_transmit(network_.now(), index(), frame.to, frame.head, frame.payload.bytes());
    }
  }
  inner_->transmit(now, frames);
}

Nanos NodeTransport::flush(Nanos now) {
  const Nanos deadline = inner_->flush(now);
  if (pending_.empty()) return deadline;
  // `now` is the node's clock, which may be wrong.
  return std::min(deadline, now + (pending_.begin()->first - network_.now()));
}

}  // namespace annulus::sim
