// Makes the reports from which replicas get the index of their reads (docs/internals/reads.md). It
// uses only what the node's acceptor and coordinator have in memory. The acceptor's stage owns it.
#pragma once

#include <span>

#include "consensus/coordinator/coordinator.h"
#include "consensus/side_role.h"
#include "consensus/wire/index_report.h"

namespace annulus::consensus {

class IndexReporter final : public SideRole {
 public:
  /// All arguments outlive it. The feeds lead to the replicas of the node's process.
  IndexReporter(const Configuration& configuration, Acceptor& acceptor,
                const Coordinator& coordinator, std::span<GroupFeed* const> feeds = {})
      : configuration_(configuration),
        acceptor_(acceptor),
        coordinator_(coordinator),
        feeds_(feeds) {}
  IndexReporter(const IndexReporter&) = delete;
  IndexReporter& operator=(const IndexReporter&) = delete;
  /// Withdraws the report, because the acceptor may be started again elsewhere.
  ~IndexReporter() { publish(kNoNode); }

  /// Answers an IndexAsk, unless the acceptor may have missed a decision.
  bool on_frame(const Received& in, Nanos now, Effects& effects) override;
  /// Updates the boards of the feeds. The stage must call it before it sends any frame. `self` is
  /// kNoNode while the node takes no part. The lease is that of the coordinator's ballot.
  void publish(NodeId self, std::int64_t lease_ends_us = 0);

 private:
  IndexReport report(NodeId self) const;

  const Configuration& configuration_;
  Acceptor& acceptor_;
  const Coordinator& coordinator_;
  const std::span<GroupFeed* const> feeds_;
  IndexReport published_;
};

}  // namespace annulus::consensus
