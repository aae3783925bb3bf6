#include "dataplane/hosts/host_transport.h"

#include <algorithm>
#include <cstring>
#include <utility>

#include "dataplane/counter_names.h"
#include "dataplane/frame.h"
#include "dataplane/hosts/resolver.h"

namespace annulus::dataplane {
namespace {

constexpr std::size_t kHostBurstFrames = 128;
/// How often one receive() reads the device to make up for what it has dropped.
constexpr std::uint32_t kReadsMax = 8;
constexpr Nanos kQuestionInterval = 20 * kMillisecond;

HostHeader make_header(HostPacketKind kind, std::uint32_t host) {
  return {kFrameMagic, kWireVersion, kHostPacketType, 0, kind, host};
}

/// Such a datagram only leads to a message about the wrong secret or release of its sender.
bool shows_mismatch(const Slice& head) {
  if (head.size() < sizeof(FrameHeader)) return false;
  const auto& header = *reinterpret_cast<const FrameHeader*>(head.data());
  return header.flags == kNeedsSecret || header.version != kWireVersion;
}

}  // namespace

HostTransport::HostTransport(std::unique_ptr<Transport> device, std::uint32_t host)
    : device_(std::move(device)),
      bound_(device_->endpoint()),
      host_(host),
      heads_(is_host_id(host) ? kHeaderBytes + kMtuMax : 0) {
  CHECK(is_host_id(host) || host == bound_.address);
  burst_.reserve(kHostBurstFrames);
}

std::uint32_t HostTransport::receive(Nanos now, std::span<RxFrame> frames) {
  std::uint32_t count = 0;
  // Callers take a short result to mean that nothing else has arrived.
  for (std::uint32_t reads = 0; reads < kReadsMax && count < frames.size(); ++reads) {
    const std::span<RxFrame> room = frames.subspan(count);
    const std::uint32_t received = device_->receive(now, room);
    for (RxFrame& datagram : room.first(received)) {
      const Endpoint source = datagram.from;
      if (!translate(datagram, now)) {
        datagram = {};
        continue;
      }
      // The other nodes of this server know no more names than this one.
      if (needs_name_ && (!is_host_id(host_) || datagram.from.address != host_)) {
        ask_for_names(source, now);
      }
      if (RxFrame& place = frames[count++]; &place != &datagram) place = std::move(datagram);
    }
    if (received < room.size()) break;
  }
  return count;
}

/// Returns true if `datagram` is for the owner.
bool HostTransport::translate(RxFrame& datagram, Nanos now) {
  if (datagram.head.size() <= kHeaderBytes) return true;
  const auto& header = *reinterpret_cast<const HostHeader*>(datagram.head.data());
  if (header.type != kHostPacketType || header.version != kWireVersion) {
    if (!shows_mismatch(datagram.head)) return true;
    // Its HostHeader cannot be read, so only the address can tell who has sent it.
    for (const NamedHost& host : table_.hosts()) {
      if (host.address == datagram.from.address) datagram.from.address = host.id;
    }
    return true;
  }
  if (header.magic != kFrameMagic || header.reserved != 0 || !is_host_id(header.host)) {
    return drop(HostCounter::kDropMalformed);
  }
  if (header.kind != HostPacketKind::kData) {
    if (!on_name_packet(datagram, now)) drop(HostCounter::kDropMalformed);
    return false;
  }
  if (!is_at(header.host, datagram.from.address)) return drop(HostCounter::kDropWrongAddress);
  datagram.from.address = header.host;
  // Slice::part() would cost two locked instructions.
  const std::uint32_t offset = datagram.head.offset() + kHeaderBytes;
  const std::uint32_t bytes = datagram.head.size() - kHeaderBytes;
  datagram.head = Slice::adopt(datagram.head.detach(), offset, bytes);
  return true;
}

/// A name that resolves decides where its host is, so a process that was left running at the old
/// address cannot draw traffic away from its successor.
bool HostTransport::is_at(std::uint32_t id, std::uint32_t source) {
  if (id == host_) return source == bound_.address;
  NamedHost* const host = entry_of(id);
  if (host == nullptr) return false;
  if (current_address(*host) == source) return true;
  host->heard_from = source;
  if (host->resolves) return false;
  host->address = source;
  return true;
}

/// Returns 0 if the address is not known.
std::uint32_t HostTransport::address_of(std::uint32_t host) {
  if (!is_host_id(host)) return host;
  if (host == host_) return bound_.address;
  NamedHost* const entry = entry_of(host);
  return entry != nullptr ? current_address(*entry) : 0;
}

NamedHost* HostTransport::entry_of(std::uint32_t id) {
  NamedHost* const host = table_.find_or_add(id);
  if (host != nullptr && !host->has_name) needs_name_ = true;
  return host;
}

void HostTransport::transmit(Nanos now, std::span<TxFrame> frames) {
  const auto is_to_name = [](const TxFrame& frame) { return is_host_id(frame.to.address); };
  const bool is_named = is_host_id(host_);
  if (!is_named && std::ranges::none_of(frames, is_to_name)) return device_->transmit(now, frames);
  const HostHeader header = make_header(HostPacketKind::kData, host_);
  std::span<std::byte> room = heads_;
  const auto send_burst = [&] {
    device_->transmit(now, burst_);
    burst_.clear();
    room = heads_;
  };
  for (TxFrame& frame : frames) {
    const Endpoint to{address_of(frame.to.address), frame.to.port};
    if (to.address == 0) {
      drop(HostCounter::kDropUnresolved);
      frame.payload.reset();
      continue;
    }
    const std::size_t bytes = is_named ? kHeaderBytes + frame.head.size() : 0;
    if (burst_.size() == kHostBurstFrames || bytes > room.size()) send_burst();
    burst_.push_back({to, frame.head, std::move(frame.payload), frame.priority});
    if (!is_named) continue;
    CHECK(bytes <= room.size());
    std::memcpy(room.data(), &header, kHeaderBytes);
    std::copy(frame.head.begin(), frame.head.end(), room.data() + kHeaderBytes);
    burst_.back().head = room.first(bytes);
    room = room.subspan(bytes);
  }
  send_burst();
}

bool HostTransport::set_group(const ReceiverGroup& group) {
  ReceiverGroup resolved = group;
  for (ReceiverGroup::Receiver& receiver : resolved.receivers) {
    receiver.endpoint.address = address_of(receiver.endpoint.address);
  }
  return device_->set_group(resolved);
}

void HostTransport::ask_for_names(const Endpoint& peer, Nanos now) {
  if (now < ask_again_at_) return;
  ask_again_at_ = now + kQuestionInterval;
  needs_name_ = false;
  for (const NamedHost& host : table_.hosts()) {
    if (!host.has_name) send_name_packet(HostPacketKind::kQuestion, host, peer, now);
  }
}

/// Returns false if the datagram is malformed.
bool HostTransport::on_name_packet(const RxFrame& datagram, Nanos now) {
  if (datagram.head.size() != sizeof(NamePacket)) return false;
  const auto& packet = *reinterpret_cast<const NamePacket*>(datagram.head.data());
  std::string_view name(packet.name.data(), packet.name.size());
  name = name.substr(0, name.find_last_not_of('\0') + 1);
  NamedHost* const host = table_.find(packet.header.host);
  if (packet.header.kind == HostPacketKind::kQuestion && name.empty()) {
    if (host == nullptr || !host->has_name) return true;
    send_name_packet(HostPacketKind::kAnswer, *host, datagram.from, now);
    return true;
  }
  if (packet.header.kind != HostPacketKind::kAnswer || host == nullptr) return false;
  if (!is_host_name(name) || host_id_of(name) != host->id) return false;
  return table_.add_name(std::string(name)).ok();
}

void HostTransport::send_name_packet(HostPacketKind kind, const NamedHost& host, const Endpoint& to,
                                     Nanos now) {
  NamePacket packet{make_header(kind, host.id), {}};
  if (kind == HostPacketKind::kAnswer) host.name().copy(packet.name.data(), packet.name.size());
  TxFrame datagram{to, std::as_bytes(std::span(&packet, 1)), {}, Priority::kDatagram};
  device_->transmit(now, {&datagram, 1});
}

void HostTransport::register_counters(Registry& registry, const std::string& node) const {
  device_->register_counters(registry, node);
  registry.add(node, "hosts", host_counters_);
}

}  // namespace annulus::dataplane

COUNTER_NAMES(dataplane::HostCounter, "drop_unresolved", "drop_wrong_address", "drop_malformed");
