// Chooses where a replica gets the coordinator's proposals from: from the multicast group, from the
// acceptor of its own process (group_feed.h), or from a parent replica (forwarder.h). It leaves the
// group while another source serves it. The replica's network stage owns it.
#pragma once

#include "consensus/learner/forwarder.h"
#include "consensus/stages/replica/replica_context.h"
#include "consensus/wire/feed_watch.h"

namespace annulus::consensus {

class ProposalSources {
 public:
  /// `context` outlives it.
  explicit ProposalSources(ReplicaContext& context) : context_(context) {}
  ~ProposalSources();

  /// Whether the acceptor of its process receives from the group for it.
  bool is_fed() const { return feed_watch_.is_fed(); }
  Forwarder& forwarder() { return forwarder_; }
  Nanos deadline(Nanos now) const { return feed_watch_.deadline(now); }

  /// Gives up to a burst of the feed's frames to `handle`, and returns how many it has taken.
  template <typename Handler>
  std::uint32_t take_from_feed(Nanos now, const Handler& handle) {
    GroupFeed* const feed = context_.options.feed;
    if (feed == nullptr) return 0;
    std::uint32_t taken = 0;
    for (; taken < Port::kBurst; ++taken) {
      const Received* const in = feed->front();
      if (in == nullptr) break;
      if (context_.founding.admits(*in, now)) {
        feed_watch_.on_frame(*in, now);
        handle(*in);
      }
      feed->pop();
    }
    feed_watch_.update(feed->is_lagging(), values_repaired(), now);
    return taken;
  }
  /// Keeps the replica attached to its parent. Returns when to be called again.
  Nanos follow_parent(Nanos now);
  void join_or_leave_group();

 private:
  std::uint64_t values_repaired() const {
    return context_.learner.counters()[LearnerCounter::kValuesRepaired].get();
  }

  ReplicaContext& context_;
  FeedWatch feed_watch_;
  Forwarder forwarder_{context_.port, context_.self};
};

}  // namespace annulus::consensus
