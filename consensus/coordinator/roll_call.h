// Tells a coordinator which acceptors it can reach in both directions, as Raft's CheckQuorum does.
// Votes cannot tell that, because an idle cluster has none and slow disks delay them. It counts
// rounds instead of time, so that a pause of this process is not mistaken for silence of the
// others. The acceptor's node owns it.
#pragma once

#include <array>
#include <cstdint>

#include "consensus/effects.h"
#include "consensus/ring.h"

namespace annulus::consensus {

class RollCall {
 public:
  static constexpr Nanos kInterval = 50 * kMillisecond;
  /// An acceptor is absent once it has not answered for this many rounds.
  static constexpr std::uint64_t kMissedRoundsMax = 10;

  /// `configuration` outlives it.
  explicit RollCall(const Configuration& configuration) : configuration_(configuration) {}

  /// The state of the node's coordinator.
  struct Term {
    Ballot ballot{};  // 0 while the node neither coordinates nor runs Phase 1
    bool is_active = false;
    Instance decided_below{};
    bool operator==(const Term&) const = default;
  };
  /// Call it in every turn, with room for a frame to each acceptor. It sends nothing while
  /// instances are being decided.
  void tick(const Term& term, std::uint32_t self, Nanos now, Effects& effects);
  void on_answer(NodeId from);
  Nanos deadline() const { return round_at_; }

  /// The acceptors that have answered lately, and this one.
  AcceptorSet present() const { return present_; }
  bool has_majority() const { return size(present_) >= configuration_.majority(); }
  /// Whether an active coordinator has had neither a decision nor answers from a majority.
  bool is_cut_off() const { return round_ - progress_round_ > kMissedRoundsMax && !has_majority(); }

 private:
  const Configuration& configuration_;
  Term term_;  // as of the last round
  Nanos round_at_ = kNever;
  std::uint64_t round_ = 0;
  std::uint64_t progress_round_ = 0;
  std::array<std::uint64_t, kAcceptorsMax> answered_round_{};
  AcceptorSet present_{};
};

}  // namespace annulus::consensus
