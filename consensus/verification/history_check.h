// Verifies that what a node has stored belongs to the order that a majority of the acceptors holds
// (protocol.md T23). Paxos assumes that disks never go back in time. When logs are restored from
// old copies the order forks, and a node that holds the abandoned branch has to stay out.
// Pure; the node's network stage owns it, and runs it in clusters with durability "disk".
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <string>

#include "consensus/effects.h"
#include "consensus/ring.h"
#include "consensus/verification/order_history.h"
#include "consensus/wire/check_messages.h"
#include "consensus/wire/port.h"
#include "dataplane/counters.h"

namespace annulus::consensus {

enum class HistoryCounter : std::uint8_t {
  kUnconfirmed,  // 1: the node has started and is still checking what it has stored
  kConflicts,    // acceptors whose order differs from this node's; their messages are ignored
  kRefused,      // 1: the node has stopped, because it holds another history than the majority
  kCompared,     // hashes of acceptors that were equal to this node's
  kCount,
};

/// The node asks all acceptors, at its start and from then on a few times a second. It is refused
/// when one of two things is true of a majority:
/// - They have not accepted an instance that the node knew to be decided when it asked. Every
///   decided instance was accepted by a majority, and two majorities have a member in common.
/// - They hold other values: their running hash differs from the node's at the same instance, or an
///   anchor does not fit (history_witness.h), or a value that they send contradicts the node's.
class HistoryCheck {
 public:
  enum class Role : std::uint8_t { kAcceptor, kReplica, kStandby };
  enum class Refusal : std::uint8_t { kNone, kAhead, kForked };

  static constexpr Nanos kAskWhileStarting = 5 * kMillisecond;
  static constexpr Nanos kAskEvery = 250 * kMillisecond;
  /// An acceptor that is ahead of those that answer waits for this time, in which the others may
  /// show that it is ahead of a majority.
  static constexpr Nanos kAcceptorWaits = 500 * kMillisecond;
  /// What an acceptor said counts no longer after it was silent for this time.
  static constexpr Nanos kForgetAfter = kSecond;

  HistoryCheck(const Configuration& configuration, OrderHistory& history, Role role)
      : configuration_(configuration), history_(history), role_(role) {}

  /// Call this once the history has what the node has stored. Without it nothing is checked.
  void start();

  /// `own` is this acceptor's verdict on the anchor in the answer.
  void on_answer(const Received& in, Nanos now, AnchorVerdict own = AnchorVerdict::kOpen);
  /// The sender holds another value for a decided instance than this node does.
  void on_other_value(const Received& in, Nanos now);
  /// Another acceptor goes by other members, or asks to join. No majority of the members that this
  /// acceptor knows may ever answer, so it waits for one for kAcceptorWaits at most.
  void on_other_members() { other_members_ = true; }
  /// Once a turn, with room for a frame to each acceptor. `self` is not asked.
  void tick(NodeId self, const Anchor& anchor, Nanos now, Effects& effects);
  Nanos deadline() const { return ask_at_; }

  /// The node may take part: an acceptor may vote and serve its log, a replica may answer clients.
  bool confirmed() const { return confirmed_; }
  /// An acceptor has accepted as much as the replica has stored. The replica may then report its
  /// checkpoint: after a power cut with full logs, nothing more is decided before it does.
  /// No log relies on a standby's checkpoint, so that is never reported.
  bool plausible() const { return role_ != Role::kStandby && (confirmed_ || raw(reached_) != 0); }
  /// The replica may write a checkpoint and give its state to others. This need not wait for a
  /// confirmation that only new decisions can bring, because those may wait for the checkpoint.
  bool may_copy_state() const;
  /// Whether any acceptor is known to have another order.
  bool has_conflicts() const { return raw(foreign()) != 0; }
  /// Whether the frame comes from an acceptor with another order.
  bool conflicts(const Received& in) const { return has_conflicts() && sent_by(in, foreign()); }
  /// Whether its running hash was found to differ. The sender may be unable to find that out, since
  /// it would have to catch up through the nodes that ignore it.
  bool hash_differs(const Received& in) const { return sent_by(in, different_); }
  /// Returns each such acceptor once.
  std::optional<Endpoint> take_conflict();
  Refusal refusal() const { return refusal_; }
  /// Says for the operator why the node was refused.
  std::string describe_refusal() const;

  /// Nothing from this instance on was decided when the node started. A majority must have
  /// answered.
  std::optional<Instance> order_end() const { return order_end_; }
  const OrderHistory& history() const { return history_; }
  dataplane::Counters<HistoryCounter>& counters() { return counters_; }

 private:
  struct Peer {
    Nanos heard_at = 0;
    std::optional<OrderMark> awaited;  // which this node has not got as far as yet
  };

  void follow_configuration();
  void forget(std::uint32_t acceptor);
  void forget_hash(std::uint32_t acceptor);
  void note_progress(std::uint32_t acceptor, const HistoryAnswer& answer, bool same_members);
  void compare(std::uint32_t acceptor);
  void conclude(Nanos now);
  void refuse(Refusal refusal);
  AcceptorSet foreign() const { return different_ | misfit_ | contradicting_; }
  bool sent_by(const Received& in, AcceptorSet set) const;
  bool acceptor_confirmed(Nanos now) const;
  bool majority(AcceptorSet set) const { return size(set) >= configuration_.majority(); }

  const Configuration& configuration_;
  OrderHistory& history_;
  const Role role_;
  std::uint32_t epoch_ = 0;  // of the configuration whose indices the sets and peers_ use
  std::array<Peer, kAcceptorsMax> peers_{};
  AcceptorSet awaited_{};        // Peer::awaited is set
  AcceptorSet reached_{};        // have accepted as much as the node had stored
  AcceptorSet behind_{};         // have not accepted the instance before asked_below_
  AcceptorSet same_{};           // have the same hash
  AcceptorSet unrelated_{};      // have a hash of another origin
  AcceptorSet different_{};      // have another hash of the same origin
  AcceptorSet fit_{};            // The anchor of the one that is behind fits the other's log,
  AcceptorSet misfit_{};         // or it does not.
  AcceptorSet contradicting_{};  // see on_other_value()
  AcceptorSet reported_{};       // by take_conflict()
  AcceptorSet answered_{};       // Their first answers are in accepted_below_.
  Instance accepted_below_{};
  std::optional<Instance> order_end_;
  bool other_members_ = false;
  Instance stored_below_{};
  Instance asked_below_{};
  Nanos started_at_ = kNever;
  Nanos ask_at_ = kNever;
  bool confirmed_ = true;
  Refusal refusal_ = Refusal::kNone;
  dataplane::Counters<HistoryCounter> counters_;
};

}  // namespace annulus::consensus
