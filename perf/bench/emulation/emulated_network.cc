#include "perf/bench/emulation/emulated_network.h"

#include <algorithm>
#include <array>

#include "dataplane/dpdk/card/software_card.h"
#include "perf/bench/emulation/serial_channel.h"

namespace annulus::bench {

using dataplane::SoftwareCard;

class EmulatedNetwork::Link final : public SoftwareCard::Wire, private EmulatedCores::Device {
 public:
  Link(EmulatedNetwork& network, std::uint32_t transmit_queue_packets)
      : network_(network),
        cores_(network.cores_),
        transmit_queue_packets_(transmit_queue_packets),
        outward_(network.bytes_per_second_),
        inward_(network.bytes_per_second_) {}

  void set_card(std::unique_ptr<SoftwareCard> card) { card_ = std::move(card); }
  LinkUse use() const { return {outward_.busy(), inward_.busy()}; }

  std::uint16_t on_transmit(std::uint16_t queue, std::span<rte_mbuf* const> packets) override {
    if (cores_ == nullptr) {
      for (rte_mbuf* const packet : packets) forward(packet);
      return static_cast<std::uint16_t>(packets.size());
    }
    const auto taken = static_cast<std::uint16_t>(
        std::min<std::size_t>(packets.size(), transmit_queue_packets_ - unsent_[queue]));
    unsent_[queue] += taken;
    for (rte_mbuf* const packet : packets.first(taken)) {
      cores_->post(*this, kQueued * kQueuesMax + queue, packet);
    }
    return taken;
  }

  void on_receive(std::uint16_t queue, std::uint16_t packets) override {
    if (cores_ != nullptr) cores_->on_polled(pollers_[queue], packets != 0);
  }

 private:
  static constexpr std::uint32_t kQueuesMax = dataplane::kDpdkTransmitQueuesMax;
  /// The kind of an event is one of these steps, and a queue.
  enum Step : std::uint8_t { kQueued, kSent, kArrived };

  /// Ethernet pads a short frame, and adds a preamble, a checksum and a gap.
  static std::uint32_t wire_bytes(const rte_mbuf* packet) {
    return std::max(SoftwareCard::bytes_of(packet), 60U) + 8 + 4 + 12;
  }

  void on_event(std::uint32_t kind, void* item) override {
    auto* const packet = static_cast<rte_mbuf*>(item);
    const std::uint32_t queue = kind % kQueuesMax;
    if (kind / kQueuesMax == kQueued) {
      const Nanos sent_at = outward_.transfer(cores_->now(), wire_bytes(packet));
      cores_->schedule(sent_at, *this, kSent * kQueuesMax + queue, packet);
    } else if (kind / kQueuesMax == kSent) {
      --unsent_[queue];
      forward(packet);
    } else {
      arrive(packet);
    }
  }

  void forward(rte_mbuf* packet) {
    for (const std::unique_ptr<Link>& other : network_.links_) {
      if (other.get() != this && other->card_->accepts(packet)) other->take(packet);
    }
    SoftwareCard::release(packet);
  }

  /// The switch begins to send a packet while it still receives it.
  void take(const rte_mbuf* packet) {
    rte_mbuf* const copy = card_->copy_in(packet);
    if (copy == nullptr) return count_drop();
    if (cores_ == nullptr) return arrive(copy);
    const std::uint32_t bytes = wire_bytes(packet);
    const Nanos begins_at = cores_->now() + network_.delay_ - inward_.duration_of(bytes);
    cores_->schedule(std::max(inward_.transfer(begins_at, bytes), cores_->now()), *this,
                     kArrived * kQueuesMax, copy);
  }

  void arrive(rte_mbuf* packet) {
    const std::uint16_t queue = card_->receive_queue_for(packet);
    if (!card_->enqueue(packet, queue)) return count_drop();
    if (cores_ != nullptr) cores_->wake(pollers_[queue]);
  }

  void count_drop() { network_.packets_dropped_.fetch_add(1, std::memory_order_relaxed); }

  EmulatedNetwork& network_;
  EmulatedCores* const cores_;
  const std::uint32_t transmit_queue_packets_;
  std::unique_ptr<SoftwareCard> card_;
  SerialChannel outward_;
  SerialChannel inward_;
  std::array<std::uint32_t, kQueuesMax> unsent_{};            // by transmit queue
  std::array<EmulatedCores::Pollers, kQueuesMax> pollers_{};  // by receive queue
};

EmulatedNetwork::EmulatedNetwork(EmulatedCores* cores, double gigabits_per_second,
                                 Nanos one_way_delay)
    : cores_(cores), bytes_per_second_(gigabits_per_second * 1e9 / 8), delay_(one_way_delay) {}

EmulatedNetwork::~EmulatedNetwork() = default;

Status EmulatedNetwork::connect(const dataplane::DpdkConfig& port,
                                std::vector<std::uint16_t> udp_ports) {
  auto link = std::make_unique<Link>(*this, port.tx_queue_frames);
  auto card = SoftwareCard::attach(port, std::move(udp_ports), *link);
  if (!card) return card.error();
  link->set_card(std::move(card).value());
  links_.push_back(std::move(link));
  return {};
}

EmulatedNetwork::LinkUse EmulatedNetwork::use_of(std::size_t link) const {
  return links_[link]->use();
}

}  // namespace annulus::bench
