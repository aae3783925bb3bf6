// Carries out the effects of an acceptor node's roles: it gives their writes and reads to the log,
// and their frames to the port. It also keeps the replicas of the same process informed, through
// their feeds (group_feed.h). The acceptor's stage owns it.
#pragma once

#include <span>

#include "consensus/coordinator/index_reporter.h"
#include "consensus/coordinator/leadership.h"
#include "consensus/stages/acceptor_admission.h"
#include "consensus/stages/acceptor_seat.h"

namespace annulus::consensus {

class AcceptorOutbox {
 public:
  /// All of these outlive it.
  struct Peers {
    const Configuration& configuration;
    const InstanceWindow& window;
    const AcceptorSeat& seat;
    const AcceptorAdmission& admission;
    const Leadership& leadership;
    IndexReporter& index_reporter;
    Port& port;
    AcceptorLog* log;  // It may be null.
    std::span<GroupFeed* const> feeds;
  };

  explicit AcceptorOutbox(const Peers& peers) : peers_(peers) {}

  /// The roles write their effects here.
  Effects& effects() { return effects_; }
  /// Drains the effects unless they have room for `frames` more.
  void reserve(std::uint32_t frames, Nanos now) {
    DCHECK(frames <= Effects::kCapacity);
    if (effects_.room() < frames) drain(now);
  }
  void drain(Nanos now);
  /// Sends the frames while the roles do not know of a new configuration yet.
  void send_unindexed(Nanos now);

  /// Tells the port whether to pass frames on to the local replicas. Call it as a turn begins.
  void connect_feeds();
  /// Tells the local replicas how far they must execute before they serve a read.
  void publish_index();
  /// If the node lags for long, it advises the local replicas not to rely on their feeds.
  void note_lag(bool is_lagging, Nanos now);

 private:
  bool is_running_member() const { return peers_.seat.is_member() && !peers_.admission.failed(); }

  const Peers peers_;
  Effects effects_;
  Nanos lagging_since_ = kNever;
};

}  // namespace annulus::consensus
