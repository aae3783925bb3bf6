#include "dataplane/link/link_table.h"

#include <algorithm>
#include <array>
#include <utility>

#include "dataplane/prefetch.h"

namespace annulus::dataplane::links {
namespace {

constexpr Nanos kExpireAfter = 10 * kSecond;
constexpr Nanos kExpireEvery = kSecond;

}  // namespace

LinkTable::LinkTable(Transport& device, bool takes_runs, std::uint64_t incarnation,
                     std::uint32_t peers_max, std::uint32_t packets_per_turn,
                     ReceiveContext& inbound)
    : device_(device),
      peers_max_(peers_max),
      packets_per_turn_(packets_per_turn),
      inbound_(inbound),
      parcels_(inbound.pool.capacity()),
      writer_(device, takes_runs, incarnation, inbound.room, inbound.counters) {
  CHECK(packets_per_turn > 0 && packets_per_turn <= PacketWriter::kBurst);
}

template <typename Frame>
void LinkTable::prefetch_links(std::span<const Frame> frames, Endpoint Frame::*endpoint,
                               bool for_acks) {
  std::array<Peer*, 32> found;
  std::size_t count = 0;
  for (const Frame& frame : frames.first(std::min(frames.size(), found.size()))) {
    Peer* const peer = peers_.find(frame.*endpoint);
    if (peer == nullptr || (count != 0 && found[count - 1] == peer)) continue;
    prefetch_object(*(found[count++] = peer));
  }
  for (Peer* const peer : std::span(found).first(count)) {
    if (peer->outbound.sender) peer->outbound.sender->prefetch_receivers(for_acks);
  }
  for (Peer* const peer : std::span(found).first(count)) {
    if (peer->outbound.sender) peer->outbound.sender->prefetch_packets(for_acks);
  }
}

void LinkTable::prefetch(std::span<const RxFrame> datagrams) {
  if (peers_.is_crowded()) prefetch_links(datagrams, &RxFrame::from, true);
}

void LinkTable::prefetch(std::span<const TxFrame> frames) {
  if (peers_.is_crowded()) prefetch_links(frames, &TxFrame::to, false);
}

/// A node does not know whether its peers sleep, and takes them to be like itself. A wrong guess
/// costs only needless probes or later repairs.
SendContext LinkTable::send_context() {
  return {writer_, parcels_, inbound_.counters, *this, device_.wait_descriptor() >= 0};
}

InboundLinks* LinkTable::inbound_from(const Endpoint& endpoint) {
  Peer* const peer = peers_.find(endpoint);
  return peer != nullptr ? &peer->inbound : nullptr;
}

LinkTable::Peer* LinkTable::find_or_add(const Endpoint& endpoint, Nanos now) {
  Peer* peer = peers_.find(endpoint);
  if (peer == nullptr) {
    if (peers_.size() == peers_max_) {
      inbound_.counters[LinkCounter::kDropTooManyPeers].add();
      return nullptr;
    }
    peer = &peers_.add(endpoint);
    peer->endpoint = endpoint;
  }
  peer->used_at = now;
  return peer;
}

void LinkTable::mark_ready(Outbound& link) {
  if (!std::exchange(link.in_ready, true)) ready_.push_back(&link);
  if (!std::exchange(link.in_busy, true)) busy_.push_back(&link);
}

void LinkTable::on_ack(Outbound& link, const Endpoint& from, const Ack& ack, Nanos now,
                       Nanos unpolled) {
  if (ack.header == nullptr || !link.sender) return;
  link.sender->on_ack(from, ack, now, unpolled);
  if (!link.sender->idle()) mark_ready(link);
}

void LinkTable::on_packet(const ParsedPacket& packet, const RxFrame& datagram, Nanos now,
                          Nanos unpolled) {
  Peer* const peer = find_or_add(datagram.from, now);
  if (peer == nullptr) return;
  on_ack(peer->outbound, datagram.from, packet.unicast_ack, now, unpolled);
  on_ack(group_, datagram.from, packet.group_ack, now, unpolled);
  if (packet.data == nullptr) {
    if (peer->outbound.sender) peer->outbound.sender->fit_to_path(packet.has(kTakesLongSpan));
    return;
  }
  LinkReceiver& receiver = packet.has(kToGroup) ? peer->inbound.group : peer->inbound.unicast;
  receiver.on_data(packet, datagram, now, unpolled, inbound_);
  if (packet.segment != nullptr) peer->received_at = now;
  acks_at_ = std::min(acks_at_, receiver.ack_at());
  if (!std::exchange(peer->in_owing, true)) owing_.push_back(peer);
}

void LinkTable::push(TxFrame& frame, Nanos now) {
  if (names_group(frame.to)) {
    group_.sender->push(frame, now);
    return mark_ready(group_);
  }
  // Nobody acknowledges for a multicast address whose receivers were never named.
  if (frame.priority == Priority::kDatagram || frame.to.multicast()) {
    return writer_.send_bare(frame.to, frame, now);
  }
  Peer* const peer = find_or_add(frame.to, now);
  if (peer == nullptr) return;
  std::optional<LinkSender>& sender = peer->outbound.sender;
  if (!sender) {
    sender.emplace(send_context(), frame.to, peer->inbound);
  }
  sender->push(frame, now);
  mark_ready(peer->outbound);
}

void LinkTable::set_group(const ReceiverGroup& group) {
  if (group_.sender) {
    group_.sender->set_group(group);
  } else {
    group_.sender.emplace(send_context(), group);
  }
  mark_ready(group_);
}

void LinkTable::send(bool acks, Nanos now) {
  if (!ready_.empty()) send_ready(now);
  if (acks && now >= acks_at_) send_due_acks(now);
  writer_.flush(now);
}

/// Each ready link sends a burst in turn. While the device's queue is full only control frames go
/// out, and the links that got no turn keep their place at the front.
void LinkTable::send_ready(Nanos now) {
  std::size_t waiting = 0;
  for (std::size_t i = 0; i < ready_.size(); ++i) {
    Outbound& link = *ready_[i];
    // The device can only say that it is full once it has been given what was built.
    if (writer_.pending() >= packets_per_turn_) writer_.flush(now);
    const bool full = device_.transmit_queue_full();
    link.in_ready = link.sender->send(full ? 0 : packets_per_turn_, now);
    timers_at_ = std::min(timers_at_, link.sender->deadline());
    if (!link.in_ready) continue;
    if (full) {
      ready_[waiting++] = &link;
    } else {
      ready_.push_back(&link);
    }
  }
  ready_.resize(waiting);
}

void LinkTable::send_due_acks(Nanos now) {
  acks_at_ = kNever;
  std::erase_if(owing_, [&](Peer* peer) {
    if (now >= peer->inbound.ack_at()) writer_.send_acks(peer->endpoint, peer->inbound, now);
    acks_at_ = std::min(acks_at_, peer->inbound.ack_at());
    peer->in_owing = peer->inbound.ack_at() != kNever;
    return !peer->in_owing;
  });
}

void LinkTable::run_timers(Nanos now) {
  if (now >= parcels_.deadline()) parcels_.copy_overdue(now);
  if (now >= timers_at_ || now >= expire_at_) {
    timers_at_ = kNever;
    std::erase_if(busy_, [&](Outbound* link) {
      if (now >= link->sender->deadline()) {
        link->sender->on_timer(now);
        mark_ready(*link);
      }
      timers_at_ = std::min(timers_at_, link->sender->deadline());
      link->in_busy = !link->sender->idle();
      return !link->in_busy;
    });
  }
  if (now < expire_at_) return;
  expire_idle_peers(now);
  report_black_hole(now);
}

void LinkTable::report_black_hole(Nanos now) {
  Endpoint found;
  const auto check = [&](const Outbound& link) {
    if (!link.sender) return;
    for (const ReceiverSet::Member& member : link.sender->receivers().members()) {
      if (member.recipient.loses_large_packets(now)) found = member.endpoint;
    }
  };
  for (const std::unique_ptr<Peer>& peer : peers_.entries()) check(peer->outbound);
  check(group_);
  inbound_.counters[LinkCounter::kLargePacketsLostTo].set(pack_endpoint(found));
}

void LinkTable::expire_idle_peers(Nanos now) {
  expire_at_ = now + kExpireEvery;
  peers_.erase_if([&](const Peer& peer) {
    const bool listed = peer.in_owing || peer.outbound.in_ready || peer.outbound.in_busy;
    return !listed && now - peer.used_at >= kExpireAfter;
  });
}

LinkState LinkTable::state(const Endpoint& endpoint) const {
  if (names_group(endpoint)) return group_.sender->state();
  const Peer* const peer = peers_.find(endpoint);
  if (peer == nullptr) return {};
  LinkState state = peer->outbound.sender ? peer->outbound.sender->state() : LinkState{};
  state.received_at = peer->received_at;
  return state;
}

}  // namespace annulus::dataplane::links
