// The queues that a packet passes between two simulated hosts: the sender's NIC, the switch's
// output port towards the receiver, and the receiver's NIC. They need no events of their own: each
// works out what has happened when it is next used. SimNetwork has one of each class per host.
#pragma once

#include <algorithm>
#include <cstdint>
#include <deque>
#include <queue>
#include <vector>

#include "dataplane/clock.h"

namespace annulus::sim {

/// Ethernet's preamble, header, checksum and gap (38 bytes), and the IPv4 and UDP headers (28).
constexpr std::uint32_t kPacketOverheadBytes = 66;
/// Packets that wait in software behind a full transmit queue: two bursts.
constexpr std::uint32_t kTransmitBacklogFrames = 64;

/// A host's connection to the switch. By default it takes no time and drops nothing.
struct HostQuality {
  static constexpr std::uint32_t kUnlimited = 1u << 20;

  std::uint32_t megabits_per_second = 0;  // in each direction; 0 is unlimited
  std::uint32_t transmit_frames = kUnlimited;
  std::uint32_t switch_frames = kUnlimited;
  std::uint32_t receive_frames = kUnlimited;

  /// How long a datagram of this size occupies the cable.
  Nanos wire_time(std::size_t bytes) const {
    if (megabits_per_second == 0) return 0;
    const std::uint64_t bits = (bytes + kPacketOverheadBytes) * 8;
    return static_cast<Nanos>((bits * 1'000 + megabits_per_second - 1) / megabits_per_second);
  }
};

/// A NIC's transmit queue and the software backlog behind it.
class TransmitQueue {
 public:
  /// Returns when the packet will have left the host, or kNever if it is dropped.
  Nanos push(const HostQuality& host, Nanos now, std::size_t bytes) {
    if (host.megabits_per_second == 0) return now;
    while (!departures_.empty() && departures_.front() <= now) departures_.pop_front();
    if (departures_.size() >= host.transmit_frames + kTransmitBacklogFrames) return kNever;
    departures_.push_back((departures_.empty() ? now : departures_.back()) + host.wire_time(bytes));
    return departures_.back();
  }
  /// From when on the NIC has room for another packet.
  Nanos room_at(const HostQuality& host) const {
    if (departures_.size() < host.transmit_frames) return 0;
    return departures_[departures_.size() - host.transmit_frames];
  }

 private:
  std::deque<Nanos> departures_;  // ascending; the first ones may be in the past
};

/// A packet on its way to one receiver.
struct Arrival {
  Nanos at;  // at the switch; once it is queued there, at the receiver's NIC
  std::uint64_t order;
  std::uint32_t packet;
  std::uint32_t from;
  std::uint32_t bytes;
  std::int32_t flipped_bit;  // -1: none
  bool operator>(const Arrival& other) const {
    return at != other.at ? at > other.at : order > other.order;
  }
};

/// All packets for one host: travelling to the switch, queued there, or waiting in the host's NIC.
class ReceivePath {
 public:
  enum class Drop : std::uint8_t { kSwitchFull, kNicFull };

  /// `arrival.at` is later than the `now` of any advance() so far.
  void push(const Arrival& arrival) { travelling_.push(arrival); }

  /// Moves packets on as far as they have come by `now`. Calls `drop(arrival, Drop)` for each that
  /// found a queue full. The host has taken nothing from its NIC since the last call.
  template <typename OnDrop>
  void advance(const HostQuality& host, Nanos now, OnDrop&& drop) {
    while (!travelling_.empty() && travelling_.top().at <= now) {
      Arrival arrival = travelling_.top();
      travelling_.pop();
      leave_switch(host, arrival.at, drop);
      if (switch_.size() >= host.switch_frames) {
        drop(arrival, Drop::kSwitchFull);
        continue;
      }
      if (!switch_.empty()) arrival.at = switch_.back().at;
      arrival.at += host.wire_time(arrival.bytes);
      switch_.push_back(arrival);
    }
    leave_switch(host, now, drop);
  }

  bool has_received() const { return !nic_.empty(); }
  Arrival take() {
    const Arrival arrival = nic_.front();
    nic_.pop_front();
    return arrival;
  }

  /// When the host can next take a packet, or kNever.
  Nanos next_arrival(const HostQuality& host) const {
    if (!nic_.empty()) return nic_.front().at;
    if (!switch_.empty()) return switch_.front().at;
    if (travelling_.empty()) return kNever;
    return travelling_.top().at + host.wire_time(travelling_.top().bytes);
  }

 private:
  template <typename OnDrop>
  void leave_switch(const HostQuality& host, Nanos now, OnDrop& drop) {
    for (; !switch_.empty() && switch_.front().at <= now; switch_.pop_front()) {
      if (nic_.size() < host.receive_frames) {
        nic_.push_back(switch_.front());
      } else {
        drop(switch_.front(), Drop::kNicFull);
      }
    }
  }

  std::priority_queue<Arrival, std::vector<Arrival>, std::greater<>> travelling_;
  std::deque<Arrival> switch_;
  std::deque<Arrival> nic_;
};

}  // namespace annulus::sim
