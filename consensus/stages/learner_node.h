// The network stage of a replica. In each turn it sends the workers' replies, gives the frames that
// have arrived to the learner, and passes decided values and reads to the workers. Its parts are in
// replica/, and this class only routes frames to them and calls them in order.
#pragma once

#include <memory>
#include <string>

#include "consensus/learner/native_clients.h"
#include "consensus/stages/replica/delivery_feed.h"
#include "consensus/stages/replica/direct_order.h"
#include "consensus/stages/replica/proposal_sources.h"
#include "consensus/stages/replica/read_server.h"
#include "consensus/stages/replica/replica_checks.h"
#include "consensus/stages/replica/replica_context.h"
#include "consensus/stages/replica/reply_sender.h"
#include "dataplane/stage.h"

namespace annulus::consensus {

class LearnerNode final : public dataplane::Stage {
 public:
  using Rings = ReplicaRings;

  LearnerNode(const LearnerNodeOptions& options, const Configuration& configuration,
              dataplane::Transport& transport, const Rings& rings);
  ~LearnerNode() override;

  dataplane::PollResult poll(Nanos now, std::uint32_t budget) override;
  const char* name() const override { return "learner"; }
  int wait_descriptor() const override { return context_.port.transport().wait_descriptor(); }

  /// The stage that writes its checkpoints, or null if it does that itself.
  dataplane::Stage* storage_stage() { return recovery_ ? recovery_->storage_stage() : nullptr; }
  /// See ReplicaRecovery::close_file().
  void close_file() { recovery_->close_file(); }
  /// Whether the acceptor of its process receives from the group for it.
  bool is_fed() const { return sources_.is_fed(); }
  const Learner& learner() const { return context_.learner; }
  const Configuration& configuration() const { return context_.configuration; }
  /// It has the members that the replica has last learned since its start. Any thread may read it.
  const ConfigurationBoard& board() const { return board_; }
  /// All that it has learned is with the worker, or on its way there.
  bool current() const { return context_.standing().is_current; }
  const ReplicaChecks& checks() const { return checks_; }
  void add_counters(dataplane::Registry& registry, const std::string& node);
  static std::string memory_plan(const LearnerNodeOptions& options);

 private:
  std::uint32_t poll_stopped(Nanos now);
  void handle(const Received& in, Nanos now);
  void handle_replicated(const Received& in, Nanos now);
  dataplane::PollResult tick(Nanos now, bool drained);
  Nanos tick_recovery(Nanos now, bool heard);
  void refresh_figures(Nanos now);
  void adopt(const Received& in);
  void follow_partitions(Nanos now);

  ReplicaContext context_;
  ReplicaChecks checks_{context_};
  ProposalSources sources_{context_};
  DeliveryFeed deliveries_{context_, checks_};
  DirectOrder direct_{context_};  // Only client-server mode uses it.
  ReadServer reads_{context_, checks_};
  ReplySender replies_{context_, checks_};
  NativeClients native_clients_;
  ConfigurationNews news_;
  Backlog backlog_;
  std::unique_ptr<Follower> follower_;         // Only a standby has one.
  std::unique_ptr<ReplicaRecovery> recovery_;  // It may be null.
  Nanos figures_at_ = 0;
  dataplane::Counters<OrderFigure> figures_;
  ConfigurationBoard board_;
};

}  // namespace annulus::consensus
