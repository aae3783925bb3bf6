// The coordinator role: runs Phase 1 for all instances from some point on, then gives each value an
// instance, proposes it to everyone, counts votes and tells decisions. Pure; on the core of the
// node's acceptor, whose vote it casts with its own proposal.
//
// Rules (protocol.md sections 2 and 3):
// - Phase 1 covers every instance from the first not known chosen. Of each instance the value
//   accepted at the highest ballot is proposed again, under its own id; a hole below the top
//   accepted instance becomes a no-op, and nothing else ever fills one (T7).
// - Any majority of distinct acceptors that accepted the same (instance, ballot, value) decides.
// - Decisions ride on later proposals; when none is to be expected soon they are told at once.
// - At most `window` instances are undecided, and none is further than replicas allow (credit.h).
// - Commands wait while the log has too little room for their pace (log_pace.h).
// - Proposals wait while the link to acceptors and learners has no room.
// - When nothing has been decided for a while, missing votes are pulled from the ring predecessor.
//   After that the proposals are repeated, unless the link is still delivering them.
// - A ring member whose votes stay out is left out of the route of later proposals.
// - A change of members is a value; nothing is proposed past it before all up to it is decided, and
//   Phase 1 is then run anew among the new members. MemberChanges says which change is next.
// - It is never silent for longer than it said it would be (election.h), unless it resigns: when no
//   majority answers, though it is perhaps heard. That an acceptor's log is full is an answer:
//   mostly another coordinator would get no other, and each new ballot fills the logs that are not.
//   So it stays, for twice as long each time.
// - It waits for the votes of acceptors that answer its roll call, since only their disks are slow.
//   It resigns only if the remaining acceptors could form a majority without it.
#pragma once

#include <cstdint>
#include <vector>

#include "consensus/acceptor/acceptor.h"
#include "consensus/acceptor/route.h"
#include "consensus/clock/tick_gate.h"
#include "consensus/coordinator/credit.h"
#include "consensus/coordinator/log_pace.h"
#include "consensus/coordinator/member_changes.h"
#include "consensus/coordinator/promise_tracker.h"
#include "consensus/coordinator/pull_watch.h"
#include "consensus/coordinator/relay_watch.h"
#include "consensus/coordinator/submit_streams.h"

namespace annulus::consensus {

struct CoordinatorOptions {
  std::uint32_t window = 256;            // undecided instances, a power of two
  std::uint32_t learner_window = 1'024;  // instances a learner can hold undelivered
  std::uint32_t fragment_bytes = 1'200;
  SettingsFingerprint fingerprint = {};
  SubmitOptions submit;
  Nanos heartbeat = 20 * kMillisecond;  // longest silence of an idle coordinator
  Nanos replica_gone = kSecond;         // one that is silent for so long holds up no log
  /// What a new cluster runs. If that is more than the first versions, its first value says so.
  Versions founding_versions = {};
  /// A cluster orders no client's value before it has these. See raise_to_least_versions().
  Versions least_versions = {};
  /// A random number, which becomes the identity of a cluster that needs one. 0 proposes none.
  std::uint64_t founding_random = 0;
  TickGate::Options ticks = {};
};

enum class CoordinatorCounter : std::uint8_t {
  kElectionsStarted,
  kElectionsWon,
  kSteppedDown,
  kResigned,  // no majority answered
  kRefused,   // answers of acceptors that cannot accept: their logs are full
  kProposals,
  kDecided,
  kDecidedBySpare,        // a vote came from outside the ring
  kDecisionsPiggybacked,  // told by a proposal
  kDecisionsFlushed,      // told by a message of their own
  kHeartbeats,
  kVotesPulled,
  kProposalsRepeated,
  kRerouted,  // the ring was led around a silent member
  kWindowFull,
  kCreditBlocked,
  kLinkFull,         // values waited for room on the link
  kLogPaced,         // commands waited for room in the logs
  kReplicasRetired,  // proposed, for room in the logs
  kLearnersLeft,     // fell further back than their window
  kLearnersBack,     // are within it again
  kLearnersAwaited,  // moved again, and proposals with them, a little slower, until they are near
  kLearnersGone,     // nobody waits for them any more
  kRecoveryAwaited,  // values waited for a recovering replica, since no other one was current
  kValuesRecovered,
  kHolesFilled,
  kValuesPulled,
  kMembersChanged,
  kPhase1Unknown,  // a majority has promised, but what it accepted is unknown where logs are
                   // damaged
  kDropStaleVote,
  kDropMismatchedVote,
  kDropTooFarBehind,
  kCount,
};

/// This is one class because Phase 1, proposals and retries are states of one term: they share its
/// ballot and its instances, and each of them can end it.
class Coordinator {
 public:
  Coordinator(const Configuration& configuration, std::uint32_t self,
              const CoordinatorOptions& options, Acceptor& acceptor,
              dataplane::BufferPool& assembly_pool);

  /// Starts Phase 1 with a ballot above every one seen.
  void start(Nanos now, Effects& effects);
  bool active() const { return state_ == State::kActive; }
  bool idle() const { return state_ == State::kIdle; }
  Ballot ballot() const { return ballot_; }
  /// Whether it has proposed a change of members, which will end this term.
  bool changes_members() const { return barrier_ != kNoBarrier; }
  /// Its log has no room for commands: until then others are to see whether theirs have.
  Nanos yields_until() const { return yields_until_; }
  /// Of any coordinator, as far as heard.
  Ballot highest_seen() const { return highest_seen_; }

  /// Another coordinator's ballot was seen: a higher one ends this coordinator's term.
  void observe(Ballot ballot);
  /// Falls silent, for others to elect one that can do better.
  void resign();

  /// A Submit or a SubmitProbe.
  void on_submit(const Received& in, Nanos now) { streams_.take(in, now, ticks_.arrival_us()); }
  TickGate& tick_gate() { return ticks_; }
  bool has_least_versions() const { return has_least_versions_; }
  /// Proposes that upgrade if it can. Call it until has_least_versions().
  void raise_to_least_versions(Nanos now);
  /// The state of the link to acceptors and learners; call it before tick() and flush().
  void on_link(const dataplane::LinkState& link) { link_ = link; }
  /// Takes RollCall::present(); call it before tick().
  void set_present(AcceptorSet present) { present_ = present; }
  /// How long after a proposal the acceptors expect to hear from it.
  void set_busy_silence(Nanos silence) { busy_silence_ = silence; }
  /// How long a majority took for the last write of this term; 0 if there was none.
  Nanos quorum_time() const { return quorum_time_; }
  /// Whether it waits for promises or votes that a connected majority is writing to its logs.
  bool waits_for_disks(Nanos now) const;
  /// Whether the last flush() stopped because that link had no room.
  bool waits_for_link() const { return active() && link_.room_bytes == 0; }
  /// Counts the promise and the votes of the node's own acceptor that have become durable.
  void on_durable(Nanos now, Effects& effects);
  /// With each turn of the log: how full it is.
  void on_log(const LogProgress& progress, Nanos now);
  void on_phase1b(const Received& in, Nanos now, Effects& effects);
  void on_phase2b(const Received& in, Nanos now);
  /// An acceptor has promised to another, or cannot accept.
  void on_reject(const Received& in, Nanos now);
  void on_value(const Received& in, Nanos now, Effects& effects);
  /// Proposes the change, if it is allowed. It may still come to nothing when another coordinator
  /// takes over: whoever wants it asks again, by the same operation id.
  ChangeVerdict change(const Change& change, Nanos now);
  /// Call it after each replica's report; see MemberChanges::finish_move().
  void finish_move(Nanos now);
  /// The node's configuration has changed from `before`, and this acceptor's place to `self`.
  /// Whoever decided that goes on under the new one; needs room for Effects::kPerStepMax frames.
  void on_configuration(const Configuration& before, std::uint32_t self, Nanos now,
                        Effects& effects);

  /// A learner's progress, as an acceptor passes it on.
  void on_credit(std::uint32_t learner, std::uint64_t epoch, Instance delivered_below, Nanos now);
  /// A learner's own report: shows that it lives, even without progress.
  void on_learner_status(std::uint32_t learner, const Credit::Report& report, Nanos now);
  /// Notes who is catching up. Without logs, the link keeps waiting for such an acceptor.
  void on_pull(const Received& in, Nanos now) {
    if (acceptor_.storage().keeps_all()) pulls_.on_pull(in, acceptor_.window().chosen_below(), now);
  }
  Laggards laggards(Nanos now) const {
    return {credit_.may_lag(), credit_.behind(), pulls_.behind(now)};
  }

  /// Proposes what may be proposed, tells decisions, acknowledges. Once per burst.
  void flush(Nanos now, Effects& effects);
  /// `heard`: all that has arrived was read. Until then nothing is taken for lost, and nobody for
  /// silent.
  void tick(Nanos now, Effects& effects, bool heard = true);
  Nanos deadline() const { return deadline_; }

  Instance decided_below() const { return decided_below_; }
  Decided decided() const { return {ballot_, from_, decided_below_}; }
  /// While it is active, no lower ballot can decide an instance from here on.
  Instance recovered_below() const { return promises_.below(); }
  Instance next_instance() const { return next_; }
  dataplane::Counters<CoordinatorCounter>& counters() { return counters_; }
  dataplane::Counters<SubmitCounter>& submit_counters() { return streams_.counters(); }
  /// From a value's first frame to its decision.
  const dataplane::Histogram& ordered_ns() const { return ordered_ns_; }

 private:
  enum class State : std::uint8_t { kIdle, kPhase1, kCollecting, kActive };

  struct Slot {
    Value value;
    Slice bytes;
    AcceptorSet votes{};
    Nanos received = 0;
    Nanos proposed = 0;
    bool decided = false;
    Nanos slowest_vote = 0;  // the delay of the last of `votes`
  };
  /// What was decided in a row without the vote of one acceptor.
  struct Silence {
    std::uint32_t instances = 0;
    Nanos ends_race_at =
        0;  // Until then, its vote for the first of them may only have lost a race.
  };
  using Recovered = PromiseTracker::Recovered;

  Slot& slot(Instance instance) { return slots_[raw(instance) & (slots_.size() - 1)]; }
  void end_term();
  void begin_phase1(Nanos now, Effects& effects);
  bool propose_change(Nanos now, Effects& effects);
  void send_phase1a(Nanos now, Effects& effects);
  void retry_phase1(Nanos now, Effects& effects);
  void count_promise(std::uint32_t acceptor, Nanos now, Effects& effects);
  void merge_own();
  void count_own_votes(Nanos now);
  void finish_phase1(Nanos now, Effects& effects);
  void tell_own_acceptor(Nanos now, Effects& effects);
  void collect(Nanos now, Effects& effects);
  const SubmitStreams::Ready* next_admitted();
  void propose_all(Nanos now, Effects& effects);
  /// False, with nothing proposed, if the node's own acceptor does not accept.
  bool propose(const Value& value, const Slice& bytes, Nanos received, Nanos now, Effects& effects);
  void send_proposal(Instance instance, const Slot& slot, bool repeated, Nanos now,
                     Effects& effects);
  bool ring_whole(Nanos now) const;
  void add_votes(Instance instance, AcceptorSet votes, Nanos now);
  void note_lost_race(Instance instance, AcceptorSet votes, Nanos now);
  void note_decided(const Slot& slot, Nanos now);
  void reroute();
  void advance_decided(Nanos now);
  void tell_decisions(Nanos now, Effects& effects);
  void send_decision(bool repeated, Nanos now, Effects& effects);
  void restart_retry(Nanos now);
  void retry_undecided(Nanos now, Effects& effects);
  void repeat_proposals(Nanos now, Effects& effects);
  bool stays(const Slot& slot, bool is_delivered, Nanos now);
  AcceptorSet refusing(Nanos now) const;
  void pull_votes(Effects& effects);
  Credit::Front front() const { return {next_, decided_below_, next_ < promises_.below()}; }
  Instance credit_below() const { return credit_.below(front(), changes_.leaving()); }
  bool takes_value_of(NodeId proposer) const;
  bool takes_changes() const { return active() && !changes_members(); }
  void await_learners(Nanos now);
  bool leaves_room(const Value& value);
  bool yields(Nanos now);
  void schedule(Nanos at) { deadline_ = at < deadline_ ? at : deadline_; }
  Nanos own_time(Nanos now) const { return attention_.awake(now, deadline_); }

  const Configuration& configuration_;
  std::uint32_t self_;
  const CoordinatorOptions options_;
  Acceptor& acceptor_;
  dataplane::BufferPool& pool_;
  SubmitStreams streams_;
  TickGate ticks_{configuration_, options_.ticks};
  LogPace pace_;

  State state_ = State::kIdle;
  Ballot ballot_{};
  Ballot highest_seen_{};
  Route route_;
  std::array<Silence, kAcceptorsMax> silent_{};
  AcceptorSet present_{};
  Nanos quorum_time_ = 0;
  Nanos flush_time_ = 0;  // of its own log
  // Times are by own_time(), 0 for never.
  std::array<Nanos, kAcceptorsMax> refused_at_{};
  Nanos in_vain_since_ = 0;  // in this term
  static constexpr Nanos kStayFirst = kSecond;
  Nanos stay_ = kStayFirst;  // so long in vain at most, this time
  Nanos crowded_since_ = 0;  // its log has no room for commands
  Nanos yields_until_ = 0;
  Instance from_ = kFirstInstance;           // first instance of this ballot
  Instance next_ = kFirstInstance;           // next to propose
  Instance decided_below_ = kFirstInstance;  // contiguous
  Instance told_below_ = kFirstInstance;
  Instance own_next_ = kFirstInstance;  // next whose own vote is to be counted
  static constexpr Instance kNoBarrier{~std::uint64_t{0}};
  Instance barrier_ = kNoBarrier;  // nothing is proposed from here on: members change
  std::vector<Slot> slots_;

  // Phase 1.
  PromiseTracker promises_{configuration_};
  Nanos phase1_began_at_ = 0;
  Nanos phase1_retry_at_ = kNever;
  std::uint32_t collect_rounds_ = 0;

  // Timers.
  Nanos deadline_ = kNever;
  dataplane::LinkState link_;
  Nanos retry_at_ = kNever;  // for undecided proposals; restarts whenever the oldest is decided
  std::uint32_t retries_ = 0;
  Nanos repeated_at_ = 0;
  Instance repeat_next_{};  // the proposals in this range wait to be repeated
  Instance repeat_below_{};
  Nanos vote_delay_ = kMillisecond;  // running mean; slow disks and busy hosts raise it
  Nanos last_proposed_ = 0;
  Nanos proposal_gap_ = kSecond;  // running mean of the time between proposals
  Nanos tell_by_ = kNever;
  Nanos heartbeat_at_ = kNever;
  Nanos busy_silence_ = kBusySilence;
  Nanos heartbeat_gap_ = kBusySilence / 2;
  RelayWatch relays_;
  PullWatch pulls_{configuration_};
  Attention attention_;
  bool blocked_ = false;  // a learner's credit keeps values from being proposed

  dataplane::Counters<CoordinatorCounter> counters_;
  dataplane::Histogram ordered_ns_;
  Credit credit_{configuration_,
                 acceptor_,
                 options_.learner_window,
                 {.left = counters_[CoordinatorCounter::kLearnersLeft],
                  .back = counters_[CoordinatorCounter::kLearnersBack],
                  .awaited = counters_[CoordinatorCounter::kLearnersAwaited],
                  .gone = counters_[CoordinatorCounter::kLearnersGone],
                  .recovery_awaited = counters_[CoordinatorCounter::kRecoveryAwaited]}};
  bool has_least_versions_ = configuration_.versions.covers(options_.least_versions);
  MemberChanges changes_{
      configuration_,
      acceptor_,
      credit_,
      {options_.replica_gone, options_.founding_versions, options_.founding_random}};
};

}  // namespace annulus::consensus
