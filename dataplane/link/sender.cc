#include "dataplane/link/sender.h"

#include <algorithm>

namespace annulus::dataplane::links {
namespace {

/// Roles stop adding frames while this much waits. It keeps a link busy between two of their turns.
constexpr std::uint64_t kQueuedBytesTarget = std::uint64_t{128} * 1'024;
/// Data leaves this many sequence numbers to control frames.
constexpr std::uint32_t kControlReserve = 64;
/// A receiver that a link cannot do without is probed this often, and for this long, before the
/// link discards what it holds.
constexpr std::uint32_t kGiveUpProbes = 6;
constexpr Nanos kGiveUpAfter = kSecond;

}  // namespace

// The peer may remember an earlier link that has expired here, so sequence numbers must not go
// back. Every sequence number goes with a packet of its own, except the one that give_up() skips
// after at least one packet. So no link ever gets beyond twice the node's packet number.
LinkSender::LinkSender(const SendContext& context, const Endpoint& peer, InboundLinks& inbound)
    : context_(context),
      destination_(peer),
      inbound_(&inbound),
      queue_(context.writer.packet_bytes(), context.pool, context.counters),
      receivers_(context.writer.packet_bytes(), context.counters),
      sent_(new Sent[kSequenceSpan]),
      base_(2 * context.writer.next_number()),
      next_(base_) {
  const ReceiverGroup::Receiver only{peer, true};
  receivers_.set({&only, 1}, 1, next_);
}

LinkSender::LinkSender(const SendContext& context, const ReceiverGroup& group)
    : context_(context),
      inbound_(nullptr),
      queue_(context.writer.packet_bytes(), context.pool, context.counters),
      receivers_(context.writer.packet_bytes(), context.counters),
      sent_(new Sent[kSequenceSpan]),
      base_(1),
      next_(base_) {
  set_group(group);
}

void LinkSender::set_group(const ReceiverGroup& group) {
  destination_ = group.name;
  multicast_ = group.multicast;
  receivers_.set(group.receivers, group.voters_needed, next_);
  release_acknowledged();
}

void LinkSender::push(TxFrame& frame, Nanos now) {
  // A heartbeat must get out even when a silent receiver has used up the sequence numbers.
  const bool stuck = frame.priority == Priority::kControl && sequences_free() <= control_waiting();
  if (!stuck && frame.priority != Priority::kDatagram) return queue_.push(frame, now);
  if (multicast_) return context_.writer.send_bare(destination_, frame, now);
  for (const Member& member : receivers_.members()) {
    context_.writer.send_bare(member.endpoint, frame, now);
  }
}

bool LinkSender::send(std::uint32_t budget, Nanos now) {
  while (control_waiting() != 0 && sequences_free() != 0) {
    send_next(Lane::kControl, ack_policy(Lane::kControl), now);
  }
  bool more = false;
  do {
    release_acknowledged();
    more = send_repairs(budget, now);
    for (Member& member : receivers_.members()) member.blocks = false;
    for (const Lane lane : {Lane::kNormal, Lane::kBulk}) {
      if (more || queue_.parcels(lane) == 0) continue;
      more = send_lane(lane, budget, now);
      if (queue_.parcels(lane) != 0) break;
    }
  } while (inbound_ == nullptr && receivers_.note_blocking(now));
  release_acknowledged();  // With no active receiver, nothing has to be kept.
  return more;
}

/// Returns true if only the budget stopped it.
bool LinkSender::send_lane(Lane lane, std::uint32_t& budget, Nanos now) {
  // Without multicast each receiver gets a packet of its own, and the device has to queue them all.
  // A group is empty if its only replica is fed.
  const auto members = static_cast<std::uint32_t>(receivers_.members().size());
  const std::uint32_t copies = multicast_ ? 1 : std::max(members, 1U);
  const AckPolicy policy = ack_policy(lane);
  while (queue_.parcels(lane) != 0 && may_send(lane == Lane::kBulk)) {
    if (budget == 0) return true;
    budget -= std::min(budget, copies);
    send_next(lane, policy, now);
  }
  return false;
}

/// Returns true if the budget ran out first.
bool LinkSender::send_repairs(std::uint32_t& budget, Nanos now) {
  for (Member& member : receivers_.members()) {
    while (member.recipient.has_lost() && member.recipient.window_open(false)) {
      if (budget == 0) return true;
      --budget;
      context_.counters[LinkCounter::kRepairs].add();
      resend(member, member.recipient.oldest_lost(), false, now);
    }
  }
  return false;
}

/// Whether every active receiver takes one more packet. Marks those that do not.
bool LinkSender::may_send(bool bulk) {
  bool open = true;
  for (Member& member : receivers_.members()) {
    if (!member.active) continue;
    Recipient& recipient = member.recipient;
    const bool window_open = recipient.window_open(bulk);
    if (!window_open) recipient.on_window_limited(bulk);
    member.blocks =
        !window_open || next_ - recipient.acked_below() + kControlReserve >= kSequenceSpan;
    open &= !member.blocks;
  }
  return open;
}

LinkSender::AckPolicy LinkSender::ack_policy(Lane lane) const {
  AckPolicy policy{2 * kMillisecond, UINT32_MAX};
  for (const Member& member : receivers_.members()) {
    if (!member.active) continue;
    policy = {std::min(policy.within, member.recipient.round_trip().ack_within()),
              std::min(policy.after_bytes, member.recipient.bytes_per_ack(lane == Lane::kBulk))};
  }
  return policy;
}

void LinkSender::send_next(Lane lane, const AckPolicy& policy, Nanos now) {
  const std::uint64_t sequence = next_++;
  Sent& sent = at(sequence);
  sent.piece = queue_.pop(lane, sequence);

  DataPacket packet{sent.piece, sequence, base_, policy.within, 0};
  if (inbound_ == nullptr) packet.flags |= kToGroup;
  if (queue_.has_data()) packet.flags |= kMoreWaiting;
  bytes_since_asked_ += window_cost(sent.piece.bytes);
  // The end of a long burst is acknowledged at once, so that a lost tail is noticed soon.
  const bool ack_now =
      bytes_since_asked_ >= policy.after_bytes || (sent.piece.is_segment() && !queue_.has_data());
  if (ack_now) {
    packet.flags |= kAckNow;
    bytes_since_asked_ = 0;
  }

  if (multicast_) sent.number = context_.writer.send_data(destination_, packet, nullptr, now);
  for (Member& member : receivers_.members()) {
    if (!multicast_) {
      // Only the last piece of a frame leaves room for an acknowledgement.
      InboundLinks* const inbound = inbound_ == nullptr && sent.piece.is_last()
                                        ? context_.peers.inbound_from(member.endpoint)
                                        : inbound_;
      sent.number = context_.writer.send_data(member.endpoint, packet, inbound, now);
    }
    if (member.active) member.recipient.on_sent(sent.piece.bytes, sent.number, ack_now, now);
  }
}

/// A repair goes by unicast. A probe follows the path of the data, because its acknowledgement is
/// taken as proof that everything sent before it has either arrived or been lost.
void LinkSender::resend(Member& member, std::uint64_t sequence, bool is_probe, Nanos now) {
  DataPacket packet{at(sequence).piece, sequence, base_, 0, kAckNow};
  if (inbound_ == nullptr) packet.flags |= kToGroup;
  const bool is_side_channel = multicast_ && !is_probe;
  const bool reaches_all = multicast_ && is_probe;
  if (is_side_channel) packet.flags |= kSideChannel;
  if (reaches_all) {
    for (Member& each : receivers_.members()) each.recipient.on_copy_sent(sequence);
  }
  const Endpoint& to = reaches_all ? destination_ : member.endpoint;
  const std::uint64_t number = context_.writer.send_data(to, packet, inbound_, now);
  member.recipient.on_resent(sequence, number, is_side_channel, now);
}

void LinkSender::on_ack(const Endpoint& from, const Ack& ack, Nanos now, Nanos unpolled) {
  Member* const member = receivers_.find(from);
  const bool ours = ack.header->incarnation == context_.writer.incarnation() &&
                    ack.header->newest_number < context_.writer.next_number();
  if (member == nullptr || !ours) return;
  if (!member->active && receivers_.try_rejoin(*member, now)) {
    member->recipient.restart_at(base_);
    for (std::uint64_t sequence = base_; sequence < next_; ++sequence) {
      member->recipient.on_sent(at(sequence).piece.bytes, at(sequence).number, false, now);
    }
  }
  Recipient& recipient = member->recipient;
  const bool was_measured = recipient.round_trip().measured();
  recipient.on_ack(ack, now, unpolled, context_.counters);
  // A new coordinator has never heard from a member that is dead, and must not wait long for it.
  if (!was_measured && recipient.round_trip().measured()) {
    for (Member& other : receivers_.members())
      other.recipient.expect_round_trip(recipient.round_trip());
  }
  if (member->stuck() && !receivers_.try_exclude(*member, now) && recipient.stuck(kGiveUpAfter)) {
    give_up(*member);
  }
  release_acknowledged();
}

void LinkSender::on_timer(Nanos now) {
  for (Member& member : receivers_.members()) {
    if (now < member.recipient.probe_at()) continue;
    const std::uint64_t sequence = member.recipient.begin_probe(now);
    if (member.recipient.silent() && receivers_.try_leave_behind(member)) continue;
    if (member.recipient.unanswered(kGiveUpProbes, kGiveUpAfter)) return give_up(member);
    context_.counters[LinkCounter::kProbes].add();
    resend(member, sequence, true, now);
  }
  release_acknowledged();
}

void LinkSender::give_up(Member& member) {
  member.recipient.presume_dead();
  context_.counters[LinkCounter::kGaveUp].add();
  release_below(next_);
  queue_.clear();
  // The skipped number tells receivers to discard a frame whose remaining segments never come.
  base_ = ++next_;
  for (Member& each : receivers_.members()) each.recipient.restart_at(next_);
  oldest_normal_ = next_;
}

void LinkSender::release_acknowledged() {
  std::uint64_t acked_below = next_;
  for (const Member& member : receivers_.members()) {
    if (member.active) acked_below = std::min(acked_below, member.recipient.acked_below());
  }
  release_below(acked_below);
}

void LinkSender::release_below(std::uint64_t sequence) {
  for (; base_ < sequence; ++base_) {
    const Piece& piece = at(base_).piece;
    if (piece.is_last()) context_.pool.release(piece.parcel);
  }
  oldest_normal_ = std::max(oldest_normal_, base_);
  while (oldest_normal_ < next_ && at(oldest_normal_).piece.parcel->queued_at == kNever) {
    ++oldest_normal_;
  }
}

Nanos LinkSender::deadline() const {
  Nanos deadline = kNever;
  for (const Member& member : receivers_.members()) {
    deadline = std::min(deadline, member.recipient.probe_at());
  }
  return deadline;
}

LinkState LinkSender::state() const {
  const std::uint64_t queued = queue_.bytes(Lane::kNormal);
  const bool in_flight = oldest_normal_ >= base_ && oldest_normal_ < next_;
  return {.room_bytes = kQueuedBytesTarget - std::min(queued, kQueuedBytesTarget),
          .oldest_frame_at = in_flight
                                 ? sent_[oldest_normal_ % kSequenceSpan].piece.parcel->queued_at
                                 : queue_.oldest_frame_at(),
          .silent = receivers_.waits_for_silent()};
}

}  // namespace annulus::dataplane::links
