#include "dataplane/dpdk/dpdk_transport.h"

#include <algorithm>
#include <utility>

#include "dataplane/dpdk/receiver_stage.h"
#include "dataplane/send_only_transport.h"

namespace annulus::dataplane {
/// It has a transmit queue of its own, if the device has enough.
class DpdkTransport::FurtherSender final : public SendOnlyTransport {
 public:
  FurtherSender(std::shared_ptr<DpdkPort> port, const Endpoint& endpoint)
      : port_(std::move(port)),
        endpoint_(endpoint),
        sender_(*port_, endpoint, port_->take_sender_number(), counters_) {}

  void transmit(Nanos now, std::span<TxFrame> frames) override {
    register_dpdk_thread();
    ReferenceDropper payloads;
    for (TxFrame& frame : frames) {
      sender_.send(now, frame);
      payloads.drop(frame.payload);
    }
    sender_.drain();
  }
  Nanos flush(Nanos now) override { return sender_.flush(now); }
  bool transmit_queue_full() const override { return sender_.has_backlog(); }
  Endpoint endpoint() const override { return endpoint_; }
  std::uint32_t frame_bytes_max() const override { return port_->frame_bytes_max(); }
  void register_counters(Registry& registry, const std::string& node) const override {
    sender_.register_counters(registry, node);
  }

 private:
  const std::shared_ptr<DpdkPort> port_;
  const Endpoint endpoint_;
  DpdkSender sender_;
};

Result<std::vector<std::unique_ptr<Transport>>> open_dpdk_transports(
    const DpdkConfig& config, std::span<const Endpoint> endpoints,
    std::shared_ptr<Stage>* receiver) {
  auto port = DpdkPort::open(config, endpoints);
  if (!port) return port.error();
  if (config.has_receiver_stage) *receiver = std::make_shared<ReceiverStage>(port.value());
  std::vector<std::unique_ptr<Transport>> transports;
  for (std::uint32_t role = 0; role < endpoints.size(); ++role) {
    transports.push_back(
        std::make_unique<DpdkTransport>(port.value(), role, role < config.waiting_roles));
  }
  return transports;
}

DpdkTransport::DpdkTransport(std::shared_ptr<DpdkPort> port, std::uint32_t role, bool may_wait)
    : port_(std::move(port)),
      role_(role),
      roles_(static_cast<std::uint32_t>(port_->inboxes().size())),
      wait_descriptor_(may_wait ? port_->device().hub().wait_descriptor() : -1),
      inbox_(*port_->inboxes()[role]),
      sender_(*port_, inbox_.endpoint(), role, counters_) {}

std::unique_ptr<Transport> DpdkTransport::make_sender() {
  return std::make_unique<FurtherSender>(port_, endpoint());
}

std::uint32_t DpdkTransport::receive(Nanos now, std::span<RxFrame> frames) {
  register_dpdk_thread();
  std::uint32_t count = 0;
  std::uint32_t source = first_source_;
  for (std::uint32_t i = 0; i < roles_; ++i) {
    const auto room = frames.subspan(count);
    count += source == role_ ? receive_from_device(now, room)
                             : RoleInbox::take(inbox_.from_role(source), room);
    if (++source == roles_) source = 0;
  }
  if (++first_source_ == roles_) first_source_ = 0;
  sender_.drain();
  if (count == 0) return 0;
  std::uint64_t bytes = 0;
  for (const RxFrame& frame : frames.first(count)) bytes += frame.head.size();
  counters_[TransportCounter::kRxFrames].add(count);
  counters_[TransportCounter::kRxBytes].add(bytes);
  return count;
}

/// A queue is also read by others while its own reader does not poll, because it may hold their
/// frames, and the first one drives the net stack.
std::uint32_t DpdkTransport::receive_from_device(Nanos now, std::span<RxFrame> frames) {
  constexpr Nanos kNeglectedAfter = 200 * kMicrosecond;
  if (frames.empty()) return 0;
  const PacketDistributor::Poller poller{inbox_, sender_, counters_};
  PacketDistributor* const own = port_->distributor_of(role_);
  if (now >= check_others_at_) {
    check_others_at_ = now + kNeglectedAfter;
    for (std::uint16_t queue = 0; queue < port_->device().rx_queues(); ++queue) {
      PacketDistributor& other = port_->distributor(queue);
      if (&other == own || now - other.polled_at() <= kNeglectedAfter) continue;
      other.receive(now, poller, {});
      check_others_at_ = now;  // Its reader may have ended, so it is read in every turn.
    }
  }
  if (own == nullptr) return RoleInbox::take(inbox_.from_device(), frames);
  own->note_poll(now);
  if (wait_descriptor_ < 0) return own->receive(now, poller, frames);
  const std::uint64_t handed_over = own->frames_handed_over();
  std::uint32_t count = own->receive(now, poller, frames);
  const EthernetDevice& device = port_->device();
  // The core may sleep even after a frame, since an acknowledgement is no work for a stage.
  const bool looks_again =
      count < frames.size() && device.hub().request_wake(device.claim_receive_queue(), count != 0);
  if (looks_again) count += own->receive(now, poller, frames.subspan(count));
  has_fed_sibling_ |= own->frames_handed_over() != handed_over;
  return count;
}

Nanos DpdkTransport::flush(Nanos now) {
  constexpr Nanos kLookWithoutHubEvery = 100 * kMicrosecond;
  const Nanos sender_at = sender_.flush(now);
  if (wait_descriptor_ < 0) return sender_at;
  // An inbox wakes nobody, and its role may already have had its part of this turn.
  if (std::exchange(has_fed_sibling_, false)) return now;
  const bool is_woken = port_->device().hub().port() != nullptr;
  return is_woken ? sender_at : std::min(sender_at, now + kLookWithoutHubEvery);
}

void DpdkTransport::transmit(Nanos now, std::span<TxFrame> frames) {
  register_dpdk_thread();
  ReferenceDropper payloads;
  for (TxFrame& frame : frames) {
    route(now, frame);
    payloads.drop(frame.payload);
  }
  sender_.drain();
}

void DpdkTransport::route(Nanos now, TxFrame& frame) {
  if (frame.head.size() + frame.payload.size() > frame_bytes_max()) {
    return counters_[TransportCounter::kTxDropTooLong].add();
  }
  const bool is_for_own_host = frame.to.address == inbox_.endpoint().address;
  if (!is_for_own_host) sender_.send(now, frame);
  if (frame.to.multicast()) send_to_siblings(frame);
  if (is_for_own_host && !send_to_siblings(frame)) {
    counters_[TransportCounter::kTxDropNoRoute].add();
  }
}

/// Returns whether any other role of the port is a receiver. All receivers share one copy; a
/// reference to the payload would let a stalled role pin its sender's memory.
bool DpdkTransport::send_to_siblings(const TxFrame& frame) {
  bool addressed = false;
  Slice copy;
  for (const auto& sibling : port_->inboxes()) {
    if (sibling.get() == &inbox_ || !sibling->accepts(frame.to)) continue;
    addressed = has_fed_sibling_ = true;
    RoleInbox::Ring& ring = sibling->from_role(role_);
    if (ring.full()) {
      counters_[TransportCounter::kTxDropFull].add();
      continue;
    }
    if (!copy) {
      copy = port_->sibling_pool(role_).allocate();
      if (!copy) {
        counters_[TransportCounter::kTxDropNoBuffer].add();
        break;
      }
      DpdkSender::copy_body(frame, copy.mutable_data());
      copy.truncate(DpdkSender::body_bytes(frame));
    }
    if (frame.to.multicast()) {  // It is counted once, when the device takes it.
      ring.push({.from = inbox_.endpoint(), .head = copy});
      continue;
    }
    ring.push({.from = inbox_.endpoint(), .head = std::move(copy)});
    counters_[TransportCounter::kTxFrames].add();
    counters_[TransportCounter::kTxBytes].add(DpdkSender::body_bytes(frame));
    break;
  }
  return addressed;
}

void DpdkTransport::register_counters(Registry& registry, const std::string& node) const {
  sender_.register_counters(registry, node);
  if (role_ == 0) port_->register_counters(registry, node);
}

}  // namespace annulus::dataplane
