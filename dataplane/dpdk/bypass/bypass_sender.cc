#include "dataplane/dpdk/bypass/bypass_sender.h"

#include <bit>
#include <cstring>

namespace annulus::dataplane {

BypassSender::BypassSender(BypassMemory& memory, std::uint32_t port)
    : memory_(memory),
      port_(port),
      open_(memory.header().open[port]),
      readers_(BypassMemory::kSlots) {
  for (std::uint32_t to = 0; to < memory.ports(); ++to) {
    const BypassMemory::Ring& ring = memory.ring(port, to);
    Outlet& outlet = outlets_[to] = {ring.written, ring.read};
    for (std::uint32_t at = outlet.reclaimed; at != outlet.written; ++at) {
      ++readers_[ring.frames[at % BypassMemory::kRingFrames].slot];
      unreclaimed_ |= Ports{1} << to;
    }
  }
  free_slots_.reserve(BypassMemory::kSlots);
  for (std::uint16_t slot = BypassMemory::kSlots; slot-- > 0;) {
    if (readers_[slot] == 0) free_slots_.push_back(slot);
  }
}

/// The hub learns from all frames other than plain UDP, so those have no receivers here.
BypassSender::Ports BypassSender::receivers_of(std::span<const std::byte> frame) const {
  if (frame.size() < sizeof(UdpHeaders) || frame.size() > memory_.slot_bytes()) return 0;
  const auto& headers = *reinterpret_cast<const UdpHeaders*>(frame.data());
  if (headers.ethernet.type != kEtherTypeIpv4 || headers.ip.protocol != kProtocolUdp) return 0;
  for (const BypassMemory::Route& route : memory_.routes()) {
    if (route.to != headers.ethernet.to) continue;
    const Ports receivers = route.ports.load(std::memory_order_relaxed) & ~(Ports{1} << port_);
    return (receivers & ~open_.load(std::memory_order_relaxed)) == 0 ? receivers : 0;
  }
  return 0;
}

bool BypassSender::has_room(Ports receivers) const {
  for (; receivers != 0; receivers &= receivers - 1) {
    const Outlet& outlet = outlets_[std::countr_zero(receivers)];
    if (outlet.written - outlet.reclaimed == BypassMemory::kRingFrames) return false;
  }
  return !free_slots_.empty();
}

bool BypassSender::add(std::span<const std::byte> frame) {
  const Ports receivers = receivers_of(frame);
  if (receivers == 0) return false;
  if (++added_since_reclaim_ == kReclaimEvery || !has_room(receivers)) {
    reclaim();
    if (!has_room(receivers)) return false;
  }
  const std::uint16_t slot = free_slots_.back();
  free_slots_.pop_back();
  std::memcpy(memory_.slot(port_, slot), frame.data(), frame.size());
  readers_[slot] = static_cast<std::uint8_t>(std::popcount(receivers));
  for (Ports left = receivers; left != 0; left &= left - 1) {
    const int to = std::countr_zero(left);
    memory_.ring(port_, to).frames[outlets_[to].written++ % BypassMemory::kRingFrames] = {
        slot, static_cast<std::uint16_t>(frame.size())};
  }
  unpublished_ |= receivers;
  memory_.port(port_).sent_frames.add();
  memory_.port(port_).sent_bytes.add(frame.size());
  return true;
}

void BypassSender::publish() {
  unreclaimed_ |= unpublished_;
  for (; unpublished_ != 0; unpublished_ &= unpublished_ - 1) {
    const int to = std::countr_zero(unpublished_);
    memory_.ring(port_, to).written.store(outlets_[to].written, std::memory_order_release);
    memory_.wake(to);
  }
}

void BypassSender::reclaim() {
  added_since_reclaim_ = 0;
  for (Ports left = unreclaimed_; left != 0; left &= left - 1) {
    const int to = std::countr_zero(left);
    const BypassMemory::Ring& ring = memory_.ring(port_, to);
    Outlet& outlet = outlets_[to];
    const std::uint32_t read = ring.read.load(std::memory_order_acquire);
    for (; outlet.reclaimed != read; ++outlet.reclaimed) {
      const std::uint16_t slot = ring.frames[outlet.reclaimed % BypassMemory::kRingFrames].slot;
      if (--readers_[slot] == 0) free_slots_.push_back(slot);
    }
    if (read == outlet.written) unreclaimed_ &= ~(Ports{1} << to);
  }
}

}  // namespace annulus::dataplane
