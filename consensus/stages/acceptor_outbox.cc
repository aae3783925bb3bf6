#include "consensus/stages/acceptor_outbox.h"

#include <algorithm>

#include "consensus/wire/group_feed.h"

namespace annulus::consensus {

void AcceptorOutbox::drain(Nanos now) {
  if (AcceptorLog* const log = peers_.log; log != nullptr) {
    log->note(peers_.window.history().mark());
    log->append(effects_.keeps());
    for (const LogRead& wanted : effects_.reads()) log->read(wanted);
    if (effects_.size() == 0) effects_.clear();
  }
  // Reads would be stale if a vote or a decision left before the local replicas could see it.
  if (effects_.size() != 0) publish_index();
  peers_.port.send(now, effects_);
}

void AcceptorOutbox::send_unindexed(Nanos now) {
  CHECK(effects_.keeps().empty());
  peers_.index_reporter.publish(kNoNode);
  peers_.port.send(now, effects_);
}

/// The coordinator repairs only what a member misses. In a ring, each replica is a hop of its own.
void AcceptorOutbox::connect_feeds() {
  const bool feeds =
      is_running_member() && peers_.configuration.dissemination != Dissemination::kRing;
  peers_.port.feed(feeds ? peers_.feeds : std::span<GroupFeed* const>());
}

void AcceptorOutbox::publish_index() {
  const bool takes_part = is_running_member() && peers_.admission.history().confirmed();
  peers_.index_reporter.publish(takes_part ? peers_.port.identity().node : kNoNode,
                                peers_.leadership.lease_ends_us());
}

/// An acceptor with a lasting backlog would delay its replicas. A coordinator that nobody answers
/// may have been replaced, and its own heartbeats would hide that from them.
void AcceptorOutbox::note_lag(bool is_lagging, Nanos now) {
  constexpr Nanos kLagMax = 50 * kMillisecond;
  lagging_since_ = is_lagging ? std::min(lagging_since_, now) : kNever;
  const bool is_lasting = is_lagging && now - lagging_since_ > kLagMax;
  for (GroupFeed* const feed : peers_.feeds) {
    if (feed->is_lagging() != is_lasting) feed->set_lagging(is_lasting);
  }
}

}  // namespace annulus::consensus
