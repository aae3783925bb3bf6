#include "consensus/stages/replica/proposal_sources.h"

namespace annulus::consensus {

ProposalSources::~ProposalSources() {
  if (context_.options.feed != nullptr) context_.options.feed->close();
  // Another node may follow on this transport.
  if (context_.learner.is_muted()) context_.port.transport().mute_groups(false);
}

/// A learner that is far behind would only drop what its parent passes on.
Nanos ProposalSources::follow_parent(Nanos now) {
  context_.make_room(1, now);
  const bool wants_frames = !context_.learner.catch_up().is_far_behind();
  return forwarder_.tick(wants_frames ? coordinator_of(context_.learner.ballot()) : kNoNode,
                         values_repaired(), now, context_.effects);
}

/// A learner that is far behind has to drop new proposals, which would only crowd out the values
/// that it pulls from the logs. So it leaves the group, as one that is fed does.
void ProposalSources::join_or_leave_group() {
  const bool may_leave =
      context_.options.durable && context_.configuration.dissemination != Dissemination::kRing;
  const bool is_muted =
      is_fed() || forwarder_.is_supplied() || (may_leave && context_.learner.can_pull_backlog());
  if (is_muted == context_.learner.is_muted()) return;
  context_.port.transport().mute_groups(is_muted);
  context_.learner.set_muted(is_muted);
}

}  // namespace annulus::consensus
