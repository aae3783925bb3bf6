// The network stage of an acceptor. It joins the acceptor, the coordinator and the side roles
// (side_role.h) to a transport and a log, and carries out changes of members (membership.h).
#pragma once

#include <atomic>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "consensus/acceptor/acceptor.h"
#include "consensus/acceptor/backup_witness.h"
#include "consensus/acceptor/trace_witness.h"
#include "consensus/clock/clock_witness.h"
#include "consensus/coordinator/coordinator.h"
#include "consensus/coordinator/index_reporter.h"
#include "consensus/coordinator/leadership.h"
#include "consensus/membership/address_book.h"
#include "consensus/membership/membership.h"
#include "consensus/stages/change_requests.h"
#include "consensus/stages/level_raise.h"
#include "consensus/stages/node_reporting.h"
#include "consensus/standby/logged_values.h"
#include "consensus/verification/history_witness.h"
#include "consensus/wire/founding_filter.h"
#include "dataplane/stage.h"

namespace annulus::consensus {

struct AcceptorNodeOptions {
  PortIdentity identity;
  std::uint32_t value_bytes_max = 65'536;
  AcceptorOptions acceptor;
  CoordinatorOptions coordinator;
  /// Runs Phase 1 as soon as it is polled: one acceptor of a bootstrap, so that nobody has to be
  /// missed first.
  bool coordinate = false;
  /// 0: it is the member that the configuration lists, and knows all it said. Otherwise it is new,
  /// or has lost its promises and votes with its memory, and asks to be admitted under another
  /// identity (T5); a random number that no other start of a process has. Only the explicit
  /// bootstrap of a new cluster starts acceptors that speak at once.
  std::uint64_t incarnation = 0;
  ReportError report = {};
  /// Overrides the addresses in every configuration that the node reads or hears of.
  AddressBook addresses = {};
  /// One for each replica of its process. They outlive the node.
  std::vector<GroupFeed*> feeds = {};
  /// It must outlive the node.
  const HostClock* clock = &system_host_clock();
};

/// A node's place among the members.
enum class Standing : std::uint8_t {
  kMember,
  kJoining,       // asks to be admitted
  kRemoved,       // was a member, and is none any more: it only tells the others, as long as it
                  // runs, what it knows. Started again it is silent for good
  kMajorityLost,  // as kMember, but so many acceptors have lost their votes that nothing can be
                  // decided any more
};

/// This is one class because it orders the steps of a turn and of a change of members among the
/// roles, the log and the port, and that order is what makes them safe.
class AcceptorNode final : public dataplane::Stage {
 public:
  /// With a log, the acceptor is durable, and starts from what the log recovered.
  AcceptorNode(const AcceptorNodeOptions& options, const Configuration& configuration,
               dataplane::Transport& transport, AcceptorLog* log = nullptr);

  dataplane::PollResult poll(Nanos now, std::uint32_t budget) override;
  const char* name() const override { return "acceptor"; }
  int wait_descriptor() const override;

  /// Touches the memory, of `bytes`, of values that came in several frames and are kept. Before the
  /// first poll.
  void touch_memory(std::uint64_t bytes) { pool_.touch(options_.acceptor.retain, bytes); }

  /// Lets it tell acceptors with empty disks who founded the cluster. Before the first poll.
  void set_founders(const Founders& founders) { history_.set_founders(founders); }

  /// Makes this node run Phase 1 at its next poll, or as soon as no lease binds it.
  void start_election() { leadership_.want_term(); }
  /// Other threads may only call the methods that allow it.
  Handover& handover() { return leadership_.handover(); }
  const Handover& handover() const { return leadership_.handover(); }

  /// Asks the coordinator, whoever that is, for a change of members. Any thread may call it; see
  /// PendingChanges::add().
  bool ask_change(const Change& change) { return pending_changes().add(change); }
  PendingChanges& pending_changes() { return requests_.pending(); }

  /// Its log has failed or holds another history or founding, or it lacks the cluster's feature
  /// level: it says nothing any more. Any thread.
  bool failed() const { return failed_.load(std::memory_order_relaxed); }
  /// Any thread.
  Standing standing() const { return standing_.load(std::memory_order_relaxed); }
  /// So many acceptors have lost their votes that nothing can be decided, nor anybody be admitted:
  /// as a member it says so by its standing, but one that waits to be admitted waits in vain. Any
  /// thread.
  bool majority_lost() const {
    return standing() == Standing::kMajorityLost || in_vain_.load(std::memory_order_relaxed);
  }
  /// Any thread: the configuration as encode() writes it.
  const ConfigurationBoard& board() const { return board_; }
  bool settled() const { return settled_.load(std::memory_order_relaxed); }
  /// Its log may not have room for another value.
  bool log_full() const;

  const Acceptor& acceptor() const { return acceptor_; }
  const HistoryCheck& history_check() const { return history_.check(); }
  const CopyCheck& copy_check() const { return history_.copy_check(); }
  std::uint32_t epoch() const { return configuration_.epoch; }
  const PortIdentity& identity() const { return port_.identity(); }
  FoundingId founding() const { return founding_.own(); }
  const Coordinator& coordinator() const { return coordinator_; }
  void add_counters(dataplane::Registry& registry, const std::string& node);
  /// Bytes of all pools and tables, as a sum with its terms.
  static std::string memory_plan(const AcceptorNodeOptions& options);

 private:
  void handle(const Received& in, Nanos now);
  void take(const Received& in, Nanos now);
  bool is_upkeep(const Received& in) const;
  void run_timers(bool heard, Nanos now);
  Nanos deadline() const;
  bool feeds_replicas() const;
  void note_lag(bool is_lagging, Nanos now);
  void drain(Nanos now);
  void reserve(std::uint32_t frames, Nanos now) {
    if (effects_.room() < frames) drain(now);
  }
  void publish_index();
  bool poll_log(Nanos now);
  void note_founding();
  bool check_founding();
  bool check_history(Nanos now);
  Nanos submit_log(Nanos now);
  void refresh_figures(Nanos now);
  bool member() const {
    return standing() == Standing::kMember || standing() == Standing::kMajorityLost;
  }
  /// It speaks as somebody: as a member, or as the one it was until it was taken out.
  bool named() const { return port_.identity().node != kNoNode; }
  bool may_vote(const Received& in, Nanos now);
  bool passes_over(const Received& in, Nanos now);
  bool expect_level_of(const Configuration& members);
  void raise_old_level(Nanos now);
  void adopt(const Configuration& next, Nanos now);
  void adopt_chosen(Nanos now);
  void keep_adopted(Nanos now);
  void carry_out(const Configuration& next, Nanos now);
  void take_place();
  void begin_membership(Nanos now);
  void on_configuration_news(const Received& in, Nanos now);
  Nanos poll_nonmember(Nanos now);
  void judge_majority(Nanos now);
  void on_phase1a(const Received& in, Nanos now);
  void on_trimmed(const Trimmed& trimmed, Nanos now);
  void on_pull(const Received& in, Nanos now);
  void on_submit(const Received& in, Nanos now);
  void on_learner_report(const Received& in, Nanos now);

  Configuration configuration_;
  const AcceptorNodeOptions options_;
  AddressBook addresses_ = options_.addresses;
  const std::uint64_t incarnation_;
  std::uint32_t self_;  // its index, as long as it is a member
  dataplane::BufferPool pool_;
  FoundingFilter founding_{configuration_};
  Port port_;
  Backlog backlog_;
  Nanos lagging_since_ = kNever;
  Acceptor acceptor_;
  Coordinator coordinator_;
  IndexReporter index_reporter_{configuration_, acceptor_, coordinator_, options_.feeds};
  Leadership leadership_;
  HistoryWitness history_;
  ClockWitness clock_witness_{*options_.clock};
  BackupWitness backup_witness_;
  Effects effects_;
  AcceptorLog* const log_;  // null: votes live in memory
  LoggedValues logged_values_{acceptor_, log_};
  StandbyFeed standby_feed_{logged_values_, port_.transport()};
  /// The transport and the log, or null unless both can wake a core.
  const std::shared_ptr<dataplane::WaitSet> waits_;
  LogProgress progress_;
  std::atomic<bool> failed_{false};  // only ever becomes true: nothing is published through it

  // Membership. Other threads read the three atomics, which publish no other data.
  std::atomic<Standing> standing_{Standing::kMember};
  std::atomic<bool> settled_{false};
  std::atomic<bool> in_vain_{false};       // Nobody can admit this node.
  std::optional<Configuration> newer_;     // heard of, and not all that was decided before it
  std::optional<Configuration> adopting_;  // once it is durable
  bool kept_ = false;                      // it was given to the log
  ConfigurationNews news_;
  ConfigurationBoard board_;
  Nanos join_at_ = 0;
  Nanos figures_at_ = 0;
  OrderFigures figures_;
  dataplane::Counters<NodeCounter> counters_;
  ChangeRequests requests_{configuration_, port_, coordinator_, counters_};
  LevelRaise level_raise_{configuration_, port_.identity(), coordinator_};
  TraceWitness trace_witness_{configuration_, self_, acceptor_.window(), log_ != nullptr};
  SideRoles<IndexReporter, Leadership, HistoryWitness, TickGate, ClockWitness, BackupWitness,
            LevelRaise, ChangeRequests, TraceWitness, StandbyFeed>
      side_roles_{index_reporter_, leadership_,     history_,     coordinator_.intake().tick_gate(),
                  clock_witness_,  backup_witness_, level_raise_, requests_,
                  trace_witness_,  standby_feed_};
};

}  // namespace annulus::consensus
