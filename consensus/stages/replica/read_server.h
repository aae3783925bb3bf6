// Takes the requests that reach a replica outside the order: reads, and queries for lost replies.
// It passes a read to the worker only behind every value that the read must see. The replica's
// network stage owns it.
#pragma once

#include <optional>

#include "consensus/learner/lease_check.h"
#include "consensus/learner/pending_queries.h"
#include "consensus/learner/read_index.h"
#include "consensus/stages/replica/replica_checks.h"
#include "consensus/stages/replica/replica_context.h"
#include "dataplane/stage.h"

namespace annulus::consensus {

class ReadServer {
 public:
  /// Both arguments outlive it.
  ReadServer(ReplicaContext& context, const ReplicaChecks& checks);

  /// Takes a fragment of a query or of a batch of reads.
  void on_query(const Received& in, Nanos now);
  void on_index_answer(const Received& in) { reads_.on_answer(in); }
  void on_configuration() { reads_.on_configuration(); }
  /// Takes the reads of the clients in the replica's process, and tells them whether to send more.
  dataplane::PollResult take_local_reads(Nanos now);
  /// Asks how far reads have to wait, and queues those that are due. Returns when to be called
  /// again.
  Nanos serve_reads(Nanos now);
  void add_counters(dataplane::Registry& registry, const std::string& node) {
    registry.add(node, "read_index", reads_.counters());
  }

 private:
  void add_reads(const LocalReads::Batch& batch, Nanos now);
  /// Below the oldest served feature level, a read would be executed under outdated rules.
  bool is_served() const { return context_.configuration.versions.rules().is_served(); }

  ReplicaContext& context_;
  const ReplicaChecks& checks_;
  PendingQueries queries_;
  ReadIndex reads_;
  std::optional<LeaseCheck> lease_;
  /// The next instance to deliver when the replica was last caught up. It is 0 until then.
  Instance caught_up_below_{};
  Nanos local_read_at_ = 0;
};

}  // namespace annulus::consensus
