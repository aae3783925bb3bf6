// Proposer role: takes the values of one client into the order. Pure: messages and time in, effects
// out. It sends each value once and leaves lost packets to the link. When the oldest value is late,
// it asks the acceptors with a small probe who coordinates and what has arrived there, and sends
// values again from the first that was lost. When a reply is late, it asks another replica.
#pragma once

#include <algorithm>
#include <cstdint>
#include <vector>

#include "consensus/client_counters.h"
#include "consensus/effects.h"
#include "consensus/proposer/busy_replicas.h"
#include "consensus/proposer/repliers.h"
#include "consensus/proposer/reply_timer.h"
#include "consensus/ring.h"
#include "consensus/wire/messages.h"
#include "dataplane/counters.h"

namespace annulus::consensus {

struct ProposerOptions {
  NodeId node = kNoNode;
  std::uint64_t epoch = 0;
  PartitionMask partitions = kAllPartitions;  // learners that hold all of these may answer
  std::uint32_t window = 64;                  // values outstanding; a power of two
  std::uint32_t credit_first = 16;        // values past the last answered one that need no credit
  std::uint32_t frame_bytes_max = 1'252;  // of the transport
  Nanos retransmit_after = 20 * kMillisecond;  // the slow retry, and the first timeout
  bool client_server = false;                  // values go to the first learner, which replies
  bool divided = false;  // no learner holds all `partitions`: each answers for those it holds
  /// It says how long costly reads are waited for, and outlives the proposer. It may be null.
  BusyReplicas* busy = nullptr;
};

/// This is one class because sending, probing and querying all act on the same window of values.
class Proposer {
 public:
  /// The proposer only reads the state of its links from `transport`. Null means no links.
  Proposer(const ProposerOptions& options, const Configuration& configuration,
           const dataplane::Transport* transport = nullptr);

  /// Whether propose() may be called: the window and the coordinator's credit allow one more value,
  /// and no earlier value waits to be sent again.
  bool can_propose() const {
    return next_ - oldest_ <= mask_ && next_ < credit_below() && !resending();
  }
  /// Whether the link to the coordinator can take a value without queueing it for long.
  bool link_has_room() const;
  /// The sequence that the next value must bear.
  std::uint64_t next_sequence() const { return next_; }
  /// The learner that should answer the next value for a group of replicas.
  std::uint16_t next_replier(Nanos now, PartitionMask group = kAllPartitions);
  /// Chooses the replica that answers a retried batch, avoiding suspected replicas. A retry follows
  /// a long wait, after which next_replier() would try a dead replica again every time.
  std::uint16_t next_trusted_replier(Nanos now, PartitionMask group = kAllPartitions);
  /// Whether the replica was late before. If it is the replier, all replicas should answer, because
  /// no replica keeps a long reply that it was not asked to send.
  bool suspects(std::uint16_t replier) const { return repliers_.suspects(replier); }

  /// Sends a value: `value.id` is (node, epoch, next_sequence()). Needs can_propose() and room for
  /// Effects::kPerStepMax frames. `expected` is for its reads, as in BusyReplicas::wait_until().
  void propose(const Value& value, Slice bytes, std::uint16_t replier, Nanos now, Effects& effects,
               Nanos expected = 0);

  /// Says which partitions have yet to answer an outstanding value. Only their replicas are
  /// queried. `repliers` has a bit for each replica that the value names.
  void await(std::uint64_t sequence, PartitionMask missing, std::uint32_t repliers);
  /// The named replica whose answer to an outstanding value is awaited.
  std::uint16_t replier(std::uint64_t sequence) const { return at(sequence).replier; }

  /// `from` is the sender of the frame. The next poll() sends what follows from it.
  void on_submit_ack(NodeId from, const SubmitAck& ack, Nanos now);

  /// What its configuration refers to has changed from `before`.
  void on_configuration(const Configuration& before, Nanos now);

  /// The ballots of a cluster that was founded anew start again.
  void forget_ballots() { ballot_ = highest_ = kNoBallot; }

  /// A frame of a reply to the value has arrived, perhaps after the value was done. The replica is
  /// alive, and the value was ordered, as were those before it, unless a new coordinator lost them.
  struct ReplyPart {
    std::uint16_t replica = 0;
    bool is_behind = false;     // The replica may be unable to answer the next value soon.
    bool more_follows = false;  // The frame is not the last of its reply.
  };
  void on_reply(std::uint64_t sequence, const ReplyPart& part, Nanos now);

  /// The replica has dealt with a query for the value; see QueryDone. One that is starting has no
  /// id yet, and is known by `from`.
  void on_query_done(std::uint64_t sequence, NodeId replica, const Endpoint& from, Nanos now);

  /// The value is answered in full.
  void on_replied(std::uint64_t sequence, Nanos now);

  /// Nobody waits for the value any more. It is still sent again while an older one is outstanding,
  /// because the coordinator orders without gaps.
  void abandon(std::uint64_t sequence);

  /// Neither answered nor abandoned.
  bool outstanding(std::uint64_t sequence) const {
    return sequence >= oldest_ && sequence < next_ && !at(sequence).done;
  }
  /// An outstanding value was sent more than once. Two coordinators may each have ordered it.
  bool repeated(std::uint64_t sequence) const { return at(sequence).repeated; }
  std::uint32_t outstanding() const { return static_cast<std::uint32_t>(next_ - oldest_); }
  /// How many replicas can answer an outstanding value.
  std::uint32_t answerers(std::uint64_t sequence) const {
    return repliers_.count(at(sequence).missing);
  }
  /// Whether the value is outstanding, and only the replicas that executed it were asked to answer.
  bool is_unqueried(std::uint64_t sequence) const {
    return outstanding(sequence) && at(sequence).queries == 0;
  }
  /// When an outstanding value last went to a coordinator.
  Nanos sent_at(std::uint64_t sequence) const { return at(sequence).sent_at; }
  /// How many queries for the replies of an outstanding value have timed out.
  std::uint32_t queries_unanswered(std::uint64_t sequence) const {
    return at(sequence).queries - std::min<std::uint32_t>(at(sequence).queries, 1);
  }
  /// Whether a replica is in the middle of a long reply to an outstanding value.
  bool reply_is_arriving(std::uint64_t sequence, Nanos now) const;

  /// Sends what is due, as far as `effects` has room. Call once all input was read, so that an
  /// answer that is already here stops a timer. Returns when to call again.
  Nanos poll(Nanos now, Effects& effects);

  /// Returns a probe that only asks how the acceptors stand, and so has no value sent again.
  SubmitProbe idle_probe() const { return {raw(options_.node), options_.epoch, oldest_, 0}; }

  /// Whom values go to.
  NodeId target() const;
  const dataplane::Counters<ProposerCounter>& counters() const { return counters_; }

 private:
  struct Outstanding {
    Value value;
    Slice bytes;
    Nanos sent_at = 0;          // When it last went to a coordinator.
    Nanos asked_at = 0;         // When it last went to a coordinator or, as a query, to a replica.
    Nanos ordered_at = 0;       // When the coordinator said that it had proposed the value.
    std::uint16_t replier = 0;  // The replica that the value names.
    std::uint16_t awaited = 0;  // The replica that was asked last, or is sending the reply.
    PartitionMask missing = kAllPartitions;
    std::uint32_t queries = 0;
    std::uint32_t attempts = 0;  // Queries since the cluster last showed that it works.
    std::uint32_t busy = 0;      // A bit for each replica that has yet to deal with a query.
    std::uint32_t busy_timeouts = 0;
    Nanos busy_until = 0;
    Nanos expected = 0;
    bool done = true;  // Answered or abandoned.
    bool repeated = false;
    bool measured = false;  // Its replier has answered.
    bool arriving = false;  // The last frame from `awaited` was not the end of its reply.
  };

  Outstanding& at(std::uint64_t sequence) { return values_[sequence & mask_]; }
  const Outstanding& at(std::uint64_t sequence) const { return values_[sequence & mask_]; }
  /// A few values may always be outstanding, since credit comes only in answer to values.
  std::uint64_t credit_below() const { return std::max(limit_, oldest_ + options_.credit_first); }
  bool resending() const { return std::max(resend_next_, oldest_) < resend_below_; }
  Endpoint target_endpoint() const;
  bool follow_ballot(NodeId from, Ballot ballot, Nanos now);
  void switch_target(std::uint32_t acceptor, Nanos now);
  void send_submit(Outstanding& value, Nanos now, Effects& effects);
  bool resend(Nanos now, Effects& effects);
  std::uint64_t delivered_below() const;
  Nanos probe_if_late(Nanos now, Effects& effects);
  Nanos query_if_late(Outstanding& value, Nanos now, Effects& effects);
  bool waits_for_busy_replicas(Outstanding& value, Nanos now) const;
  Nanos reply_late_at(const Outstanding& value, Nanos now);
  void finish(std::uint64_t sequence);

  const ProposerOptions options_;
  const Configuration& configuration_;
  /// The acceptors of the client's file, which are also asked when no known member answers.
  const std::vector<Member> contacts_;
  const dataplane::Transport* const transport_;
  const std::uint32_t fragment_bytes_;
  const std::uint64_t mask_;
  std::vector<Outstanding> values_;  // By sequence.
  std::uint64_t oldest_ = 1;
  std::uint64_t next_ = 1;
  std::uint64_t overtaken_below_ = 0;  // A later value than all below this has been answered.

  std::uint32_t target_ = 0;  // The acceptor index of the coordinator of ballot_.
  Ballot ballot_{};
  Ballot highest_{};                 // The highest ballot ever heard of.
  bool confirmed_ = true;            // False from a switch until the new target has answered.
  std::uint32_t unheard_ = 0;        // Probes since the target last answered.
  std::uint64_t limit_ = 0;          // The target's credit.
  std::uint64_t ordered_below_ = 1;  // As the target said, or as a reply showed.
  std::uint64_t resend_next_ = 0;    // This range of values waits to be sent again.
  std::uint64_t resend_below_ = 0;

  Repliers repliers_;
  ReplyTimer timer_;
  Nanos waiting_since_ = 0;   // When the oldest value became the oldest.
  Nanos resumed_at_ = 0;      // When this process last ran again after a long pause.
  std::uint32_t probes_ = 0;  // Since waiting_since_.
  Nanos probed_at_ = 0;
  Nanos outage_at_ = 0;  // When the target last left several probes in a row unanswered.
  Nanos next_due_ = kNever;
  dataplane::Counters<ProposerCounter> counters_;
};

}  // namespace annulus::consensus
