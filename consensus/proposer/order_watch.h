// Finds out whether a client could get values ordered, without ordering any. In each round it sends
// the proposer's probe to all acceptors. It counts rounds instead of time, so that a pause of this
// process is not mistaken for silence of the others. It goes by proposals and not by replies,
// because a slow command delays the replies of a healthy cluster. Pure, like the proposer.
#pragma once

#include <cstdint>

#include "consensus/effects.h"
#include "consensus/ring.h"

namespace annulus::consensus {

enum class OrderState : std::uint8_t {
  kWorking,
  kUnknown,  // No round has succeeded yet, and only a few have failed.
  kStalled,  // The coordinator has the client's values, but does not propose them.
  kCutOff,   // The coordinator or a majority of the acceptors does not answer.
};

class OrderWatch {
 public:
  static constexpr Nanos kInterval = 100 * kMillisecond;
  /// A fault counts once it has lasted for this many whole rounds.
  static constexpr std::uint32_t kFailedRoundsMax = 7;
  /// A round does not fail if the coordinator or a candidate says that it waits for disks. After
  /// this many such rounds without progress, the disks count as stalled.
  static constexpr std::uint32_t kDiskRoundsMax = 300;
  /// After this many rounds without a majority, the coordinator may have resigned for the same
  /// reason. When the majority answers again, the failed rounds are therefore counted anew, once.
  static constexpr std::uint32_t kOutageRounds = 4;

  /// `configuration` outlives it.
  explicit OrderWatch(const Configuration& configuration) : configuration_(configuration) {}

  /// Needs room for a frame to each acceptor. Returns when to call it again.
  Nanos poll(const SubmitProbe& probe, Nanos now, Effects& effects);
  /// The acknowledgement has the proposer's epoch.
  void on_ack(NodeId from, const SubmitAck& ack);

  OrderState state() const;
  /// Returns whether the present or the previous round has succeeded.
  bool is_confirmed() const { return has_succeeded_ && rounds_since_success_ <= 1; }

 private:
  const Configuration& configuration_;
  Nanos round_at_ = 0;
  // These four describe the present round.
  AcceptorSet heard_{};
  Ballot highest_{};
  bool coordinator_heard_ = false;
  bool waits_for_disks_ = false;

  bool has_succeeded_ = false;
  std::uint32_t rounds_since_success_ = 0;
  std::uint32_t rounds_since_majority_ = 0;
  bool may_count_anew_ = false;

  bool values_wait_ = false;  // at the coordinator, by its last acknowledgement
  std::uint64_t ordered_below_ = 0;
  std::uint32_t rounds_since_proposal_ = 0;
  std::uint32_t disk_rounds_ = 0;
};

}  // namespace annulus::consensus
