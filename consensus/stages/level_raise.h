// Raises a cluster whose data is of an old feature level to the least one at which it serves. The
// raise cannot be taken back, so every acceptor first asks the members what they support, and stops
// if one runs an older release. A member that stays silent is not waited for, because a cluster
// must start while some servers are down. The acceptor's stage owns it.
#pragma once

#include <optional>

#include "consensus/coordinator/coordinator.h"
#include "consensus/coordinator/support_poll.h"
#include "consensus/side_role.h"

namespace annulus::consensus {

class LevelRaise final : public SideRole {
 public:
  /// The members have this long to answer.
  static constexpr Nanos kPatience = 500 * kMillisecond;

  /// All arguments outlive it.
  LevelRaise(const Configuration& members, const PortIdentity& identity, Coordinator& coordinator)
      : members_(members), identity_(identity), coordinator_(coordinator) {}

  /// Call it in every turn. `is_due` says that the cluster has data, that its level is too low, and
  /// that the node has heard of no later members. It needs room for Effects::kPerStepMax frames.
  void poll(bool is_due, Nanos now, Effects& effects) {
    if (is_due) [[unlikely]] {
      return advance(now, effects);
    }
    ask_at_ = kNever;
  }
  bool on_frame(const Received& in, Nanos now, Effects& effects) override;
  Nanos deadline() const override { return ask_at_; }

  /// The address of a member that runs an older release.
  const std::optional<Endpoint>& older_member() const { return older_member_; }

 private:
  static constexpr Nanos kAskEvery = 20 * kMillisecond;
  /// A SupportPoll counts its questions from 1, and never gets this far.
  static constexpr std::uint64_t kQuestion = ~std::uint64_t{0};

  void advance(Nanos now, Effects& effects);

  const Configuration& members_;
  const PortIdentity& identity_;
  Coordinator& coordinator_;
  Nanos ask_at_ = kNever;  // It is kNever while no raise is due.
  Nanos patient_until_ = 0;
  std::vector<NodeId> answered_;
  std::optional<Endpoint> older_member_;
};

}  // namespace annulus::consensus
