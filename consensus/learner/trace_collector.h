// A replica's part in tracing (trace_messages.h). It notes when the learner delivers and answers
// batches, adds those times and the workers' to traces, and keeps the finished ones. The learner's
// core owns it.
#pragma once

#include "consensus/learner/delivery.h"
#include "consensus/wire/port.h"
#include "consensus/wire/trace_messages.h"

namespace annulus::consensus {

/// The samples are listed, and all traces compete for being the longest of their second.
using RecentTraces = dataplane::RecentEvents<Trace>;
/// All replicas of a process keep their traces here.
RecentTraces& traces_of_process();

class TraceCollector {
 public:
  /// The arguments outlive it.
  TraceCollector(const Configuration& configuration, NodeId self, const ReplyRings& workers,
                 RecentTraces& finished = traces_of_process())
      : configuration_(configuration), self_(self), workers_(workers), finished_(finished) {}

  void on_delivered(Timeline::Kind kind, const Delivery& delivery, Nanos now) {
    own_.add(Timeline::key_of(delivery.value.id.epoch, delivery.value.id.sequence),
             {kind, delivery.received, now, delivery.instance});
  }
  void on_sent(const Reply& reply, Nanos now) {
    own_.add(Timeline::key_of(reply.value.epoch, reply.value.sequence),
             {Timeline::Kind::kSent, now, now});
  }
  /// `effects` has room for kLearnersMax frames.
  void on_trace(Trace trace, const Endpoint& from, Nanos now, Effects& effects);

 private:
  bool add_parts(Trace& trace, std::uint64_t sequence) const;

  const Configuration& configuration_;
  const NodeId self_;
  const ReplyRings& workers_;
  RecentTraces& finished_;
  Timeline own_;
};

}  // namespace annulus::consensus
