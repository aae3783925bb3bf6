// What the parts of a replica's network stage share: its options, the members, the learner, the
// port, and the rings to the workers. LearnerNode owns it, and only that stage's core uses it.
#pragma once

#include <atomic>
#include <optional>
#include <string>

#include "consensus/clock/host_clock.h"
#include "consensus/coordinator/submit_streams.h"
#include "consensus/learner/delivery.h"
#include "consensus/learner/learner.h"
#include "consensus/learner/local_reads.h"
#include "consensus/learner/replica_recovery.h"
#include "consensus/learner/trace_collector.h"
#include "consensus/membership/membership.h"
#include "consensus/stages/node_reporting.h"
#include "consensus/standby/follower.h"
#include "consensus/wire/founding_filter.h"
#include "consensus/wire/group_feed.h"
#include "consensus/wire/port.h"
#include "dataplane/spsc_ring.h"

namespace annulus::consensus {

struct LearnerNodeOptions {
  PortIdentity identity;
  std::uint32_t value_bytes_max = 65'536;
  LearnerOptions learner;
  SubmitOptions submit;  // client-server mode only
  /// No replication: values come straight from clients and are executed as they arrive.
  bool client_server = false;
  /// The worker's state says which partitions concern it (partitions.h).
  bool divided = false;
  /// The acceptors have logs, so the replica checks that it shares their history.
  bool durable = false;
  ReportError report = {};
  /// From the acceptor of its process, if there is one. It outlives the node.
  GroupFeed* feed = nullptr;
  /// From the clients of its process, or null. It outlives the node.
  LocalReads* local_reads = nullptr;
  /// Whose data its server holds. It counts if the replica has stored nothing itself.
  FoundingId founding = kNoFounding;
  /// If this and `feed` are set, reads use the lease of that acceptor. It outlives the node.
  const HostClock* lease_clock = nullptr;
  /// Sentences that follow the report of a state that differs from another replica's.
  std::string divergence_advice = {};
  /// The replica was disputed() when it last ran.
  bool was_disputed = false;
  /// The replica also answers short writes of batches that name another replier.
  bool races = false;
  /// The replica is a standby, as `learner.is_standby` must say too.
  std::optional<StandbyOptions> standby = {};
};

/// The rings that join the network stage to the worker: `deliveries` leads there, the others come
/// back.
struct ReplicaRings {
  dataplane::SpscRing<Delivery>& deliveries;
  ReplyRings& replies;
  dataplane::SpscRing<Proposal>& proposals;
  StateExchange* state = nullptr;  // null: states are not compared
  /// Needs `state`. Without it the state is neither stored, nor given, nor taken.
  ReplicaRecovery::Maker recovery = {};
  /// Set by the worker while it wants to hear of values before their turn (kProposed). Null: it
  /// never does.
  const std::atomic<bool>* looks_ahead = nullptr;
};

struct ReplicaContext {
  ReplicaContext(const LearnerNodeOptions& node_options, const Configuration& members,
                 dataplane::Transport& transport, const ReplicaRings& worker_rings);

  /// The number of buffers in `pool`.
  static std::uint32_t assemblies(const LearnerNodeOptions& options);

  /// Sends the effects that have been collected.
  void flush(Nanos now) { port.send(now, effects); }
  /// Ensures that so many more effects fit.
  void make_room(std::uint32_t frames, Nanos now) {
    if (effects.room() < frames) flush(now);
  }
  ReplicaRecovery::Standing standing() const {
    return recovery != nullptr ? recovery->standing() : ReplicaRecovery::Standing{};
  }
  /// A replica that has loaded a state may have delivered more than it has heard decisions of.
  Instance known_decided_below() const {
    return std::max(learner.decided_below(), learner.delivered_below());
  }

  const LearnerNodeOptions options;
  Configuration configuration;
  const std::uint32_t self;  // the replica's index among the learners
  dataplane::BufferPool pool;
  FoundingFilter founding{configuration};
  Port port;
  Learner learner;
  const ReplicaRings rings;
  TraceCollector traces{configuration, options.identity.node, rings.replies};
  ReplicaRecovery* recovery = nullptr;  // It stays null if the state is not stored or transferred.
  /// The replica is loading or far behind. Its replies say so, and clients then prefer others.
  bool is_behind = false;
  Effects effects;
  dataplane::Counters<NodeCounter> counters;
};

}  // namespace annulus::consensus
