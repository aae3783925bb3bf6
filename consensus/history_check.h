// Verifies that what a node has stored belongs to the order that a majority of the acceptors holds
// (protocol.md T23). Paxos assumes that disks never go back in time. When logs are restored from
// old copies the order forks, and a node that holds the abandoned branch has to stay out.
// Pure; the node's network stage owns it, and runs it in clusters with durability "disk".
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <string>

#include "consensus/check_messages.h"
#include "consensus/effects.h"
#include "consensus/order_history.h"
#include "consensus/port.h"
#include "consensus/ring.h"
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
/// - Their running hash of the order differs from the node's at the same instance.
class HistoryCheck {
 public:
  enum class Role : std::uint8_t { kAcceptor, kReplica };
  enum class Refusal : std::uint8_t { kNone, kAhead, kForked };

  static constexpr Nanos kAskWhileStarting = 5 * kMillisecond;
  static constexpr Nanos kAskEvery = 250 * kMillisecond;
  /// An acceptor that no majority vouches for takes part after this time all the same, because
  /// those that have its last votes in common with it may be down for good.
  static constexpr Nanos kAcceptorWaits = 500 * kMillisecond;
  /// What an acceptor said counts no longer after it was silent for this time.
  static constexpr Nanos kForgetAfter = kSecond;

  HistoryCheck(const Configuration& configuration, OrderHistory& history, Role role)
      : configuration_(configuration), history_(history), role_(role) {}

  /// Call this once the history has what the node has stored. Without it nothing is checked.
  void start();

  void on_answer(const Received& in, Nanos now);
  /// The node has found by other means that an acceptor holds another value for a decided instance.
  void on_other_value() { refuse(Refusal::kForked); }
  /// Once a turn, with room for a frame to each acceptor. `self` is not asked.
  void tick(NodeId self, Nanos now, Effects& effects);
  Nanos deadline() const { return ask_at_; }

  /// The node may take part: an acceptor may vote and serve its log, a replica may answer clients.
  bool confirmed() const { return confirmed_; }
  /// An acceptor has accepted as much as the replica has stored. The replica may then report its
  /// checkpoint: after a power cut with full logs, nothing more is decided before it does.
  bool plausible() const { return confirmed_ || raw(reached_) != 0; }
  /// The replica may write a checkpoint and give its state to others. This need not wait for a
  /// confirmation that only new decisions can bring, because those may wait for the checkpoint.
  bool may_copy_state() const;
  /// Whether the frame comes from an acceptor with another order.
  bool conflicts(const Received& in) const { return raw(different_) != 0 && from_different(in); }
  Refusal refusal() const { return refusal_; }
  /// Says for the operator why the node was refused.
  std::string describe_refusal() const;

  const OrderHistory& history() const { return history_; }
  dataplane::Counters<HistoryCounter>& counters() { return counters_; }

 private:
  struct Peer {
    Nanos heard_at = 0;
    std::optional<OrderMark> awaited;  // which this node has not got as far as yet
  };

  void follow_configuration();
  void forget(std::uint32_t acceptor);
  void note_progress(std::uint32_t acceptor, const HistoryAnswer& answer, bool same_members);
  void compare(std::uint32_t acceptor);
  void conclude(Nanos now);
  void refuse(Refusal refusal);
  bool from_different(const Received& in) const;
  bool majority(AcceptorSet set) const { return size(set) >= configuration_.majority(); }

  const Configuration& configuration_;
  OrderHistory& history_;
  const Role role_;
  std::uint32_t epoch_ = 0;  // of the configuration whose indices the sets and peers_ use
  std::array<Peer, kAcceptorsMax> peers_{};
  AcceptorSet awaited_{};    // Peer::awaited is set
  AcceptorSet reached_{};    // have accepted as much as the node had stored
  AcceptorSet behind_{};     // have not accepted the instance before asked_below_
  AcceptorSet same_{};       // have the same hash
  AcceptorSet unrelated_{};  // have a hash of another origin
  AcceptorSet different_{};
  Instance stored_below_{};
  Instance asked_below_{};
  Nanos started_at_ = kNever;
  Nanos ask_at_ = kNever;
  bool confirmed_ = true;
  Refusal refusal_ = Refusal::kNone;
  dataplane::Counters<HistoryCounter> counters_;
};

}  // namespace annulus::consensus
