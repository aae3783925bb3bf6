#include "dataplane/link/sender.h"

#include <algorithm>

#include "dataplane/prefetch.h"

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
/// A paced link whose turn comes late makes up for this much time.
constexpr Nanos kPaceMadeUpMax = kMillisecond;

/// How many packets use up `amount`, which is not 0, if each takes `cost` of it.
std::uint32_t packets_to_reach(std::uint32_t amount, std::uint32_t cost) {
  return (amount - 1) / cost + 1;
}

}  // namespace

// The peer may remember an earlier link that has expired here, so sequence numbers must not go
// back. Every sequence number goes with a packet of its own, except the one that give_up() skips
// after at least one packet. So no link ever gets beyond twice the node's packet number.
LinkSender::LinkSender(const SendContext& context, const Endpoint& peer, InboundLinks& inbound)
    : context_(context),
      destination_(peer),
      inbound_(&inbound),
      queue_(context.writer.packet_bytes(), context.pool, context.counters),
      receivers_(context.writer.packet_bytes(), context.counters, context.may_sleep),
      base_(2 * context.writer.next_number()),
      next_(base_) {
  const ReceiverGroup::Receiver only{peer, true};
  receivers_.set({&only, 1}, 1, next_);
}

LinkSender::LinkSender(const SendContext& context, const ReceiverGroup& group)
    : context_(context),
      inbound_(nullptr),
      queue_(context.writer.packet_bytes(), context.pool, context.counters),
      receivers_(context.writer.packet_bytes(), context.counters, context.may_sleep),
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
    send_next(Lane::kControl, ack_policy(Lane::kControl), 1, now);
  }
  resume_at_ = kNever;
  const bool is_far = inbound_ != nullptr && receivers_.members().front().recipient.is_far();
  return is_far ? send_paced(budget, now) : send_data(budget, now);
}

/// Spreads a window over most of a round trip. Thousands of packets at once would overflow the
/// routers' queues, and hold up the node's other work.
bool LinkSender::send_paced(std::uint32_t budget, Nanos now) {
  Recipient& recipient = receivers_.members().front().recipient;
  const bool bulk = queue_.parcels(Lane::kNormal) == 0 && queue_.has_data();
  if (now < paced_until_) {
    if (queue_.has_data() || recipient.has_lost()) resume_at_ = paced_until_;
    if (queue_.has_data()) recipient.on_window_limited(bulk);
    release_acknowledged();
    return false;
  }
  const std::uint32_t before = recipient.in_flight();
  const bool more = send_data(budget, now);
  const Nanos spread_over = recipient.round_trip().lowest() * 7 / 8;
  paced_until_ = std::max(paced_until_, now - kPaceMadeUpMax) +
                 spread_over * (recipient.in_flight() - before) / recipient.window_bytes(bulk);
  return more;
}

bool LinkSender::send_data(std::uint32_t budget, Nanos now) {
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
    const std::uint32_t packets_max =
        queue_.has_segments_next(lane)
            ? std::min(packets_to_reach(budget, copies), run_packets_max(lane, policy))
            : 1;
    budget -= std::min(budget, copies * send_next(lane, policy, packets_max, now));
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
        !window_open || next_ - recipient.acked_below() + kControlReserve >= data_span();
    open &= !member.blocks;
  }
  return open;
}

LinkSender::AckPolicy LinkSender::ack_policy(Lane lane) const {
  AckPolicy policy{kAckWithinMax, UINT32_MAX};
  for (const Member& member : receivers_.members()) {
    if (!member.active) continue;
    policy = {std::min(policy.within, member.recipient.round_trip().ack_within()),
              std::min(policy.after_bytes, member.recipient.bytes_per_ack(lane == Lane::kBulk))};
  }
  return policy;
}

/// A run ends where the windows close, or with the packet that asks for an acknowledgement.
/// may_send() must hold.
std::uint32_t LinkSender::run_packets_max(Lane lane, const AckPolicy& policy) const {
  if (bytes_since_asked_ >= policy.after_bytes) return 1;
  std::uint32_t bytes = policy.after_bytes - bytes_since_asked_;
  std::uint32_t sequences = kSequenceSpan;
  for (const Member& member : receivers_.members()) {
    if (!member.active) continue;
    bytes = std::min(bytes, member.recipient.window_left(lane == Lane::kBulk));
    const auto outstanding = static_cast<std::uint32_t>(next_ - member.recipient.acked_below());
    sequences = std::min(sequences, data_span() - kControlReserve - outstanding);
  }
  return std::min(sequences, packets_to_reach(bytes, window_cost(queue_.segment_bytes())));
}

/// Returns how many packets each receiver was sent.
std::uint32_t LinkSender::send_next(Lane lane, const AckPolicy& policy, std::uint32_t packets_max,
                                    Nanos now) {
  DataPacket packet{queue_.pop(lane, next_, packets_max), next_, base_, policy.within, 0};
  const Piece& piece = packet.piece;
  next_ += piece.packets;
  if (inbound_ == nullptr) packet.flags |= kToGroup;
  if (queue_.has_data()) packet.flags |= kMoreWaiting;
  bytes_since_asked_ += piece.bytes + piece.packets * window_cost(0);
  // The end of a long burst is acknowledged at once, so that a lost tail is noticed soon.
  if (bytes_since_asked_ >= policy.after_bytes || (piece.is_segment() && !queue_.has_data())) {
    packet.flags |= kAckNow;
    bytes_since_asked_ = 0;
  }

  Sent& sent = at(sent_next_++) = {piece, packet.sequence, 0, 1};
  if (piece.packets == 1 || context_.writer.takes_runs()) {
    sent.number = send_to_all(packet, now);
    return piece.packets;
  }
  if (!multicast_) sent.number_step = static_cast<std::uint32_t>(receivers_.members().size());
  sent.number = send_to_all(packet.part(0), now);
  for (std::uint32_t i = 1; i < piece.packets; ++i) send_to_all(packet.part(i), now);
  return piece.packets;
}

/// Returns the number of the first packet, or of its last copy.
std::uint64_t LinkSender::send_to_all(const DataPacket& packet, Nanos now) {
  const Piece& piece = packet.piece;
  std::uint64_t number = 0;
  if (multicast_) number = context_.writer.send_data(destination_, packet, nullptr, now);
  for (Member& member : receivers_.members()) {
    if (!multicast_) {
      // Only the last piece of a frame leaves room for an acknowledgement.
      InboundLinks* const inbound = inbound_ == nullptr && piece.is_last()
                                        ? context_.peers.inbound_from(member.endpoint)
                                        : inbound_;
      number = context_.writer.send_data(member.endpoint, packet, inbound, now);
    }
    if (!member.active) continue;
    const std::uint32_t last = piece.packets - 1;
    for (std::uint32_t i = 0; i < last; ++i) {
      member.recipient.on_sent(piece.segment_bytes, number + i, false, now);
    }
    member.recipient.on_sent(piece.part(last).bytes, number + last, (packet.flags & kAckNow) != 0,
                             now);
  }
  return number;
}

/// `sequence` must be outstanding.
const LinkSender::Sent& LinkSender::sent_with(std::uint64_t sequence) const {
  std::uint64_t first = sent_first_;
  for (std::uint64_t end = sent_next_; end - first > 1;) {
    const std::uint64_t middle = first + (end - first) / 2;
    (at(middle).sequence <= sequence ? first : end) = middle;
  }
  DCHECK(first < sent_next_ && sequence - at(first).sequence < at(first).piece.packets);
  return at(first);
}

/// A repair goes by unicast. A probe follows the path of the data, because its acknowledgement is
/// taken as proof that everything sent before it has either arrived or been lost.
void LinkSender::resend(Member& member, std::uint64_t sequence, bool is_probe, Nanos now) {
  const Sent& sent = sent_with(sequence);
  const auto index = static_cast<std::uint32_t>(sequence - sent.sequence);
  DataPacket packet{sent.piece.part(index), sequence, base_, 0, kAckNow};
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

/// The receiver is taken to have been sent all that is outstanding.
void LinkSender::rejoin(Member& member, Nanos now) {
  member.recipient.restart_at(base_);
  for (std::uint64_t index = sent_first_; index < sent_next_; ++index) {
    const Sent& sent = at(index);
    for (std::uint32_t i = 0; i < sent.piece.packets; ++i) {
      if (sent.sequence + i < base_) continue;
      const std::uint64_t number = sent.number + std::uint64_t{i} * sent.number_step;
      member.recipient.on_sent(sent.piece.part(i).bytes, number, false, now);
    }
  }
}

void LinkSender::prefetch_receivers(bool for_ack) const {
  prefetch_range(std::as_bytes(receivers_.members()));
  prefetch_object(at(for_ack ? sent_first_ : sent_next_));
}

void LinkSender::prefetch_packets(bool for_ack) {
  for (Member& member : receivers_.members()) member.recipient.prefetch(for_ack);
  if (for_ack && sent_first_ != sent_next_) prefetch_to_write(at(sent_first_).piece.parcel);
}

void LinkSender::on_ack(const Endpoint& from, const Ack& ack, Nanos now, Nanos unpolled) {
  Member* const member = receivers_.find(from);
  const bool ours = ack.header->incarnation == context_.writer.incarnation() &&
                    ack.header->newest_number < context_.writer.next_number();
  if (member == nullptr || !ours) return;
  if (!member->active && receivers_.try_rejoin(*member, now)) rejoin(*member, now);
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

void LinkSender::fit_to_path(bool takes_long_span) {
  Recipient& recipient = receivers_.members().front().recipient;
  const bool is_far = takes_long_span && recipient.round_trip().lowest() >= kLongRoundTrip;
  recipient.set_far(is_far);
  if (!is_far) {
    span_ = kSequenceSpan;
  } else if (next_ - base_ > kSequenceSpan / 2) {
    sent_.lengthen(sent_first_, sent_next_);
    recipient.lengthen();
    span_ = kLongSequenceSpan;
  }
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
  span_ = kSequenceSpan;  // The peer may have gone back to a release that drops a longer one.
  context_.counters[LinkCounter::kGaveUp].add();
  release_below(next_);
  queue_.clear();
  // The skipped number tells receivers to discard a frame whose remaining segments never come.
  base_ = ++next_;
  for (Member& each : receivers_.members()) each.recipient.restart_at(next_);
}

void LinkSender::release_acknowledged() {
  std::uint64_t acked_below = next_;
  for (const Member& member : receivers_.members()) {
    if (member.active) acked_below = std::min(acked_below, member.recipient.acked_below());
  }
  release_below(acked_below);
}

void LinkSender::release_below(std::uint64_t sequence) {
  base_ = std::max(base_, sequence);
  for (; sent_first_ < sent_next_; ++sent_first_) {
    const Sent& sent = at(sent_first_);
    if (sent.sequence + sent.piece.packets > base_) break;
    if (sent.piece.is_last()) context_.pool.release(sent.piece.parcel);
  }
  // Starting over keeps a link with little in flight within a few cache lines of the ring.
  if (sent_first_ == sent_next_) sent_first_ = sent_next_ = oldest_normal_ = 0;
  oldest_normal_ = std::max(oldest_normal_, sent_first_);
  while (oldest_normal_ < sent_next_ && at(oldest_normal_).piece.parcel->queued_at == kNever) {
    ++oldest_normal_;
  }
}

Nanos LinkSender::deadline() const {
  Nanos deadline = resume_at_;
  for (const Member& member : receivers_.members()) {
    deadline = std::min(deadline, member.recipient.probe_at());
  }
  return deadline;
}

LinkState LinkSender::state() const {
  const std::uint64_t queued = queue_.bytes(Lane::kNormal);
  const bool in_flight = oldest_normal_ < sent_next_;
  return {.room_bytes = kQueuedBytesTarget - std::min(queued, kQueuedBytesTarget),
          .oldest_frame_at =
              in_flight ? at(oldest_normal_).piece.parcel->queued_at : queue_.oldest_frame_at(),
          .silent = receivers_.waits_for_silent()};
}

}  // namespace annulus::dataplane::links
