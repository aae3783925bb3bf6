// The sending end of one link, to one peer or to a group. It sends what the windows of its
// receivers allow, keeps it until they have acknowledged it, and repairs what they lost.
#pragma once

#include <algorithm>
#include <cstdint>

#include "dataplane/link/packet_ring.h"
#include "dataplane/link/packet_writer.h"
#include "dataplane/link/receiver_set.h"
#include "dataplane/link/send_queue.h"

namespace annulus::dataplane::links {

/// Lets a group's link find the acknowledgements that are owed to one of its receivers.
class InboundFinder {
 public:
  /// Returns null if the peer has sent nothing lately.
  virtual InboundLinks* inbound_from(const Endpoint& endpoint) = 0;

 protected:
  ~InboundFinder() = default;
};

/// What the sending ends of all links of a node share.
struct SendContext {
  PacketWriter& writer;
  ParcelPool& pool;
  Counters<LinkCounter>& counters;
  InboundFinder& peers;
  bool may_sleep;  // See RoundTrip.
};

class LinkSender {
 public:
  /// A link to one peer. Acknowledgements for `inbound` ride on its packets.
  LinkSender(const SendContext& context, const Endpoint& peer, InboundLinks& inbound);
  /// A link to a group.
  LinkSender(const SendContext& context, const ReceiverGroup& group);
  LinkSender(const LinkSender&) = delete;
  LinkSender& operator=(const LinkSender&) = delete;
  ~LinkSender() { release_below(next_); }

  /// These start to load what an acknowledgement needs, or else a new frame. The second one reads
  /// what the first one has loaded.
  void prefetch_receivers(bool for_ack) const;
  void prefetch_packets(bool for_ack);

  void set_group(const ReceiverGroup& group);
  const Endpoint& destination() const { return destination_; }

  /// Queues a frame for the next send(). Frames that need no link are written at once.
  void push(TxFrame& frame, Nanos now);
  /// Sends all control frames, and then up to `budget` other packets as far as the windows allow.
  /// Returns true if only the budget stopped it.
  bool send(std::uint32_t budget, Nanos now);
  void on_ack(const Endpoint& from, const Ack& ack, Nanos now, Nanos unpolled);
  /// Sizes a link to one peer by its path. `takes_long_span` is the flag of that peer's last
  /// acknowledgement, which may have come from another release than the one before.
  void fit_to_path(bool takes_long_span);
  /// Probes receivers that are late, and gives up on those that stay silent.
  void on_timer(Nanos now);

  Nanos deadline() const;
  /// Whether the link holds nothing, so that it needs no timer.
  bool idle() const { return base_ == next_ && !queue_.has_data() && control_waiting() == 0; }
  LinkState state() const;
  const ReceiverSet& receivers() const { return receivers_; }

 private:
  using Lane = SendQueue::Lane;
  using Member = ReceiverSet::Member;
  /// A packet, or a run of them.
  struct Sent {
    Piece piece;
    std::uint64_t sequence;
    std::uint64_t number;       // of the first packet's first transmission, or of its last copy
    std::uint32_t number_step;  // from one packet to the next
  };

  /// When the receivers are asked to acknowledge.
  struct AckPolicy {
    Nanos within;
    std::uint32_t after_bytes;
  };

  Sent& at(std::uint64_t index) const { return sent_[index]; }
  const Sent& sent_with(std::uint64_t sequence) const;
  std::uint32_t sequences_free() const {
    return span_ - std::min(span_, static_cast<std::uint32_t>(next_ - base_));
  }
  std::uint32_t data_span() const {
    return span_ == kSequenceSpan || context_.pool.plentiful() ? span_ : kSequenceSpan;
  }
  std::uint32_t control_waiting() const { return queue_.parcels(Lane::kControl); }
  bool send_data(std::uint32_t budget, Nanos now);
  bool send_paced(std::uint32_t budget, Nanos now);
  bool send_repairs(std::uint32_t& budget, Nanos now);
  bool may_send(bool bulk);
  bool send_lane(Lane lane, std::uint32_t& budget, Nanos now);
  AckPolicy ack_policy(Lane lane) const;
  std::uint32_t run_packets_max(Lane lane, const AckPolicy& policy) const;
  std::uint32_t send_next(Lane lane, const AckPolicy& policy, std::uint32_t packets_max, Nanos now);
  std::uint64_t send_to_all(const DataPacket& packet, Nanos now);
  void rejoin(Member& member, Nanos now);
  void resend(Member& member, std::uint64_t sequence, bool is_probe, Nanos now);
  void release_acknowledged();
  void release_below(std::uint64_t sequence);
  void give_up(Member& member);

  const SendContext context_;
  Endpoint destination_;
  bool multicast_ = false;
  InboundLinks* const inbound_;  // Null for a group.
  SendQueue queue_;
  ReceiverSet receivers_;
  PacketRing<Sent> sent_;  // It is valid in [sent_first_, sent_next_).
  std::uint64_t sent_first_ = 0;
  std::uint64_t sent_next_ = 0;
  std::uint64_t base_;  // The sequence numbers in [base_, next_) are outstanding.
  std::uint64_t next_;
  std::uint64_t oldest_normal_ = 0;      // No entry of sent_ below this is of the normal lane.
  std::uint32_t bytes_since_asked_ = 0;  // Sent since the last packet with kAckNow.
  std::uint32_t span_ = kSequenceSpan;
  Nanos paced_until_ = 0;
  Nanos resume_at_ = kNever;  // It is set while only the pace holds packets back.
};

}  // namespace annulus::dataplane::links
