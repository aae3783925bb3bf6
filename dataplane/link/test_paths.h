// Saturated links on an imperfect network in simulated time, for tests. A packet passes a shared
// bottleneck, and then a software switch that delays it as `annulus hub` does. The switch and the
// hosts may be descheduled. Acknowledgements take the same delays, but avoid the bottleneck.
#pragma once

#include <algorithm>
#include <cmath>
#include <cstring>
#include <map>
#include <memory>
#include <random>
#include <vector>

#include "dataplane/link/link_transport.h"

namespace annulus::dataplane::links {

/// What happens to the packets that are sent from now on.
struct TestPath {
  std::uint32_t megabits = 1'000;  // The rate of the bottleneck.
  std::uint32_t queue_packets = 2'000;
  Nanos delay = 10 * kMicrosecond;  // One way.
  Nanos spread = 0;                 // Each packet waits up to this much longer, which reorders.
  Nanos jitter = 0;  // The mean of an exponential delay that changes every 500 us and keeps order.
  double loss = 0;
  /// The hosts seem to run release 0.8, which neither offers nor takes the long sequence span.
  bool hides_long_span = false;
};

/// Draws the same numbers with every standard library.
class TestDice {
 public:
  explicit TestDice(std::uint64_t seed) : random_(seed) {}
  double fraction() { return static_cast<double>(random_() >> 11) * 0x1.0p-53; }
  Nanos up_to(Nanos most) { return static_cast<Nanos>(fraction() * static_cast<double>(most)); }
  Nanos exponential(Nanos mean) {
    return static_cast<Nanos>(-std::log(1 - fraction()) * static_cast<double>(mean));
  }

 private:
  std::mt19937_64 random_;
};

/// When a process is descheduled.
class TestPauses {
 public:
  /// It runs for 1 ms on average. Most pauses last up to 0.3 ms, and one in four up to 3 ms.
  void draw(TestDice& dice, Nanos from, Nanos until) {
    while (from < until) {
      const Nanos begin = from + 1 + dice.exponential(kMillisecond);
      from = begin + dice.up_to((dice.fraction() < 0.25 ? 3'000 : 300) * kMicrosecond);
      begin_by_end_[from] = begin;
    }
  }
  /// The first moment from `time` on at which the process runs.
  Nanos next_run(Nanos time) const {
    if (begin_by_end_.empty()) return time;
    const auto pause = begin_by_end_.upper_bound(time);
    return pause != begin_by_end_.end() && pause->second <= time ? pause->first : time;
  }
  /// The beginning of the pause that ends at `time`, or `time` if none does.
  Nanos paused_since(Nanos time) const {
    if (begin_by_end_.empty()) return time;
    const auto pause = begin_by_end_.find(time);
    return pause == begin_by_end_.end() ? time : pause->second;
  }

 private:
  std::map<Nanos, Nanos> begin_by_end_;
};

class TestNetwork {
 public:
  static constexpr Endpoint kGroup{0xe0000001, 7};
  static constexpr std::uint32_t kPacketBytes = 1'472;

  /// What one call of run() saw.
  struct Figures {
    std::vector<double> shares;  // What each host received, as a share of the bottleneck's rate.
    std::vector<double> shares_by_sender;
    Nanos mean_queue = 0;   // How long a packet waited at the bottleneck.
    double overflowed = 0;  // The share of packets that found its queue full.
    double repaired = 0;    // The share of packets that were repairs.
  };

  TestNetwork(std::uint32_t hosts, const TestPath& first_path, std::uint64_t seed = 1)
      : path(first_path), dice_(seed), wires_(std::size_t{hosts} * hosts) {
    for (std::uint32_t i = 0; i < hosts; ++i) hosts_.push_back(std::make_unique<Host>(*this, i));
    payload_ = payloads_.allocate();
    std::memset(payload_.mutable_data(), 0, payload_.size());
  }

  static Endpoint address(std::uint32_t host) { return {0x0a000001 + host, 7}; }
  /// From now on, the host always has data for `to`.
  void saturate(std::uint32_t from, const Endpoint& to) { hosts_[from]->targets.push_back(to); }
  /// Host 0 sends to all others, of which any one makes a quorum.
  void saturate_group(bool multicast) {
    ReceiverGroup group{.name = kGroup, .multicast = multicast, .voters_needed = 1};
    for (std::uint32_t i = 1; i < hosts_.size(); ++i) group.receivers.push_back({address(i), true});
    hosts_[0]->links->set_group(group);
    saturate(0, kGroup);
  }
  /// The hosts and the switch are descheduled again and again, for the next `time`.
  void share_cores(Nanos time) {
    switch_pauses_.draw(dice_, now_, now_ + time);
    for (const auto& host : hosts_) host->pauses.draw(dice_, now_, now_ + time);
  }
  std::uint64_t count(LinkCounter which) const {
    std::uint64_t sum = 0;
    for (const auto& host : hosts_) sum += host->links->link_counters()[which].get();
    return sum;
  }

  Figures run(Nanos time) {
    tally_ = {std::vector<double>(hosts_.size()), std::vector<double>(hosts_.size())};
    const std::uint64_t repairs = count(LinkCounter::kRepairs);
    for (const auto& host : hosts_) host->deadline = now_;
    for (const Nanos end = now_ + time; now_ < end;) {
      for (const auto& host : hosts_) {
        if (host->next_turn() <= now_) host->run();
      }
      Nanos next = end;
      for (const auto& host : hosts_) next = std::min(next, host->next_turn());
      now_ = std::max(next, now_ + 1);
    }
    const double capacity = static_cast<double>(time) * path.megabits / 8'000;
    for (double& bytes : tally_.received) bytes /= capacity;
    for (double& bytes : tally_.sent) bytes /= capacity;
    const double packets = std::max(tally_.packets, 1.0);
    return {tally_.received, tally_.sent, static_cast<Nanos>(tally_.waited / packets),
            tally_.overflowed / packets,
            static_cast<double>(count(LinkCounter::kRepairs) - repairs) / packets};
  }

  TestPath path;

 private:
  static constexpr std::uint32_t kPayloadBytes = 28'000;
  /// A polling core looks at its queue this often.
  static constexpr Nanos kTurn = 2 * kMicrosecond;

  class Host final : public Transport {
   public:
    Host(TestNetwork& network, std::uint32_t index)
        : network_(network), index_(index), clock_offset_(network.dice_.up_to(10 * kSecond)) {
      links = std::make_unique<LinkTransport>(
          *this, LinkOptions{.incarnation = index + 1, .reassembly_buffers = 512});
    }

    std::uint32_t receive(Nanos /*now*/, std::span<RxFrame> frames) override {
      std::uint32_t count = 0;
      for (; count < frames.size() && next_arrival() <= visible_until_; ++count) {
        frames[count] = std::move(inbox.begin()->second);
        inbox.erase(inbox.begin());
      }
      return count;
    }
    void transmit(Nanos /*now*/, std::span<TxFrame> frames) override {
      for (TxFrame& frame : frames) network_.carry(index_, frame);
    }
    Status join(const Endpoint& /*group*/) override { return {}; }
    Endpoint endpoint() const override { return address(index_); }
    std::uint32_t frame_bytes_max() const override { return kPacketBytes; }
    std::uint32_t receive_queue_frames() const override { return 2'048; }

    Nanos next_turn() const {
      return pauses.next_run(std::max(std::min(deadline, next_arrival()), turn_at_ + kTurn));
    }
    void run() {
      const Nanos now = network_.now_;
      const Nanos paused_since = pauses.paused_since(now);
      // The core has polled in vain until now, or until it was descheduled. One pause in four
      // begins after the core has read its clock, so that a turn runs with a time that is past.
      const Nanos polled_at = paused_since - kTurn / 2;
      const bool is_stale = paused_since != now && network_.dice_.fraction() < 0.25;
      if (polled_at > turn_at_) turn(polled_at, is_stale ? now : polled_at);
      turn(now, now);
    }

    std::multimap<Nanos, RxFrame> inbox;  // By the time at which the switch should release them.
    std::unique_ptr<LinkTransport> links;
    std::vector<Endpoint> targets;
    TestPauses pauses;
    Nanos deadline = 0;

   private:
    Nanos next_arrival() const {
      return inbox.empty() ? kNever : network_.switch_pauses_.next_run(inbox.begin()->first);
    }
    void turn(Nanos time, Nanos visible_until) {
      turn_at_ = time;
      visible_until_ = visible_until;
      const Nanos clock = time + clock_offset_;
      RxFrame frame;
      while (links->receive(clock, {&frame, 1}) != 0) {
        network_.tally_.received[index_] += frame.head.size();
        network_.tally_.sent[frame.from.address - address(0).address] += frame.head.size();
      }
      for (const Endpoint& to : targets) {
        while (links->link_state(to).room_bytes != 0) {
          const FrameHeader header{};
          TxFrame next{to, std::as_bytes(std::span(&header, 1)), network_.payload_};
          links->transmit(clock, {&next, 1});
        }
      }
      const Nanos due = links->flush(clock);
      deadline = due == kNever ? kNever : due - clock_offset_;
    }

    TestNetwork& network_;
    const std::uint32_t index_;
    const Nanos clock_offset_;
    Nanos turn_at_ = 0;
    Nanos visible_until_ = 0;
  };

  /// One direction between two hosts.
  struct Wire {
    Nanos jitter = 0;
    Nanos drawn_at = 0;
    Nanos last_due = 0;
  };
  struct Tally {
    std::vector<double> received;
    std::vector<double> sent;
    double packets = 0;
    double waited = 0;
    double overflowed = 0;
  };

  /// Returns when the packet leaves the bottleneck, or kNever if its queue is full.
  Nanos pass_bottleneck(std::size_t bytes) {
    const auto wire_time = [&](std::size_t size) {
      return static_cast<Nanos>(size * 8'000 / path.megabits);
    };
    const Nanos wait = std::max<Nanos>(busy_until_ - now_, 0);
    ++tally_.packets;
    if (wait > path.queue_packets * wire_time(kPacketBytes)) {
      ++tally_.overflowed;
      return kNever;
    }
    tally_.waited += static_cast<double>(wait);
    return busy_until_ = now_ + wait + wire_time(bytes);
  }
  Nanos arrival(Wire& wire, Nanos sent_at) {
    const Nanos read_at = switch_pauses_.next_run(sent_at);
    Nanos due = read_at + path.delay + dice_.up_to(path.spread);
    if (path.jitter != 0) {
      if (read_at > wire.drawn_at + 500 * kMicrosecond) {
        wire.drawn_at = read_at;
        wire.jitter = dice_.exponential(path.jitter);
      }
      due = wire.last_due = std::max(wire.last_due, due + wire.jitter);
    }
    return due;
  }
  /// Also clears kTakesLongSpan.
  static bool fits_short_span(Slice& head, std::uint32_t payload_bytes) {
    ParsedPacket packet;
    CHECK(parse_link_packet(head.bytes(), head.size() + payload_bytes, packet));
    if (packet.data != nullptr) return packet.data->floor_distance < kSequenceSpan;
    reinterpret_cast<PacketHeader*>(head.mutable_data())->flags ^= kTakesLongSpan;
    seal_link_packet({head.mutable_data(), head.size()});
    return true;
  }
  void carry(std::uint32_t from, TxFrame& frame) {
    const Slice payload = std::move(frame.payload);
    const Nanos sent_at = payload ? pass_bottleneck(frame.head.size() + payload.size()) : now_;
    if (sent_at == kNever) return;
    Slice head = heads_.allocate();
    head.truncate(static_cast<std::uint32_t>(frame.head.size()));
    std::memcpy(head.mutable_data(), frame.head.data(), frame.head.size());
    if (path.hides_long_span && !fits_short_span(head, payload.size())) return;
    for (std::uint32_t to = 0; to < hosts_.size(); ++to) {
      if (frame.to.multicast() ? to == from : frame.to != address(to)) continue;
      if (path.loss != 0 && dice_.fraction() < path.loss) continue;
      const Nanos due = arrival(wires_[from * hosts_.size() + to], sent_at);
      hosts_[to]->inbox.emplace(due, RxFrame{address(from), head, payload});
    }
  }

  BufferPool heads_{32'768, sizeof(PacketHeader) + kAckBytesMax};
  BufferPool payloads_{1, kPayloadBytes};
  Slice payload_;
  TestDice dice_;
  TestPauses switch_pauses_;
  std::vector<Wire> wires_;
  std::vector<std::unique_ptr<Host>> hosts_;
  Tally tally_;
  Nanos now_ = kSecond;
  Nanos busy_until_ = 0;
};

}  // namespace annulus::dataplane::links
