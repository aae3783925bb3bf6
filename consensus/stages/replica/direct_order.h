// Stands in for Paxos in client-server mode, which has no replication. It numbers the values of the
// clients in the order of their arrival, and passes them to the worker. The network stage owns it.
#pragma once

#include "consensus/coordinator/submit_streams.h"
#include "consensus/stages/replica/replica_context.h"

namespace annulus::consensus {

class DirectOrder {
 public:
  /// `context` outlives it.
  explicit DirectOrder(ReplicaContext& context)
      : context_(context), streams_(context.options.submit, context.pool) {}

  /// It ignores all frames but submits and their probes.
  void on_frame(const Received& in, Nanos now);
  /// Orders the oldest value that the replica itself has proposed.
  void take_proposal(Nanos now);
  /// Returns how many values it has passed on.
  std::uint32_t deliver();
  void acknowledge(Nanos now) {
    streams_.flush(make_ballot(0, context_.options.identity.node), now, context_.effects);
  }
  void add_counters(dataplane::Registry& registry, const std::string& node) {
    registry.add(node, "submit", streams_.counters());
  }

 private:
  ReplicaContext& context_;
  SubmitStreams streams_;
  Instance next_ = kFirstInstance;
};

}  // namespace annulus::consensus
