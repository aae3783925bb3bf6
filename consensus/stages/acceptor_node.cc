#include "consensus/stages/acceptor_node.h"

#include <algorithm>
#include <utility>

#include "consensus/wire/clock_messages.h"
#include "consensus/wire/group_feed.h"
#include "consensus/wire/lease_messages.h"
#include "dataplane/defect.h"
#include "dataplane/wait_set.h"

namespace annulus::consensus {
namespace {

/// How often a node that is to run Phase 1 looks whether a lease still binds it.
constexpr Nanos kLeaseLookEvery = kMillisecond;
/// A log that wakes its core still has work that no transfer announces, such as its superblock.
constexpr Nanos kLogLookEvery = 200 * kMicrosecond;

/// Longer values are assembled in a node's own buffers: one for each place that may hold one.
std::uint32_t acceptor_assemblies(const AcceptorNodeOptions& options) {
  const auto feeds = static_cast<std::uint32_t>(options.feeds.size());
  return options.acceptor.retain                     // accepted and kept
         + feeds * GroupFeed::kCapacity              // on their way to a replica
         + 2 * kUndecidedMax                         // arriving, collected by Phase 1, or repaired
         + options.coordinator.submit.proposers_max  // submitted: next of each proposer
         + 4 * options.coordinator.submit.window;    // and further ones
}

constexpr const char* kRemedy =
    ". This happens when their logs were restored from older copies. If that was intended, move "
    "this acceptor's directory away and start it with --join. If not, its log is intact: stop all "
    "nodes and put the newest logs back, or start this acceptor first with one that was not "
    "restored, and then the restored one with --join";

AcceptorOptions durable(AcceptorOptions options, bool durable) {
  options.durable = durable;
  return options;
}

/// With a log, the members that it knows count: the file may be older.
Configuration last_kept(const Configuration& configuration, const AcceptorLog* log) {
  if (log == nullptr || log->recovered().configuration.empty()) return configuration;
  return decode(log->recovered().configuration, configuration);
}

std::uint64_t incarnation_of(const AcceptorNodeOptions& options, const AcceptorLog* log) {
  if (DEFECT(kAmnesiacVotes)) return 0;
  return log != nullptr ? log->recovered().incarnation : options.incarnation;
}

std::uint32_t index_of(const Configuration& configuration, NodeId id, std::uint64_t incarnation) {
  const auto& members = configuration.acceptors;
  const auto self = std::ranges::find_if(members, [&](const Member& each) {
    return incarnation != 0 ? each.incarnation == incarnation : each.id == id;
  });
  return self != members.end() ? static_cast<std::uint32_t>(self - members.begin()) : kAcceptorsMax;
}

std::shared_ptr<dataplane::WaitSet> wait_set_of(const dataplane::Transport& transport,
                                                AcceptorLog* log) {
  if (log == nullptr || transport.wait_descriptor() < 0) return nullptr;
  auto waits = std::make_shared<dataplane::WaitSet>();
  return waits->add(transport.wait_descriptor()) && log->wake_through(waits) ? waits : nullptr;
}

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
      incarnation_(incarnation_of(options, log)),
      self_(index_of(configuration_, options.identity.node, incarnation_)),
      pool_(acceptor_assemblies(options), options.value_bytes_max),
      port_(transport, options.identity, configuration_, options.value_bytes_max),
      acceptor_(configuration_, self_, durable(options.acceptor, log != nullptr), pool_),
      coordinator_(configuration_, self_, options.coordinator, acceptor_, pool_),
      leadership_(configuration_, acceptor_, coordinator_,
                  log != nullptr ? log->recovered().promised : kNoBallot, *options.clock,
                  options_.feeds),
      history_(configuration_, acceptor_, log),
      backup_witness_(configuration_, acceptor_.window(), log, options.acceptor.fingerprint),
      log_(log),
      waits_(wait_set_of(transport, log)) {
  if (options.coordinate) start_election();
  if (log_ != nullptr) {
    acceptor_.restore(log_->recovered());
    history_.check().start();
  } else if (options.incarnation == 0 && configuration_.from != kFirstInstance) {
    // The order of a cluster that is restored from a backup begins after the backup's instance.
    acceptor_.repair().on_trimmed({raw(configuration_.from)}, 0);
  }
  note_founding();
  port_.set_filter(founding_);
  take_place();
  expect_level_of(configuration_);
  board_.publish(configuration_);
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
  registry.add(node, "history", history_.check().counters());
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
  return waits_ != nullptr ? waits_->descriptor() : -1;
}

dataplane::PollResult AcceptorNode::poll(Nanos now, std::uint32_t budget) {
  std::uint32_t work = 0;
  backup_witness_.begin_turn(now);
  port_.feed(feeds_replicas() ? options_.feeds : std::span<GroupFeed* const>());
  if (failed() || !check_founding() || (log_ != nullptr && !poll_log(now))) {
    publish_index();
    Port::release(port_.receive(now));
    return port_.finish_turn(now, {});
  }
  bool drained = false;
  while (work < budget && !drained) {
    const std::span<Received> burst = port_.receive(now);
    drained = burst.size() < Port::kBurst;  // that was all
    if (burst.empty()) break;
    work += static_cast<std::uint32_t>(burst.size());
    for (const Received& in : burst) {
      reserve(Effects::kPerStepMax, now);
      handle(in, now);
    }
    Port::release(burst);
    if (log_ != nullptr) {
      drain(now);
      log_->submit(now);  // at once, while the rest of the ring is still to hear of it
    }
  }
  if (member()) adopt_chosen(now);
  if (!member()) {
    requests_.withhold(now);
    // Both calls have effects, and compilers evaluate arguments in different orders.
    const Nanos log_deadline = submit_log(now);
    return port_.finish_turn(now, {work, std::min(poll_nonmember(now), log_deadline)});
  }
  if (!check_history(now)) {
    requests_.withhold(now);
    return port_.finish_turn(now, {work, std::min(history_.deadline(), submit_log(now))});
  }
  reserve(Effects::kPerStepMax, now);
  requests_.forward(acceptor_.promised(), now, effects_);
  raise_old_level(now);
  reserve(2 * Effects::kPerStepMax, now);
  const bool heard = backlog_.heard(drained);
  bool is_lagging = !drained;
  if (!coordinator_.term().idle()) {
    const dataplane::LinkState link = port_.link_to_all();
    coordinator_.flow().on_link(link);
    is_lagging = link.silent;
  }
  note_lag(is_lagging, now);
  run_timers(heard, now);
  coordinator_.flush(now, effects_);
  reserve(Effects::kPerStepMax, now);
  leadership_.keep_role(now, effects_);
  reserve(2, now);
  if (acceptor_.storage().settled() != settled()) {
    settled_.store(acceptor_.storage().settled(), std::memory_order_relaxed);
  }
  acceptor_.flush(effects_);
  drain(now);
  if (now >= standby_feed_.deadline()) [[unlikely]] {
    standby_feed_.send(now, effects_);
    drain(now);
  }
  if (work != 0) publish_index();  // An acceptor outside the ring seldom sends anything.
  const bool at_once = adopting_ ? !kept_ && acceptor_.storage().marked_durable()
                                 : acceptor_.window().chosen_configuration() != nullptr;
  dataplane::PollResult turn =
      port_.finish_turn(now, {work, at_once ? now : std::min(deadline(), submit_log(now))});
  if (leadership_.wants_term()) turn.deadline = std::min(turn.deadline, now + kLeaseLookEvery);
  if (coordinator_.flow().waits_for_link() && port_.link_to_all().room_bytes != 0)
    turn.deadline = now;
  return turn;
}

/// The coordinator repairs only what a member misses. In a ring, each replica is a hop of its own.
bool AcceptorNode::feeds_replicas() const {
  return member() && !failed() && configuration_.dissemination != Dissemination::kRing;
}

/// An acceptor with a lasting backlog would delay its replicas. A coordinator that nobody answers
/// may have been replaced, and its own heartbeats would hide that from them.
void AcceptorNode::note_lag(bool is_lagging, Nanos now) {
  constexpr Nanos kLagMax = 50 * kMillisecond;
  lagging_since_ = is_lagging ? std::min(lagging_since_, now) : kNever;
  const bool is_lasting = is_lagging && now - lagging_since_ > kLagMax;
  for (GroupFeed* const feed : options_.feeds) {
    if (feed->is_lagging() != is_lasting) feed->set_lagging(is_lasting);
  }
}

/// Gives to the log what is to be kept, and sends the rest.
void AcceptorNode::drain(Nanos now) {
  if (log_ != nullptr) {
    log_->note(acceptor_.window().history().mark());
    log_->append(effects_.keeps());
    for (const LogRead& wanted : effects_.reads()) log_->read(wanted);
    if (effects_.size() == 0) effects_.clear();
  }
  // Reads would be stale if a vote or a decision left before the local replicas could see it.
  if (effects_.size() != 0) publish_index();
  port_.send(now, effects_);
}

void AcceptorNode::publish_index() {
  const bool takes_part = member() && !failed() && history_.confirmed();
  index_reporter_.publish(takes_part ? port_.identity().node : kNoNode,
                          leadership_.lease_ends_us());
}

Nanos AcceptorNode::deadline() const {
  return std::min({acceptor_.deadline(), coordinator_.deadline(), side_roles_.deadline()});
}

// --- The log

/// Starts the pending writes. Returns when the log wants to be polled again.
Nanos AcceptorNode::submit_log(Nanos now) {
  if (log_ == nullptr) return kNever;
  log_->note(acceptor_.window().history().mark());
  log_->trim(acceptor_.window().trimmed_below());
  backup_witness_.note(acceptor_.window().chosen_below(), now);
  log_->submit(now);
  if (backup_witness_.awaits_turn()) return now;
  if (!progress_.busy && acceptor_.storage().writes().idle()) return kNever;
  return waits_ != nullptr ? now + kLogLookEvery : now;
}

/// False once the log has failed: no promise and no vote of this node is worth anything then.
bool AcceptorNode::poll_log(Nanos now) {
  progress_ = log_->poll(now);
  if (progress_.failed) {
    failed_.store(true, std::memory_order_relaxed);
    effects_.clear();
    return false;
  }
  acceptor_.on_durable(progress_, now, effects_);
  if (member() && history_.confirmed()) {
    acceptor_.storage().retention().request_checkpoints(progress_.full, now, effects_);
  }
  reserve(Effects::kPerStepMax, now);
  coordinator_.flow().on_log(progress_, now);
  coordinator_.intake().retire_replica(now);
  coordinator_.on_durable(now, effects_);
  keep_adopted(now);
  leadership_.on_log(progress_, log_full(), adopting_.has_value(), now);
  LogValue value;
  while (true) {
    reserve(Effects::kPerStepMax, now);
    if (!log_->next_read(value)) break;
    history_.on_read(value);
    if (!standby_feed_.on_read(value, effects_)) acceptor_.repair().on_read(value, effects_);
  }
  return true;
}

/// A coordinator that cannot accept cannot propose, and leaves that to the others.
bool AcceptorNode::log_full() const {
  return log_ != nullptr && progress_.space < log_cost(options_.value_bytes_max);
}

/// An acceptor adopts a decided configuration before it counts its instance as chosen, so one that
/// has chosen values and no identity holds older data.
void AcceptorNode::note_founding() {
  // Epoch 0 is only the list of contacts in the config file, which says nothing about any data.
  if (configuration_.epoch > 0) founding_.learn(founding_of(configuration_));
  if (acceptor_.window().chosen_below() > kFirstInstance) founding_.learn(kUnnamedFounding);
}

/// Stops the node and returns false if most acceptors run another founding.
bool AcceptorNode::check_founding() {
  if (founding_.own() == kNoFounding) note_founding();
  if (!founding_.is_outvoted()) return true;
  if (options_.report) options_.report(std::string("has stopped, because ") + kOtherFounding);
  failed_.store(true, std::memory_order_relaxed);
  effects_.clear();
  return false;
}

/// Returns whether the acceptor may take part. One that is refused stops for good.
bool AcceptorNode::check_history(Nanos now) {
  if (log_ == nullptr) return true;
  reserve(HistoryWitness::kFramesPerTickMax * kAcceptorsMax, now);
  history_.tick(port_.identity().node, now, effects_);
  if (const auto other = history_.check().take_conflict(); other && options_.report) {
    options_.report("the acceptor at " + dataplane::to_string(*other) +
                    " holds other commands for the same instances, and is ignored");
  }
  if (history_.confirmed()) return true;
  drain(now);
  settled_.store(acceptor_.storage().settled() && !copy_check().waits(), std::memory_order_relaxed);
  if (now >= figures_at_) refresh_figures(now);
  if (history_.check().refusal() == HistoryCheck::Refusal::kNone) return false;
  if (options_.report)
    options_.report("has stopped, because " + history_.check().describe_refusal() + kRemedy);
  failed_.store(true, std::memory_order_relaxed);
  return false;
}

// --- Timers

void AcceptorNode::run_timers(bool heard, Nanos now) {
  const UpkeepTimer upkeep(now >= deadline(), counters_);
  if (heard) {
    leadership_.elect(now, effects_);
    acceptor_.tick(now, effects_);
    drain(now);
  }
  coordinator_.tick(now, effects_, heard);
  if (now >= figures_at_) refresh_figures(now);
}

void AcceptorNode::refresh_figures(Nanos now) {
  figures_at_ = now + kOrderFiguresEvery;
  backup_witness_.note_accepted(acceptor_.window().accepted_below(), now);
  side_roles_.set_figures(figures_, now);
  figures_[OrderFigure::kDecidedInstance].set(raw(acceptor_.window().chosen_below()) - 1);
  figures_[OrderFigure::kFloorInstance].set(raw(acceptor_.window().trimmed_below()));
  const Route& route =
      acceptor_.window().slot(Instance{raw(acceptor_.window().chosen_below()) - 1}).route;
  static_assert(kAcceptorsMax < kRouteFigureBase);
  std::uint64_t digits = 0;
  for (std::uint32_t i = 0; i < route.size(); ++i)
    digits = digits * kRouteFigureBase + route.at(i) + 1;
  figures_[OrderFigure::kRoute].set(route.fits(configuration_) ? digits : 0);
  if (log_ == nullptr) return;
  figures_[OrderFigure::kFloorHeldBy].set(raw(acceptor_.storage().retention().blocking_replica()));
  figures_[OrderFigure::kLogFreeBytes].set(progress_.space);
  figures_[OrderFigure::kLogFullPercent].set(progress_.full);
}

// --- Messages

/// Whether nodes send this message only because a frame may be lost or a node dead.
bool AcceptorNode::is_upkeep(const Received& in) const {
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
    case MessageType::kDecision:  // one without news is a heartbeat
      return Instance{message<Decision>(in.frame).decided.below.get()} <=
             acceptor_.window().chosen_below();
    default:
      return false;
  }
}

void AcceptorNode::handle(const Received& in, Nanos now) {
  const UpkeepTimer upkeep(is_upkeep(in), counters_);
  if (in.type == MessageType::kJoin) {
    const auto& join = message<Join>(in.frame);
    const std::uint32_t epoch = std::max<std::uint32_t>(join.config_epoch, configuration_.epoch);
    addresses_.on_join(join.incarnation, in.from, epoch);
  }
  if (log_ != nullptr && !history_.admits(in, member(), now, effects_)) {
    return counters_[NodeCounter::kDropOtherHistory].add();
  }
  if (in.type == MessageType::kConfiguration) return on_configuration_news(in, now);
  // A removed acceptor may be the only one that knows of its removal, so it tells the others. After
  // a restart it has no identity and stays silent.
  const bool removed = standing() == Standing::kRemoved;
  if (!removed || named()) news_.on_frame(in, configuration_, true, now, effects_);
  if (removed && named() && in.type == MessageType::kPull) return on_pull(in, now);
  if (!member()) {
    counters_[NodeCounter::kDropNoMember].add();
    // It cannot admit another acceptor that has lost its votes, but it counts it.
    if (in.type == MessageType::kJoin) requests_.joins().note_lost(in.from, now);
    return;
  }
  if (standing() == Standing::kMajorityLost && configuration_.acceptor_index(in.sender())) {
    // An acceptor that was started without its disk may have been started again with it.
    requests_.joins().forget_lost(in.from);
    judge_majority(now);
  }
  if (!history_.confirmed()) return;
  if (!concerns_votes(in) || may_vote(in, now)) take(in, now);
}

/// Whether a frame of Phase 1, of Phase 2, or before an election counts for this node.
bool AcceptorNode::may_vote(const Received& in, Nanos now) {
  if (in.frame.header->config_epoch > configuration_.epoch) {
    adopt_chosen(now);
    if (in.type == MessageType::kTrimmed && passes_over(in, now)) return true;
    if (!member()) return false;  // it has just learned that it was taken out
  } else if (in.type == MessageType::kTrimmed && !acceptor_.storage().settled()) {
    return true;  // of before the configuration that it waits to take part in
  }
  if (!shares_epoch(in, configuration_)) {
    counters_[NodeCounter::kDropOtherEpoch].add();
    return false;
  }
  if (acceptor_.storage().may_take_part() || in.type == MessageType::kTrimmed) return true;
  counters_[NodeCounter::kDropUnsettled].add();
  return false;
}

/// Whether to skip instances that were trimmed under a configuration that this node has only heard
/// of. It never skips an unknown change of members, because it would go on as if there were none.
bool AcceptorNode::passes_over(const Received& in, Nanos now) {
  if (!newer_ || in.frame.header->config_epoch != newer_->epoch) return false;
  const Instance below{message<Trimmed>(in.frame).trimmed_below.get()};
  if (below < newer_->from && newer_->epoch == configuration_.epoch + 1) return true;
  adopt(*newer_, now);
  return false;
}

void AcceptorNode::take(const Received& in, Nanos now) {
  switch (in.type) {
    case MessageType::kSubmit:
    case MessageType::kSubmitProbe:
      return on_submit(in, now);
    case MessageType::kPhase1A:
      return on_phase1a(in, now);
    case MessageType::kPhase1B:
      return coordinator_.on_phase1b(in, now, effects_);
    case MessageType::kPhase2A: {
      const Ballot ballot{message<Phase2A>(in.frame).ballot.get()};
      leadership_.on_coordinator(in.sender(), ballot, kBusySilence, now);
      return acceptor_.on_phase2a(in, now, effects_);
    }
    case MessageType::kPhase2B: {
      const Ballot ballot{message<Phase2B>(in.frame).ballot.get()};
      const bool ends_ring = coordinator_.term().active() && ballot == coordinator_.term().ballot;
      return ends_ring ? coordinator_.on_phase2b(in, now) : acceptor_.on_phase2b(in, now, effects_);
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
      coordinator_.on_value(in, now, effects_);
      acceptor_.on_value(in, now, effects_);
      return coordinator_.observe(acceptor_.promised());  // The value may replace a lost proposal.
    case MessageType::kTrimmed:
      return on_trimmed(message<Trimmed>(in.frame), now);
    case MessageType::kLearnerStatus:
    case MessageType::kHeld:
      return on_learner_report(in, now);
    case MessageType::kJoin:
      if (requests_.on_join(in, self_, now, effects_)) judge_majority(now);
      return;
    default:
      if (!side_roles_.on_frame(in, now, effects_)) counters_[NodeCounter::kDropNotForUs].add();
  }
}

/// Only Phase 1 has to wait for a lease. A proposal at a higher ballot shows that it has ended.
void AcceptorNode::on_phase1a(const Received& in, Nanos now) {
  if (const auto& m = message<Phase1A>(in.frame); acceptor_.would_promise(m)) {
    if (!leadership_.yield_to(Ballot{m.ballot.get()}, now, effects_)) return;
    reserve(Effects::kPerStepMax, now);
  }
  acceptor_.on_phase1a(in, effects_);
  leadership_.on_promised(now);
}

void AcceptorNode::on_trimmed(const Trimmed& trimmed, Nanos now) {
  const Instance below{trimmed.trimmed_below.get()};
  if (log_ != nullptr && below > acceptor_.window().chosen_below()) log_->skip(below);
  if (log_ != nullptr && below > acceptor_.window().trimmed_below()) {
    // These values leave the memory even if the log still has those of earlier ballots.
    log_->keep_for_backup({});
    log_->keep_for_standbys({});
    log_->trim(below);
  }
  acceptor_.repair().on_trimmed(trimmed, now);
}

void AcceptorNode::on_pull(const Received& in, Nanos now) {
  if (message<Pull>(in.frame).kind == static_cast<std::uint8_t>(PullKind::kConfiguration)) {
    ConfigurationNews::tell(in.from, configuration_, effects_);
    return;
  }
  drain(now);  // so that there is room for all that was asked for
  const bool is_backup = log_ != nullptr && in.sender() == kNoNode;
  acceptor_.on_pull(in, effects_, is_backup ? log_->kept_from() : kLatest);
  coordinator_.flow().on_pull(in, now);
}

void AcceptorNode::on_submit(const Received& in, Nanos now) {
  if (!coordinator_.term().idle()) {
    coordinator_.intake().on_submit(in, now);
    if (in.type != MessageType::kSubmitProbe) return;
    const auto& probe = message<SubmitProbe>(in.frame);
    if (probe.delivered_below == 0 && coordinator_.waits_for_disks(now)) {
      effects_.send_now(in.from, MessageType::kSubmitAck, SubmitAck{.epoch = probe.epoch});
    }
    return;
  }
  const Ballot highest = std::max(acceptor_.promised(), coordinator_.term().highest_seen);
  // Whoever knows of no coordinator but itself, and is none, keeps silent: the client tries others.
  if (highest == kNoBallot || coordinator_of(highest) == port_.identity().node) {
    counters_[NodeCounter::kDropNoCoordinator].add();
    return;
  }
  counters_[NodeCounter::kRedirects].add();
  const u64le epoch = in.type == MessageType::kSubmit ? message<Submit>(in.frame).value.id.epoch
                                                      : message<SubmitProbe>(in.frame).epoch;
  effects_.send_now(in.from, MessageType::kSubmitAck,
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

// --- Adopting a configuration

/// A voting acceptor stays in its configuration until it knows what was decided before the next.
/// Otherwise all might have left for one in which none may vote, while the only acceptor that knew
/// the decisions is gone.
void AcceptorNode::on_configuration_news(const Received& in, Nanos now) {
  const Configuration heard = addresses_.apply(decode(in.frame.message, configuration_));
  if (heard.epoch <= configuration_.epoch || !expect_level_of(heard)) return;
  const bool takes_part = member() && acceptor_.storage().settled() && !copy_check().waits();
  if (!takes_part || acceptor_.window().chosen_below() >= heard.from) return adopt(heard, now);
  // An older one than was heard of before may be that of those who are left.
  newer_ = heard;
  acceptor_.repair().set_newer(&*newer_);
}

void AcceptorNode::adopt_chosen(Nanos now) {
  if (newer_ && acceptor_.window().chosen_below() >= newer_->from) adopt(*newer_, now);
  const Slice* bytes = acceptor_.window().chosen_configuration();
  if (bytes == nullptr) return;
  CHECK(valid_configuration(bytes->bytes()));
  adopt(addresses_.apply(decode(bytes->bytes(), configuration_)), now);
}

/// Stops the node and returns false unless it can run the feature level. The initial members' is
/// not judged, since a new cluster leaves it with its first value.
bool AcceptorNode::expect_level_of(const Configuration& members) {
  const VersionSupport& support = port_.identity().support;
  Versions versions = support.newest;  // An acceptor executes no service.
  versions.of[0] = members.versions.level();
  if (members.epoch == 1 || support.includes(versions)) return true;
  if (standing() == Standing::kRemoved || failed_.exchange(true, std::memory_order_relaxed)) {
    return false;
  }
  if (options_.report) {
    options_.report("has stopped, because the cluster " + *support.refusal(versions));
  }
  return false;
}

void AcceptorNode::raise_old_level(Nanos now) {
  const bool is_due =
      !coordinator_.intake().has_least_versions() && !adopting_ && !newer_ &&
      (configuration_.epoch > 1 || acceptor_.window().chosen_below() > kFirstInstance) &&
      acceptor_.window().chosen_configuration() == nullptr;
  if (is_due) reserve(Effects::kPerStepMax, now);
  level_raise_.poll(is_due, now, effects_);
  if (!is_due || !level_raise_.older_member()) return;
  if (!failed_.exchange(true, std::memory_order_relaxed) && options_.report) {
    options_.report("has stopped, because " + dataplane::to_string(*level_raise_.older_member()) +
                    " runs an older release. The cluster " +
                    old_level_advice(configuration_.versions));
  }
}

/// With a log, the configuration is on disk before this node acts under it: else it could come back
/// under an earlier one, whose majorities no longer count.
void AcceptorNode::adopt(const Configuration& next, Nanos now) {
  if (next.epoch <= configuration_.epoch || (adopting_ && next.epoch <= adopting_->epoch)) return;
  if (!expect_level_of(next)) return;
  if (log_ == nullptr) return carry_out(next, now);
  if (DEFECT(kConfigurationNotKept)) return carry_out(next, now);
  adopting_ = next;
  kept_ = false;
  acceptor_.storage().mark(next.from);
  keep_adopted(now);
}

/// The accepts before the configuration must be durable first, because others will ask for them.
void AcceptorNode::keep_adopted(Nanos now) {
  if (!adopting_) return;
  if (kept_) {
    if (acceptor_.storage().promise_durable())
      carry_out(*std::exchange(adopting_, std::nullopt), now);
    return;
  }
  if (!acceptor_.storage().marked_durable()) return;
  Slice bytes = pool_.allocate();
  if (!bytes) return;
  encode(*adopting_, bytes);
  drain(now);
  acceptor_.storage().keep_configuration(bytes, effects_);
  kept_ = true;
}

void AcceptorNode::carry_out(const Configuration& next, Nanos now) {
  drain(now);
  const Configuration before = std::exchange(configuration_, next);
  note_founding();
  if (newer_ && newer_->epoch <= configuration_.epoch) {
    acceptor_.repair().set_newer(nullptr);
    newer_.reset();
  }
  counters_[NodeCounter::kConfigurations].add();
  board_.publish(configuration_);
  // A place may have a new replica now. Those that are muted say so again in their next reports.
  for (std::uint32_t i = 0; i < kLearnersMax; ++i) port_.set_learner_muted(i, false);
  if (standing() == Standing::kJoining) return begin_membership(now);
  if (!member()) return;
  requests_.joins().forget_lost();  // A majority has decided.
  // A node that came has what it asked for, and one that left has to ask again.
  requests_.joins().forget_candidates(before);
  requests_.joins().forget_candidates(configuration_);
  standing_.store(Standing::kMember, std::memory_order_relaxed);
  auto place = configuration_.acceptor_index(port_.identity().node);
  if (DEFECT(kRemovedVotes) && !place) place = self_;
  self_ = place.value_or(kAcceptorsMax);
  if (coordinator_.term().active()) {
    for (const Member& each : before.acceptors) {
      ConfigurationNews::tell(each.endpoint, configuration_, effects_);
    }
    // A new member may have an old one's address, and then hears it twice.
    for (const Member& each : configuration_.acceptors) {
      if (each.incarnation != 0) ConfigurationNews::tell(each.endpoint, configuration_, effects_);
    }
    index_reporter_.publish(kNoNode);  // The roles do not know of the new members yet.
    port_.send(now, effects_);
  }
  if (self_ != kAcceptorsMax) {
    acceptor_.on_configuration(before, self_, now);
    leadership_.on_configuration(self_);
  } else {
    standing_.store(Standing::kRemoved, std::memory_order_relaxed);
  }
  coordinator_.on_configuration(before, self_, now, effects_);
  drain(now);
}

/// At a start, the node resumes as the member that it was, or asks to become one.
void AcceptorNode::take_place() {
  if (self_ != kAcceptorsMax) {
    port_.set_node(configuration_.acceptors[self_].id);
  } else {
    // An acceptor that has promised or accepted was a member once, and never becomes one again.
    const bool spoke =
        acceptor_.promised() != kNoBallot || acceptor_.window().accepted_below() != kFirstInstance;
    standing_.store(incarnation_ != 0 && !spoke ? Standing::kJoining : Standing::kRemoved,
                    std::memory_order_relaxed);
    port_.set_node(kNoNode);
  }
  leadership_.on_configuration(self_);
}

/// Makes a joining node a member if the configuration lists its incarnation.
void AcceptorNode::begin_membership(Nanos now) {
  const auto& members = configuration_.acceptors;
  const auto self = std::ranges::find(members, incarnation_, &Member::incarnation);
  if (self == members.end()) {
    join_at_ = now;  // asks again, now that it knows whom
    return;
  }
  self_ = static_cast<std::uint32_t>(self - members.begin());
  port_.set_node(self->id);
  if (log_ != nullptr && configuration_.base > kFirstInstance) log_->skip(configuration_.base);
  acceptor_.begin(now);
  acceptor_.on_configuration(configuration_, self_, now);
  coordinator_.on_configuration(configuration_, self_, now, effects_);
  leadership_.on_configuration(self_);
  requests_.joins().forget_lost();
  in_vain_.store(false, std::memory_order_relaxed);
  standing_.store(Standing::kMember, std::memory_order_relaxed);
}

/// The turn of a node that is no member. Returns when to be called again.
Nanos AcceptorNode::poll_nonmember(Nanos now) {
  if (standing() == Standing::kRemoved) {
    if (named()) drain(now);
    effects_.clear();
    return kNever;
  }
  if (now >= join_at_) {
    join_at_ = now + JoinRequests::kInterval;
    counters_[NodeCounter::kJoinsAsked].add();
    const Join join{
        incarnation_, configuration_.epoch, static_cast<std::uint8_t>(JoinKind::kAcceptor), {}};
    for (const Member& each : configuration_.acceptors) {
      effects_.send_now(each.endpoint, MessageType::kJoin, join);
    }
    in_vain_.store(!requests_.has_majority_left(false, now), std::memory_order_relaxed);
  }
  drain(now);
  return join_at_;
}

void AcceptorNode::judge_majority(Nanos now) {
  const bool has_majority = requests_.has_majority_left(true, now);
  standing_.store(has_majority ? Standing::kMember : Standing::kMajorityLost,
                  std::memory_order_relaxed);
}

}  // namespace annulus::consensus
