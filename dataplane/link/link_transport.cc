#include "dataplane/link/link_transport.h"

#include <algorithm>
#include <utility>

#include "dataplane/counter_names.h"
#include "dataplane/hosts/host_packets.h"
#include "dataplane/prefetch.h"

namespace annulus::dataplane {
namespace {

/// While a backlog is being read, acknowledgements go out after every so many bursts.
constexpr std::uint32_t kBurstsPerAck = 4;

}  // namespace

LinkTransport::LinkTransport(Transport& device, const LinkOptions& options)
    : device_(device),
      options_(options),
      reassembly_(options.reassembly_buffers, kMtuMax),
      room_(device.receive_queue_frames(), device.frame_bytes_max()),
      inbound_{reassembly_, room_, received_, link_counters_},
      links_(device, options.device_takes_runs, options.incarnation, options.peers_max,
             options.packets_per_turn, inbound_),
      bursts_max_(device.receive_queue_frames() / kBurst + 1) {
  CHECK(options.incarnation != 0 && options.frame_bytes_max <= kLinkFrameBytesMax);
  CHECK(device.frame_bytes_max() >=
        kMtuMin - kIpUdpHeaderBytes - kEnvelopeBytes - sizeof(HostHeader));
  received_.reserve(1'024);
}

LinkTransport::LinkTransport(std::unique_ptr<Transport> device, const LinkOptions& options)
    : LinkTransport(*device, options) {
  owned_device_ = std::move(device);
}

void LinkTransport::add_shortcut_to(LinkTransport& receiver) {
  CHECK(shortcut_out_ == nullptr && &receiver != this);
  shortcut_out_ = std::make_shared<links::Shortcut>(endpoint(), receiver.endpoint());
  receiver.shortcuts_in_.push_back(shortcut_out_);
}

void LinkTransport::receive_from_shortcuts(Nanos now) {
  for (const auto& shortcut : shortcuts_in_) {
    RxFrame frame;
    for (std::uint32_t left = kBurst; left != 0 && shortcut->pop(reassembly_, frame); --left) {
      received_.push_back(std::exchange(frame, {}));
      shortcut_used_at_ = now;
    }
  }
}

/// Returns whether the device's queue is empty now.
bool LinkTransport::receive_burst(Nanos now) {
  const std::uint32_t count = device_.receive(now, burst_);
  counters_[TransportCounter::kRxFrames].add(count);
  const bool is_authentic = count != 0 && device_.authenticates();
  if (count > 1) links_.prefetch(std::span<const RxFrame>(burst_).first(count));
  for (RxFrame& datagram : std::span(burst_).first(count)) {
    if (&datagram != &burst_[count - 1]) prefetch_packet((&datagram + 1)->head.bytes());
    const std::span<const std::byte> head = datagram.head.bytes();
    links::ParsedPacket packet;
    if (!links::is_link_packet(head)) {
      received_.push_back(datagram);
    } else if (parse_link_packet(head, datagram.head.size() + datagram.payload.size(), packet,
                                 is_authentic)) {
      links_.on_packet(packet, datagram, now, now - drained_at_);
    } else {
      link_counters_[LinkCounter::kDropMalformed].add();
    }
    datagram.head.reset();
    datagram.payload.reset();
  }
  if (count < kBurst) drained_at_ = now;
  return count < kBurst;
}

std::uint32_t LinkTransport::receive(Nanos now, std::span<RxFrame> frames) {
  // An owner that does not call flush() still acknowledges what it received in earlier calls.
  links_.send(true, now);
  const bool has_room = received_.size() < frames.size();
  // Callers take a short result to mean that nothing else has arrived.
  for (std::uint32_t bursts = 1; received_.size() < frames.size(); ++bursts) {
    if (receive_burst(now) || bursts == bursts_max_) break;
    if (bursts % kBurstsPerAck == 0) links_.send(true, now);
  }
  if (has_room) receive_from_shortcuts(now);
  links_.run_timers(now);
  links_.send(false, now);

  const auto count = static_cast<std::uint32_t>(std::min(received_.size(), frames.size()));
  std::move(received_.begin(), received_.begin() + count, frames.begin());
  received_.erase(received_.begin(), received_.begin() + count);
  link_counters_[LinkCounter::kFramesReceived].add(count);
  return count;
}

void LinkTransport::transmit(Nanos now, std::span<TxFrame> frames) {
  if (frames.size() > 1) links_.prefetch(std::span<const TxFrame>(frames));
  for (TxFrame& frame : frames) {
    if (frame.head.size() > kHeadBytesMax ||
        frame.head.size() + frame.payload.size() > options_.frame_bytes_max) {
      link_counters_[LinkCounter::kDropTooLong].add();
    } else if (shortcut_out_ != nullptr && shortcut_out_->push(frame)) {
      link_counters_[LinkCounter::kFramesByShortcut].add();
      has_sent_by_shortcut_ = true;
    } else if (!frame.head.empty()) {
      links_.push(frame, now);
    }
    frame.payload.reset();
  }
  links_.send(false, now);
}

Nanos LinkTransport::flush(Nanos now) {
  links_.send(true, now);
  const Nanos device_at = device_.flush(now);
  const bool can_go_on = links_.waits_for_device() && !device_.transmit_queue_full();
  // The receiver of a shortcut may be on this core, which then must not sleep before its next turn.
  if (std::exchange(has_sent_by_shortcut_, false) || can_go_on || !received_.empty()) return now;
  // A shortcut wakes nobody, so its receiver polls it, and less often the longer it is empty.
  const Nanos shortcuts_at =
      shortcuts_in_.empty()
          ? kNever
          : now + std::clamp(now - shortcut_used_at_, 50 * kMicrosecond, kMillisecond);
  return std::min({device_at, links_.deadline(), shortcuts_at});
}

bool LinkTransport::set_group(const ReceiverGroup& group) {
  links_.set_group(group);
  device_.set_group(group);
  return true;
}

void LinkTransport::touch_memory(std::uint32_t frames, std::uint64_t bytes) {
  const bool arrive_whole = frames == 0 || bytes / frames <= device_.frame_bytes_max() ||
                            device_.frame_bytes_max() >= options_.frame_bytes_max;
  if (arrive_whole) device_.touch_memory(frames, bytes);
  if (!arrive_whole || !shortcuts_in_.empty()) reassembly_.touch(frames, bytes);
}

void LinkTransport::register_counters(Registry& registry, const std::string& node) const {
  device_.register_counters(registry, node);
  registry.add(node, "link", link_counters_);
}

}  // namespace annulus::dataplane

COUNTER_NAMES(dataplane::LinkCounter, "frames_sent", "frames_received", "frames_shared",
              "ack_packets", "acks_piggybacked", "repairs", "probes", "duplicates", "window_cuts",
              "receivers_left_behind", "receivers_rejoined", "gave_up", "gaps_skipped",
              "drop_queue_full", "drop_too_long", "drop_no_buffer", "drop_malformed",
              "drop_too_many_peers", "large_packets_lost_to", "frames_by_shortcut");
