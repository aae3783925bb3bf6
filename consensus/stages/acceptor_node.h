// The network stage of an acceptor. In each turn it takes the log's progress, hands the received
// frames to the acceptor, the coordinator and the side roles (side_role.h), runs their timers, and
// has their effects carried out. AcceptorAdmission says whether the node may take part at all, and
// ConfigurationAdoption carries out changes of members.
#pragma once

#include <string>
#include <vector>

#include "consensus/acceptor/acceptor.h"
#include "consensus/acceptor/backup_witness.h"
#include "consensus/acceptor/trace_witness.h"
#include "consensus/clock/clock_witness.h"
#include "consensus/coordinator/coordinator.h"
#include "consensus/coordinator/index_reporter.h"
#include "consensus/coordinator/leadership.h"
#include "consensus/stages/acceptor_admission.h"
#include "consensus/stages/acceptor_outbox.h"
#include "consensus/stages/acceptor_seat.h"
#include "consensus/stages/change_requests.h"
#include "consensus/stages/configuration_adoption.h"
#include "consensus/stages/log_driver.h"
#include "consensus/stages/node_reporting.h"
#include "consensus/standby/logged_values.h"
#include "dataplane/stage.h"

namespace annulus::consensus {

struct AcceptorNodeOptions {
  PortIdentity identity;
  std::uint32_t value_bytes_max = 65'536;
  AcceptorOptions acceptor;
  CoordinatorOptions coordinator;
  /// Makes the node run Phase 1 at its first poll. One acceptor of a bootstrap does, so that the
  /// cluster need not wait for an election.
  bool coordinate = false;
  /// With 0, the node is the member that the configuration lists, and remembers all its votes. Only
  /// the bootstrap of a new cluster starts such acceptors. Any other value is a random number that
  /// no other start has. The node is then new or has lost its memory, and asks to be admitted under
  /// a new identity (T5). A log overrides this field with its own.
  std::uint64_t incarnation = 0;
  ReportError report = {};
  /// Overrides the addresses in every configuration that the node reads or hears of.
  AddressBook addresses = {};
  /// One for each replica of its process. They outlive the node.
  std::vector<GroupFeed*> feeds = {};
  /// It must outlive the node.
  const HostClock* clock = &system_host_clock();
};

class AcceptorNode final : public dataplane::Stage {
 public:
  /// With a log, the acceptor is durable, and starts from what the log recovered.
  AcceptorNode(const AcceptorNodeOptions& options, const Configuration& configuration,
               dataplane::Transport& transport, AcceptorLog* log = nullptr);

  dataplane::PollResult poll(Nanos now, std::uint32_t budget) override;
  const char* name() const override { return "acceptor"; }
  int wait_descriptor() const override;

  /// Touches `bytes` of each buffer in which long values are kept. Call it before the first poll.
  void touch_memory(std::uint64_t bytes) { pool_.touch(options_.acceptor.retain, bytes); }
  /// Makes this node run Phase 1 at its next poll, or as soon as no lease binds it.
  void start_election() { leadership_.want_term(); }

  // Any thread may call the methods of this group.

  /// Whether the node has fallen silent for good, because its log failed or admission refused it.
  bool failed() const { return admission_.failed(); }
  Standing standing() const { return seat_.standing(); }
  bool majority_lost() const { return seat_.majority_lost(); }
  bool settled() const { return seat_.settled(); }
  /// The present configuration, as encode() writes it.
  const ConfigurationBoard& board() const { return adoption_.board(); }
  /// A change of members that is added here is passed to the coordinator, whoever that is.
  PendingChanges& pending_changes() { return requests_.pending(); }
  /// Other threads may only call those of its methods that allow it.
  auto& handover(this auto& node) { return node.leadership_.handover(); }

  const Acceptor& acceptor() const { return acceptor_; }
  const Coordinator& coordinator() const { return coordinator_; }
  auto& admission(this auto& node) { return node.admission_; }
  const CopyCheck& copy_check() const { return admission_.history().copy_check(); }
  /// Whether its log may have no room for another value.
  bool log_full() const { return log_driver_.lacks_room(options_.value_bytes_max); }
  std::uint32_t epoch() const { return configuration_.epoch; }
  const PortIdentity& identity() const { return port_.identity(); }
  void add_counters(dataplane::Registry& registry, const std::string& node);
  /// Describes the bytes of all pools and tables, as a sum with its terms.
  static std::string memory_plan(const AcceptorNodeOptions& options);

 private:
  bool poll_log(Nanos now);
  dataplane::PollResult run_roles(std::uint32_t work, bool drained, Nanos now);
  Nanos deadline() const;
  void refresh_figures(Nanos now);
  void handle(const Received& in, Nanos now);
  void dispatch(const Received& in, Nanos now);
  void on_pull(const Received& in, Nanos now);
  void on_submit(const Received& in, Nanos now);
  void on_learner_report(const Received& in, Nanos now);

  Configuration configuration_;
  const AcceptorNodeOptions options_;
  AcceptorLog* const log_;  // It is null if the votes live only in memory.
  dataplane::Counters<NodeCounter> counters_;
  OrderFigures figures_;
  Nanos figures_at_ = 0;
  dataplane::BufferPool pool_;
  Port port_;
  Backlog backlog_;
  AcceptorSeat seat_;
  Acceptor acceptor_;
  Coordinator coordinator_;

  IndexReporter index_reporter_{configuration_, acceptor_, coordinator_, options_.feeds};
  Leadership leadership_;
  AcceptorAdmission admission_;
  ClockWitness clock_witness_{*options_.clock};
  BackupWitness backup_witness_;
  LoggedValues logged_values_{acceptor_, log_};
  StandbyFeed standby_feed_{logged_values_, port_.transport()};
  ChangeRequests requests_{configuration_, port_, coordinator_, counters_};
  TraceWitness trace_witness_{configuration_, seat_.self(), acceptor_.window(), log_ != nullptr};
  SideRoles<IndexReporter, Leadership, HistoryWitness, TickGate, ClockWitness, BackupWitness,
            LevelRaise, ChangeRequests, TraceWitness, StandbyFeed>
      side_roles_;

  LogDriver log_driver_{log_, port_.transport(), acceptor_, backup_witness_};
  AcceptorOutbox outbox_;
  ConfigurationAdoption adoption_;
};

}  // namespace annulus::consensus
