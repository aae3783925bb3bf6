// The network stage of a replica. It joins the learner role to a transport, passes decided values,
// queries and reads to the workers, and sends their replies.
#pragma once

#include <atomic>
#include <memory>
#include <optional>
#include <string>

#include "consensus/coordinator/submit_streams.h"
#include "consensus/learner/delivery.h"
#include "consensus/learner/forwarder.h"
#include "consensus/learner/hint_sender.h"
#include "consensus/learner/learner.h"
#include "consensus/learner/lease_check.h"
#include "consensus/learner/local_reads.h"
#include "consensus/learner/native_clients.h"
#include "consensus/learner/offered_replies.h"
#include "consensus/learner/pending_queries.h"
#include "consensus/learner/read_index.h"
#include "consensus/learner/replica_recovery.h"
#include "consensus/learner/trace_collector.h"
#include "consensus/membership/membership.h"
#include "consensus/stages/node_reporting.h"
#include "consensus/standby/follower.h"
#include "consensus/verification/history_check.h"
#include "consensus/verification/state_comparison.h"
#include "consensus/wire/feed_watch.h"
#include "consensus/wire/founding_filter.h"
#include "dataplane/spsc_ring.h"
#include "dataplane/stage.h"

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

/// This is one class because one turn connects all roles of a replica to one port and its rings.
class LearnerNode final : public dataplane::Stage {
 public:
  /// The rings that join it to its worker: `deliveries` leads there, the others come back.
  struct Rings {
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
  LearnerNode(const LearnerNodeOptions& options, const Configuration& configuration,
              dataplane::Transport& transport, const Rings& rings);
  ~LearnerNode() override;

  dataplane::PollResult poll(Nanos now, std::uint32_t budget) override;
  const char* name() const override { return "learner"; }
  int wait_descriptor() const override { return port_.transport().wait_descriptor(); }

  /// The stage that writes its checkpoints, or null if it does that itself.
  dataplane::Stage* storage_stage() { return recovery_ ? recovery_->storage_stage() : nullptr; }
  /// See ReplicaRecovery::close_file().
  void close_file() { recovery_->close_file(); }
  /// Whether the acceptor of its process receives from the group for it.
  bool is_fed() const { return feed_watch_.is_fed(); }
  const Learner& learner() const { return learner_; }
  const Configuration& configuration() const { return configuration_; }
  /// All that it has learned is with the worker, or on its way there.
  bool current() const { return standing().is_current; }
  /// The members do not list it any more: it says nothing, and executes nothing. Any thread.
  bool removed() const { return removed_.load(std::memory_order_relaxed); }
  /// It holds another history or founding than the acceptors, its state does not fit it, or it
  /// lacks the cluster's versions, and it has stopped. Any thread.
  bool refused() const { return stop_.load(std::memory_order_relaxed) == Stop::kRefused; }
  /// Its state was found to be wrong, and it has stopped. Any thread.
  bool diverged() const { return stop_.load(std::memory_order_relaxed) == Stop::kDiverged; }
  /// Its state differs from a peer's, and no majority has sided with it. Any thread.
  bool disputed() const { return disputed_.load(std::memory_order_relaxed); }
  const HistoryCheck& history_check() const { return history_check_; }
  void add_counters(dataplane::Registry& registry, const std::string& node);
  static std::string memory_plan(const LearnerNodeOptions& options);

 private:
  enum class Stop : std::uint8_t { kNone, kRefused, kDiverged };

  std::uint32_t take_from_feed(Nanos now);
  Nanos follow_parent(Nanos now);
  void note_backlog(bool is_recovering);
  void handle(const Received& in, Nanos now);
  void on_query(const Received& in, Nanos now);
  void add_reads(const LocalReads::Batch& batch, Nanos now);
  dataplane::PollResult take_local_reads(Nanos now);
  void on_reply_pull(const Received& in, Nanos now);
  void on_busy_ask(const Received& in, Nanos now);
  void on_trace(const Received& in, Nanos now);
  void take_notice(ReplyFrame& notice, Nanos now);
  Nanos serve_reads(Nanos now);
  /// Below that feature level, a read would be executed under outdated rules.
  bool is_served() const { return configuration_.versions.rules().is_served(); }
  bool may_answer() const {
    return history_check_.confirmed() && !comparison_.is_disputed() && follower_ == nullptr;
  }
  void allow_local_replies(bool is_allowed);
  std::uint32_t send_replies(Nanos now, std::uint32_t budget);
  void send_hints(Nanos now);
  void send_proposals(Nanos now);
  std::uint32_t deliver(Nanos now);
  void tell_ahead();
  bool may_race(const Delivery& delivery) const;
  ReplicaRecovery::Standing standing() const {
    return recovery_ != nullptr ? recovery_->standing() : ReplicaRecovery::Standing{};
  }
  void adopt(const Received& in);
  void follow_partitions(Nanos now);
  std::uint32_t poll_stopped(Nanos now);
  Nanos run_checks(Nanos now);
  void stop(Stop reason, const std::string& why);
  void expect_support(const Versions& versions);
  bool next_learned(Delivery& delivery);
  std::uint32_t deliver_directly(std::uint32_t room);
  Nanos tick_recovery(Nanos now, bool heard);
  void refresh_figures(Nanos now);

  const LearnerNodeOptions options_;
  Configuration configuration_;
  ConfigurationNews news_;
  const std::uint32_t self_;
  std::atomic<bool> removed_{false};     // only ever becomes true: nothing is published through it
  std::atomic<Stop> stop_{Stop::kNone};  // is set once: nothing is published through it
  std::atomic<bool> disputed_{options_.was_disputed};  // Nothing is published through it.
  dataplane::BufferPool pool_;
  FoundingFilter founding_{configuration_};
  Port port_;
  FeedWatch feed_watch_;
  Forwarder forwarder_{port_, self_};
  Backlog backlog_;
  Learner learner_;
  std::unique_ptr<Follower> follower_;  // Only a standby has one.
  HistoryCheck history_check_{
      configuration_, learner_.history(),
      options_.standby ? HistoryCheck::Role::kStandby : HistoryCheck::Role::kReplica};
  StateComparison comparison_{configuration_, self_, options_.was_disputed};
  SubmitStreams direct_;
  Instance direct_next_ = kFirstInstance;
  PendingQueries queries_;
  OfferedReplies offered_;
  ReadIndex reads_;
  std::optional<LeaseCheck> lease_;
  /// The next instance to deliver when the replica was last caught up. It is 0 until then.
  Instance caught_up_below_{};
  bool is_behind_ = false;  // Its replies say so, and clients then prefer other replicas.
  Nanos local_read_at_ = 0;
  const Rings rings_;
  HintSender hints_{rings_.replies.hints()};
  TraceCollector traces_{configuration_, options_.identity.node, rings_.replies};
  NativeClients native_clients_;
  std::unique_ptr<ReplicaRecovery> recovery_;  // may be null
  Effects effects_;
  Nanos figures_at_ = 0;
  dataplane::Counters<OrderFigure> figures_;
  dataplane::Counters<NodeCounter> counters_;
};

}  // namespace annulus::consensus
