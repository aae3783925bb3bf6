#include "consensus/stages/acceptor_node.h"

#include <algorithm>

#include "consensus/wire/group_feed.h"
#include "consensus/wire/lease_messages.h"

namespace annulus::consensus {
namespace {

/// How often a node that is to run Phase 1 looks whether a lease still binds it.
constexpr Nanos kLeaseLookEvery = kMillisecond;

/// Longer values are assembled in a node's own buffers: one for each place that may hold one.
std::uint32_t acceptor_assemblies(const AcceptorNodeOptions& options) {
  const auto feeds = static_cast<std::uint32_t>(options.feeds.size());
  return options.acceptor.retain                     // accepted and kept
         + feeds * GroupFeed::kCapacity              // on their way to a replica
         + 2 * kUndecidedMax                         // arriving, collected by Phase 1, or repaired
         + options.coordinator.submit.proposers_max  // submitted: next of each proposer
         + 4 * options.coordinator.submit.window;    // and further ones
}

AcceptorOptions durable(AcceptorOptions options, bool durable) {
  options.durable = durable;
  return options;
}

/// The configuration in the log overrides that of the file, which may be older.
Configuration last_kept(const Configuration& configuration, const AcceptorLog* log) {
  if (log == nullptr || log->recovered().configuration.empty()) return configuration;
  return decode(log->recovered().configuration, configuration);
}

/// Whether nodes send this message only because a frame may be lost or a node dead.
bool is_upkeep(const Received& in, const InstanceWindow& window) {
  switch (in.type) {
    case MessageType::kPhase1A:
    case MessageType::kPhase1B:
    case MessageType::kReject:
    case MessageType::kPull:
    case MessageType::kValue:
    case MessageType::kTrimmed:
    case MessageType::kPreVote:
    case MessageType::kPreVoteAnswer:
    case MessageType::kSuccessorAsk:
    case MessageType::kSuccessorAnswer:
      return true;
    case MessageType::kDecision:  // One without news is a heartbeat.
      return Instance{message<Decision>(in.frame).decided.below.get()} <= window.chosen_below();
    default:
      return false;
  }
}

/// Whether the message counts only between acceptors of the same configuration.
bool concerns_votes(const Received& in) {
  switch (in.type) {
    // Roll calls and announcements also count while slow disks store a change of members.
    case MessageType::kPreVote:
      return message<PreVote>(in.frame).question != kNoQuestion;
    case MessageType::kPreVoteAnswer:
      return message<PreVoteAnswer>(in.frame).question != kNoQuestion;
    case MessageType::kLeaseAsk:  // A release may arrive after the change that it was sent for.
      return message<LeaseAsk>(in.frame).releases == 0;
    case MessageType::kLeaseAnswer:
    case MessageType::kSuccessorAsk:
    case MessageType::kSuccessorAnswer:
    case MessageType::kPhase1A:
    case MessageType::kPhase1B:
    case MessageType::kPhase2A:
    case MessageType::kPhase2B:
    case MessageType::kReject:
    case MessageType::kTrimmed:
    case MessageType::kIndexAsk:
      return true;
    default:
      return false;
  }
}

}  // namespace

AcceptorNode::AcceptorNode(const AcceptorNodeOptions& options, const Configuration& configuration,
                           dataplane::Transport& transport, AcceptorLog* log)
    : configuration_(options.addresses.apply(last_kept(configuration, log))),
      options_(options),
      log_(log),
      pool_(acceptor_assemblies(options), options.value_bytes_max),
      port_(transport, options.identity, configuration_, options.value_bytes_max),
      seat_(configuration_, port_,
            log != nullptr ? log->recovered().incarnation : options.incarnation, counters_),
      acceptor_(configuration_, seat_.self(), durable(options.acceptor, log != nullptr), pool_),
      coordinator_(configuration_, seat_.self(), options.coordinator, acceptor_, pool_),
      leadership_(configuration_, acceptor_, coordinator_,
                  log != nullptr ? log->recovered().promised : kNoBallot, *options.clock,
                  options_.feeds),
      admission_(configuration_, port_.identity(), seat_, acceptor_, coordinator_, log,
                 options_.report),
      backup_witness_(configuration_, acceptor_.window(), log, options.acceptor.fingerprint),
      side_roles_(index_reporter_, leadership_, admission_.history(),
                  coordinator_.intake().tick_gate(), clock_witness_, backup_witness_,
                  admission_.level_raise(), requests_, trace_witness_, standby_feed_),
      outbox_({configuration_, acceptor_.window(), seat_, admission_, leadership_, index_reporter_,
               port_, log, options_.feeds}),
      adoption_({configuration_, acceptor_, coordinator_, leadership_, seat_, admission_, outbox_,
                 requests_.joins(), port_, log, pool_, counters_},
                options.addresses) {
  if (options.coordinate) start_election();
  if (log_ != nullptr) {
    acceptor_.restore(log_->recovered());
    admission_.history().check().start();
  } else if (options.incarnation == 0 && configuration_.from != kFirstInstance) {
    // The order of a cluster that is restored from a backup begins after the backup's instance.
    acceptor_.repair().on_trimmed({raw(configuration_.from)}, 0);
  }
  admission_.note_founding();
  port_.set_filter(admission_.founding());
  seat_.resume(acceptor_);
  leadership_.on_configuration(seat_.self());
  admission_.check_level(configuration_);
}

void AcceptorNode::add_counters(dataplane::Registry& registry, const std::string& node) {
  registry.add(node, "stage.acceptor", stage_counters());
  registry.add(node, "acceptor", acceptor_.counters());
  registry.add(node, "coordinator", coordinator_.counters());
  leadership_.add_counters(registry, node);
  registry.add(node, "submit", coordinator_.intake().streams().counters());
  registry.add(node, "port", port_.counters());
  port_.transport().register_counters(registry, node);
  registry.add(node, "node", counters_);
  registry.add(node, "order", figures_);
  registry.add(node, "ordered_ns", coordinator_.intake().ordered_ns());
  if (log_ == nullptr) return;
  log_->add_counters(registry, node);
  registry.add(node, "history", admission_.history().check().counters());
}

std::string AcceptorNode::memory_plan(const AcceptorNodeOptions& options) {
  return memory_plan_line(
             "assembly buffers (retain + feeds + 2 x undecided + proposers + 4 x submit window)",
             acceptor_assemblies(options), options.value_bytes_max) +
         memory_plan_line("submit places (proposers x submit window)",
                          std::uint64_t{options.coordinator.submit.proposers_max} *
                              options.coordinator.submit.window,
                          sizeof(Assembly) + sizeof(Nanos)) +
         memory_plan_line("effects", Effects::kCapacity, sizeof(Outgoing));
}

// --- The turn

int AcceptorNode::wait_descriptor() const {
  // Nobody takes the completions of a failed log, so they would never let the core sleep.
  if (log_ == nullptr || failed()) return port_.transport().wait_descriptor();
  return log_driver_.wait_descriptor();
}

dataplane::PollResult AcceptorNode::poll(Nanos now, std::uint32_t budget) {
  Effects& effects = outbox_.effects();
  backup_witness_.begin_turn(now);
  outbox_.connect_feeds();
  if (failed() || !admission_.check_founding() || (log_ != nullptr && !poll_log(now))) {
    effects.clear();
    outbox_.publish_index();
    Port::release(port_.receive(now));
    return port_.finish_turn(now, {});
  }
  std::uint32_t work = 0;
  bool drained = false;
  while (work < budget && !drained) {
    const std::span<Received> burst = port_.receive(now);
    drained = burst.size() < Port::kBurst;
    if (burst.empty()) break;
    work += static_cast<std::uint32_t>(burst.size());
    for (const Received& in : burst) {
      outbox_.reserve(Effects::kPerStepMax, now);
      handle(in, now);
    }
    Port::release(burst);
    if (log_ != nullptr) {
      outbox_.drain(now);
      log_->submit(now);  // The write overlaps with the proposal's way to the other acceptors.
    }
  }
  if (seat_.is_member()) adoption_.adopt_chosen(now);
  if (!seat_.is_member()) {
    requests_.withhold(now);
    const Nanos log_at = log_driver_.submit(now);
    const Nanos join_at = seat_.ask_to_join(requests_, now, effects);
    if (standing() == Standing::kJoining || seat_.has_id()) outbox_.drain(now);
    effects.clear();
    return port_.finish_turn(now, {work, std::min(log_at, join_at)});
  }
  if (log_ == nullptr) return run_roles(work, drained, now);
  outbox_.reserve(AcceptorAdmission::kHistoryFramesMax, now);
  if (admission_.check_history(now, effects)) return run_roles(work, drained, now);
  outbox_.drain(now);
  seat_.set_settled(acceptor_.storage().settled() && !copy_check().waits());
  if (now >= figures_at_) refresh_figures(now);
  requests_.withhold(now);
  const Nanos check_at = admission_.history().deadline();
  return port_.finish_turn(now, {work, std::min(check_at, log_driver_.submit(now))});
}

/// Passes the log's progress and its reads to the roles. Returns false once the log has failed,
/// because no promise or vote of this node can be trusted then.
bool AcceptorNode::poll_log(Nanos now) {
  const LogProgress& progress = log_driver_.poll(now);
  if (progress.failed) {
    admission_.fail();
    return false;
  }
  Effects& effects = outbox_.effects();
  acceptor_.on_durable(progress, now, effects);
  if (seat_.is_member() && admission_.history().confirmed()) {
    acceptor_.storage().retention().request_checkpoints(progress.full, now, effects);
  }
  outbox_.reserve(Effects::kPerStepMax, now);
  coordinator_.flow().on_log(progress, now);
  coordinator_.intake().retire_replica(now);
  coordinator_.on_durable(now, effects);
  adoption_.on_durable(now);
  leadership_.on_log(progress, log_full(), adoption_.is_writing(), now);
  LogValue value;
  while (true) {
    outbox_.reserve(Effects::kPerStepMax, now);
    if (!log_->next_read(value)) break;
    admission_.history().on_read(value);
    if (!standby_feed_.on_read(value, effects)) acceptor_.repair().on_read(value, effects);
  }
  return true;
}

/// Ends the turn of a member that takes part. `drained` says that no more frames were waiting.
dataplane::PollResult AcceptorNode::run_roles(std::uint32_t work, bool drained, Nanos now) {
  Effects& effects = outbox_.effects();
  outbox_.reserve(Effects::kPerStepMax, now);
  requests_.forward(acceptor_.promised(), now, effects);
  const bool is_raise_due = admission_.has_old_level() && adoption_.is_idle();
  if (is_raise_due) outbox_.reserve(Effects::kPerStepMax, now);
  admission_.raise_level(is_raise_due, now, effects);

  outbox_.reserve(2 * Effects::kPerStepMax, now);
  FlowControl& flow = coordinator_.flow();
  const bool coordinates = !coordinator_.term().idle();
  if (coordinates) flow.on_link(port_.link_to_all());
  outbox_.note_lag(coordinates ? flow.link().silent : !drained, now);
  {
    const UpkeepTimer upkeep(now >= deadline(), counters_);
    // A timeout means nothing while the frame that it waits for may still be unread.
    const bool heard = backlog_.heard(drained);
    if (heard) {
      leadership_.elect(now, effects);
      acceptor_.tick(now, effects);
      outbox_.drain(now);
    }
    coordinator_.tick(now, effects, heard);
    if (now >= figures_at_) refresh_figures(now);
  }

  coordinator_.flush(now, effects);
  outbox_.reserve(Effects::kPerStepMax, now);
  leadership_.keep_role(now, effects);
  outbox_.reserve(2, now);
  seat_.set_settled(acceptor_.storage().settled());
  acceptor_.flush(effects);
  outbox_.drain(now);
  if (now >= standby_feed_.deadline()) [[unlikely]] {
    standby_feed_.send(now, effects);
    outbox_.drain(now);
  }
  if (work != 0) outbox_.publish_index();  // An acceptor outside the ring seldom sends anything.

  const Nanos next = adoption_.is_due() ? now : std::min(deadline(), log_driver_.submit(now));
  dataplane::PollResult turn = port_.finish_turn(now, {work, next});
  if (leadership_.wants_term()) turn.deadline = std::min(turn.deadline, now + kLeaseLookEvery);
  if (flow.waits_for_link() && port_.link_to_all().room_bytes != 0) turn.deadline = now;
  return turn;
}

Nanos AcceptorNode::deadline() const {
  return std::min({acceptor_.deadline(), coordinator_.deadline(), side_roles_.deadline()});
}

void AcceptorNode::refresh_figures(Nanos now) {
  const InstanceWindow& window = acceptor_.window();
  figures_at_ = now + kOrderFiguresEvery;
  backup_witness_.note_accepted(window.accepted_below(), now);
  side_roles_.set_figures(figures_, now);
  figures_[OrderFigure::kDecidedInstance].set(raw(window.chosen_below()) - 1);
  figures_[OrderFigure::kFloorInstance].set(raw(window.trimmed_below()));
  const Route& route = window.slot(Instance{raw(window.chosen_below()) - 1}).route;
  static_assert(kAcceptorsMax < kRouteFigureBase);
  std::uint64_t digits = 0;
  for (std::uint32_t i = 0; i < route.size(); ++i)
    digits = digits * kRouteFigureBase + route.at(i) + 1;
  figures_[OrderFigure::kRoute].set(route.fits(configuration_) ? digits : 0);
  if (log_ == nullptr) return;
  figures_[OrderFigure::kFloorHeldBy].set(raw(acceptor_.storage().retention().blocking_replica()));
  figures_[OrderFigure::kLogFreeBytes].set(log_driver_.progress().space);
  figures_[OrderFigure::kLogFullPercent].set(log_driver_.progress().full);
}

// --- Messages

/// Drops the frames that this node must not act on, and dispatches the others.
void AcceptorNode::handle(const Received& in, Nanos now) {
  const UpkeepTimer upkeep(is_upkeep(in, acceptor_.window()), counters_);
  HistoryWitness& history = admission_.history();
  if (in.type == MessageType::kJoin) adoption_.on_join(in);
  if (log_ != nullptr && !history.admits(in, seat_.is_member(), now, outbox_.effects())) {
    return counters_[NodeCounter::kDropOtherHistory].add();
  }
  if (in.type == MessageType::kConfiguration) return adoption_.on_news(in, now);
  // A removed acceptor may be the only one that knows of its removal, so it tells the others. After
  // a restart it has no id and stays silent.
  const bool removed = standing() == Standing::kRemoved;
  if (!removed || seat_.has_id()) adoption_.compare_epochs(in, now);
  if (removed && seat_.has_id() && in.type == MessageType::kPull) return on_pull(in, now);
  if (!seat_.is_member()) {
    counters_[NodeCounter::kDropNoMember].add();
    // It cannot admit another acceptor that has lost its votes, but it counts it.
    if (in.type == MessageType::kJoin) requests_.joins().note_lost(in.from, now);
    return;
  }
  if (standing() == Standing::kMajorityLost && configuration_.acceptor_index(in.sender())) {
    // An acceptor that was started without its disk may have been started again with it.
    requests_.joins().forget_lost(in.from);
    seat_.judge_majority(requests_, now);
  }
  if (!history.confirmed()) return;
  if (!concerns_votes(in) || adoption_.admits_vote(in, now)) dispatch(in, now);
}

void AcceptorNode::dispatch(const Received& in, Nanos now) {
  Effects& effects = outbox_.effects();
  switch (in.type) {
    case MessageType::kSubmit:
    case MessageType::kSubmitProbe:
      return on_submit(in, now);
    case MessageType::kPhase1A:
      // Only Phase 1 waits for a lease. A proposal at a higher ballot shows that it has ended.
      if (const auto& m = message<Phase1A>(in.frame); acceptor_.would_promise(m)) {
        if (!leadership_.yield_to(Ballot{m.ballot.get()}, now, effects)) return;
        outbox_.reserve(Effects::kPerStepMax, now);
      }
      acceptor_.on_phase1a(in, effects);
      return leadership_.on_promised(now);
    case MessageType::kPhase1B:
      return coordinator_.on_phase1b(in, now, effects);
    case MessageType::kPhase2A: {
      const Ballot ballot{message<Phase2A>(in.frame).ballot.get()};
      leadership_.on_coordinator(in.sender(), ballot, kBusySilence, now);
      return acceptor_.on_phase2a(in, now, effects);
    }
    case MessageType::kPhase2B: {
      const Ballot ballot{message<Phase2B>(in.frame).ballot.get()};
      const bool ends_ring = coordinator_.term().active() && ballot == coordinator_.term().ballot;
      return ends_ring ? coordinator_.on_phase2b(in, now) : acceptor_.on_phase2b(in, now, effects);
    }
    case MessageType::kDecision: {
      const auto& m = message<Decision>(in.frame);
      const Decided decided = from_wire(m.decided);
      leadership_.on_coordinator(in.sender(), decided.ballot, m.within_us * kMicrosecond, now);
      return acceptor_.on_decided(decided, now);
    }
    case MessageType::kReject:
      return coordinator_.on_reject(in, now);
    case MessageType::kPull:
      return on_pull(in, now);
    case MessageType::kValue:
      coordinator_.on_value(in, now, effects);
      acceptor_.on_value(in, now, effects);
      return coordinator_.observe(acceptor_.promised());  // The value may replace a lost proposal.
    case MessageType::kTrimmed:
      log_driver_.on_trimmed(Instance{message<Trimmed>(in.frame).trimmed_below.get()});
      return acceptor_.repair().on_trimmed(message<Trimmed>(in.frame), now);
    case MessageType::kLearnerStatus:
    case MessageType::kHeld:
      return on_learner_report(in, now);
    case MessageType::kJoin:
      if (requests_.on_join(in, seat_.self(), now, effects)) seat_.judge_majority(requests_, now);
      return;
    default:
      if (!side_roles_.on_frame(in, now, effects)) counters_[NodeCounter::kDropNotForUs].add();
  }
}

void AcceptorNode::on_pull(const Received& in, Nanos now) {
  if (message<Pull>(in.frame).kind == static_cast<std::uint8_t>(PullKind::kConfiguration)) {
    ConfigurationNews::tell(in.from, configuration_, outbox_.effects());
    return;
  }
  outbox_.drain(now);  // This makes room for all that was asked for.
  const bool is_backup = log_ != nullptr && in.sender() == kNoNode;
  acceptor_.on_pull(in, outbox_.effects(), is_backup ? log_->kept_from() : kLatest);
  coordinator_.flow().on_pull(in, now);
}

/// A node that does not coordinate redirects the client.
void AcceptorNode::on_submit(const Received& in, Nanos now) {
  if (!coordinator_.term().idle()) {
    coordinator_.intake().on_submit(in, now);
    if (in.type != MessageType::kSubmitProbe) return;
    const auto& probe = message<SubmitProbe>(in.frame);
    // An answer keeps the client from giving up while only the disks are slow.
    if (probe.delivered_below == 0 && coordinator_.waits_for_disks(now)) {
      outbox_.effects().send_now(in.from, MessageType::kSubmitAck, SubmitAck{.epoch = probe.epoch});
    }
    return;
  }
  const Ballot highest = std::max(acceptor_.promised(), coordinator_.term().highest_seen);
  // If the node knows of no other coordinator, it stays silent, and the client tries the next one.
  if (highest == kNoBallot || coordinator_of(highest) == port_.identity().node) {
    counters_[NodeCounter::kDropNoCoordinator].add();
    return;
  }
  counters_[NodeCounter::kRedirects].add();
  const u64le epoch = in.type == MessageType::kSubmit ? message<Submit>(in.frame).value.id.epoch
                                                      : message<SubmitProbe>(in.frame).epoch;
  outbox_.effects().send_now(in.from, MessageType::kSubmitAck,
                             SubmitAck{.epoch = epoch, .ballot = raw(highest)});
}

void AcceptorNode::on_learner_report(const Received& in, Nanos now) {
  const auto learner = configuration_.learner_index(in.sender());
  if (!learner) {
    counters_[NodeCounter::kDropUnknownPeer].add();
    return;
  }
  const std::uint64_t epoch = in.frame.header->sender_epoch;
  if (in.type == MessageType::kHeld) {
    return acceptor_.storage().on_held(*learner, epoch,
                                       Instance{message<Held>(in.frame).below.get()}, now);
  }
  const auto& m = message<LearnerStatus>(in.frame);
  const Instance below{m.delivered_below.get()};
  port_.set_learner_muted(*learner, m.is_muted == 1);
  acceptor_.votes().on_learner_status(*learner, epoch, below, now);
  acceptor_.storage().retention().on_report(*learner, below, m.lacks_state != 0, now,
                                            m.is_losing == 1);
  coordinator_.flow().on_learner_status(*learner,
                                        {.epoch = epoch,
                                         .delivered_below = below,
                                         .holds_state = m.lacks_state == 0,
                                         .is_recovering = m.is_recovering == 1,
                                         .merges = {m.merges, m.cannot_merge == 0}},
                                        now);
  port_.set_laggards(coordinator_.flow().laggards(now));
  coordinator_.intake().finish_move(now);
}

}  // namespace annulus::consensus
