#include "consensus/stages/acceptor_node.h"

#include <algorithm>

#include "consensus/stages/memory_plan.h"
#include "dataplane/defect.h"

namespace annulus::consensus {
namespace {

/// Longer values are assembled in a node's own buffers: one for each place that may hold one.
std::uint32_t acceptor_assemblies(const AcceptorNodeOptions& options) {
  return options.acceptor.retain                     // accepted and kept
         + 2 * kUndecidedMax                         // coming in, collected by Phase 1, mended
         + options.coordinator.submit.proposers_max  // submitted: next of each proposer
         + 4 * options.coordinator.submit.window;    // and further ones
}

constexpr const char* kRemedy =
    ". This happens when their logs were restored from older copies. If that was intended, move "
    "this "
    "acceptor's directory away and start it with --join. If not, its log is intact: stop all nodes "
    "and put the newest logs back, or start this acceptor first with one that was not restored, "
    "and "
    "then the restored one with --join";

AcceptorOptions durable(AcceptorOptions options, bool durable) {
  options.durable = durable;
  return options;
}

/// With a log, the members that it knows count: the file may be older.
Configuration last_kept(const Configuration& configuration, const AcceptorLog* log) {
  if (log == nullptr || log->recovered().configuration.empty()) return configuration;
  return decode(log->recovered().configuration, configuration);
}

}  // namespace

AcceptorNode::AcceptorNode(const AcceptorNodeOptions& options, const Configuration& configuration,
                           dataplane::Transport& transport, AcceptorLog* log)
    : configuration_(options.addresses.apply(last_kept(configuration, log))),
      options_(options),
      self_(kAcceptorsMax),
      pool_(acceptor_assemblies(options), options.value_bytes_max),
      port_(transport, options.identity, configuration_, options.value_bytes_max),
      acceptor_(configuration_, self_, durable(options.acceptor, log != nullptr), pool_),
      coordinator_(configuration_, self_, options.coordinator, acceptor_, pool_),
      election_(configuration_, self_, log != nullptr ? log->recovered().promised : kNoBallot),
      log_(log),
      start_election_(options.coordinate),
      standing_(Standing::kMember) {
  if (log_ != nullptr) {
    acceptor_.restore(log_->recovered());
    history_check_.start();
  } else if (options.incarnation == 0 && configuration_.from != kFirstInstance) {
    // The order of a cluster that is restored from a backup begins after the backup's instance.
    acceptor_.on_trimmed({raw(configuration_.from)}, 0);
  }
  take_place();
  expect_level_of(configuration_);
  board_.publish(configuration_);
}

/// Gives to the log what is to be kept, and sends the rest.
void AcceptorNode::drain(Nanos now) {
  if (log_ != nullptr) {
    log_->note(acceptor_.history().mark());
    log_->append(effects_.keeps());
    for (const LogRead& wanted : effects_.reads()) log_->read(wanted);
    if (effects_.size() == 0) effects_.clear();
  }
  port_.send(now, effects_);
}

/// Starts what is to be written; when the log wants to be polled again.
Nanos AcceptorNode::submit_log(Nanos now) {
  if (log_ == nullptr) return kNever;
  log_->note(acceptor_.history().mark());
  log_->trim(acceptor_.trimmed_below());
  log_->submit(now);
  return progress_.busy || acceptor_.awaits_log() ? now : kNever;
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
  if (member() && history_check_.confirmed()) acceptor_.ask_to_hold(progress_.full, now, effects_);
  if (effects_.room() < Effects::kPerStepMax) drain(now);
  coordinator_.on_log(progress_, now);
  coordinator_.on_durable(now, effects_);
  keep_adopted(now);
  const bool is_overtaken = adopting_ || !acceptor_.accept_durable(acceptor_.chosen_below() - 1);
  log_stall_.update({progress_.durable, acceptor_.awaits_log(), is_overtaken}, now);
  LogValue value;
  while (true) {
    if (effects_.room() < Effects::kPerStepMax) drain(now);
    if (!log_->next_read(value)) break;
    anchors_.on_read(value);
    acceptor_.on_read(value, effects_);
  }
  return true;
}

/// Returns whether the acceptor may take part. One that is refused stops for good.
bool AcceptorNode::check_history(Nanos now) {
  if (log_ == nullptr) return true;
  if (effects_.room() < kAcceptorsMax) drain(now);
  const Anchor anchor = now >= history_check_.deadline() ? anchors_.own() : Anchor{};
  history_check_.tick(port_.identity().node, anchor, now, effects_);
  if (const auto other = history_check_.take_conflict(); other && options_.report) {
    options_.report("the acceptor at " + dataplane::to_string(*other) +
                    " holds other commands for the same instances, and is ignored");
  }
  if (history_check_.confirmed()) return true;
  drain(now);
  settled_.store(acceptor_.settled(), std::memory_order_relaxed);
  if (now >= figures_at_) renew_figures(now);
  if (history_check_.refusal() == HistoryCheck::Refusal::kNone) return false;
  if (options_.report)
    options_.report("has stopped, because " + history_check_.describe_refusal() + kRemedy);
  failed_.store(true, std::memory_order_relaxed);
  return false;
}

dataplane::PollResult AcceptorNode::poll(Nanos now, std::uint32_t budget) {
  std::uint32_t work = 0;
  if (failed() || (log_ != nullptr && !poll_log(now))) {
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
      if (effects_.room() < Effects::kPerStepMax) drain(now);
      handle(in, now);
    }
    Port::release(burst);
    if (log_ != nullptr) {
      drain(now);
      log_->submit(now);  // at once, while the rest of the ring is still to hear of it
    }
  }
  if (member()) adopt_chosen(now);
  if (!member())
    return port_.finish_turn(now, {work, std::min(poll_stranger(now), submit_log(now))});
  if (!check_history(now)) {
    return port_.finish_turn(now, {work, std::min(history_check_.deadline(), submit_log(now))});
  }
  forward_change(now);
  if (effects_.room() < 2 * Effects::kPerStepMax) drain(now);
  const bool heard = backlog_.heard(drained);
  if (!coordinator_.idle()) coordinator_.on_link(port_.link_to_all());
  keep_up(heard, now);
  coordinator_.flush(now, effects_);
  if (effects_.room() < 2) drain(now);
  if (acceptor_.settled() != settled()) {
    settled_.store(acceptor_.settled(), std::memory_order_relaxed);
  }
  acceptor_.flush(effects_);
  drain(now);
  const bool at_once = adopting_ ? !kept_ && acceptor_.marked_durable()
                                 : acceptor_.chosen_configuration() != nullptr;
  dataplane::PollResult turn =
      port_.finish_turn(now, {work, at_once ? now : std::min(deadline(), submit_log(now))});
  if (coordinator_.waits_for_link() && port_.link_to_all().room_bytes != 0) turn.deadline = now;
  return turn;
}

void AcceptorNode::on_phase1a(const Received& in, Nanos now) {
  acceptor_.on_phase1a(in, effects_);
  coordinator_.observe(acceptor_.promised());  // not the message's: it may have been refused
  election_.on_promised(acceptor_.promised(), now);
}

/// Takes what concerns the check of the history. Returns false for a frame of another history.
bool AcceptorNode::passes_history_check(const Received& in, Nanos now) {
  const bool asks = in.type == MessageType::kHistoryAsk;
  const bool answers = in.type == MessageType::kHistoryAnswer;
  // A replica's question has no anchor. Replicas and clients may be late to hear of new members.
  const bool from_acceptor = answers || in.type == MessageType::kConfiguration ||
                             (asks && message<HistoryAsk>(in.frame).anchor.instance != 0);
  if (in.type == MessageType::kJoin ||
      (from_acceptor && in.frame.header->config_epoch != configuration_.epoch)) {
    history_check_.on_other_members();
  }
  if (answers) {
    const Anchor& anchor = message<HistoryAnswer>(in.frame).anchor;
    history_check_.on_answer(in, now, anchors_.check(anchor, now, effects_));
  } else if (asks && member()) {
    HistoryAnswer answer = acceptor_.history_answer(in);
    const Anchor& anchor = message<HistoryAsk>(in.frame).anchor;
    answer.starting = history_check_.confirmed() ? 0 : 1;
    answer.verdict = static_cast<std::uint8_t>(history_check_.hash_differs(in)
                                                   ? AnchorVerdict::kDiffers
                                                   : anchors_.check(anchor, now, effects_));
    answer.anchor = anchors_.own();
    effects_.send_now(in.from, MessageType::kHistoryAnswer, answer);
  } else if (in.type == MessageType::kValue && acceptor_.contradicted_by(in)) {
    history_check_.on_other_value(in, now);
  }
  if (!history_check_.conflicts(in)) return true;
  counters_[NodeCounter::kDropOtherHistory].add();
  return false;
}

void AcceptorNode::handle(const Received& in, Nanos now) {
  const Upkeep upkeep(is_upkeep(in), counters_);
  if (in.type == MessageType::kJoin) {
    const auto& join = message<Join>(in.frame);
    const std::uint32_t epoch = std::max<std::uint32_t>(join.config_epoch, configuration_.epoch);
    addresses_.on_join(join.incarnation, in.from, epoch);
  }
  if (log_ != nullptr && !passes_history_check(in, now)) return;
  if (in.type == MessageType::kConfiguration) return on_configuration_news(in, now);
  // Who was taken out may be the only one yet who knows: he tells the others, but never again once
  // he has no name.
  const bool removed = standing() == Standing::kRemoved;
  if (!removed || named()) news_.on_frame(in, configuration_, true, now, effects_);
  if (removed && named() && in.type == MessageType::kPull) return on_pull(in, now);
  if (!member()) {
    counters_[NodeCounter::kDropNoMember].add();
    // It cannot help who has lost its votes as well, but counts them.
    if (in.type == MessageType::kJoin) note_lost(in.from, now);
    return;
  }
  if (!history_check_.confirmed() || in.type == MessageType::kHistoryAsk ||
      in.type == MessageType::kHistoryAnswer)
    return;
  if (!concerns_votes(in.type) || may_vote(in, now)) take(in, now);
}

void AcceptorNode::take(const Received& in, Nanos now) {
  const NodeId sender{in.frame.header->sender.get()};
  switch (in.type) {
    case MessageType::kSubmit:
    case MessageType::kSubmitProbe:
      on_submit(in, now);
      break;
    case MessageType::kPhase1A:
      on_phase1a(in, now);
      break;
    case MessageType::kPhase1B:
      coordinator_.on_phase1b(in, now, effects_);
      break;
    case MessageType::kPhase2A: {
      const Ballot ballot{message<Phase2A>(in.frame).ballot.get()};
      coordinator_.observe(ballot);
      election_.on_coordinator(sender, ballot, kBusySilence, now);
      acceptor_.on_phase2a(in, now, effects_);
      break;
    }
    case MessageType::kPhase2B:
      if (coordinator_.active() &&
          Ballot{message<Phase2B>(in.frame).ballot.get()} == coordinator_.ballot()) {
        coordinator_.on_phase2b(in, now);
      } else {
        acceptor_.on_phase2b(in, now, effects_);
      }
      break;
    case MessageType::kDecision:
      on_decision(in, now);
      break;
    case MessageType::kReject:
      coordinator_.on_reject(in, now);
      break;
    case MessageType::kPull:
      on_pull(in, now);
      break;
    case MessageType::kValue:
      coordinator_.on_value(in, now, effects_);
      acceptor_.on_value(in, now, effects_);
      coordinator_.observe(acceptor_.promised());  // it may have stood for a proposal that was lost
      break;
    case MessageType::kTrimmed:
      on_trimmed(message<Trimmed>(in.frame), now);
      break;
    case MessageType::kLearnerStatus:
      on_learner_status(in, now);
      break;
    case MessageType::kIndexAsk:
      acceptor_.on_index_ask(in, effects_);
      break;
    case MessageType::kHeld:
      on_held(in, now);
      break;
    case MessageType::kPreVote:
      election_.on_pre_vote(in, now, effects_);
      break;
    case MessageType::kPreVoteAnswer:
      election_.on_pre_vote_answer(in, now);
      break;
    default:
      if (!take_request(in, now)) counters_[NodeCounter::kDropNotForUs].add();
      break;
  }
}

void AcceptorNode::on_decision(const Received& in, Nanos now) {
  const auto& m = message<Decision>(in.frame);
  const Decided decided = from_wire(m.decided);
  coordinator_.observe(decided.ballot);
  election_.on_coordinator(NodeId{in.frame.header->sender.get()}, decided.ballot,
                           m.within_us * kMicrosecond, now);
  acceptor_.on_decided(decided, now);
}

void AcceptorNode::on_trimmed(const Trimmed& trimmed, Nanos now) {
  const Instance below{trimmed.trimmed_below.get()};
  if (log_ != nullptr && below > acceptor_.chosen_below()) log_->skip(below);
  acceptor_.on_trimmed(trimmed, now);
}

void AcceptorNode::on_pull(const Received& in, Nanos now) {
  if (message<Pull>(in.frame).kind == static_cast<std::uint8_t>(PullKind::kConfiguration)) {
    ConfigurationNews::tell(in.from, configuration_, effects_);
    return;
  }
  drain(now);  // so that there is room for all that was asked for
  acceptor_.on_pull(in, effects_);
}

void AcceptorNode::on_submit(const Received& in, Nanos now) {
  if (!coordinator_.idle()) {
    coordinator_.on_submit(in, now);
    return;
  }
  const Ballot highest = std::max(acceptor_.promised(), coordinator_.highest_seen());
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

void AcceptorNode::add_counters(dataplane::Registry& registry, const std::string& node) {
  registry.add(node, "stage.acceptor", stage_counters());
  registry.add(node, "acceptor", acceptor_.counters());
  registry.add(node, "coordinator", coordinator_.counters());
  registry.add(node, "election", election_.counters());
  registry.add(node, "submit", coordinator_.submit_counters());
  registry.add(node, "port", port_.counters());
  port_.transport().register_counters(registry, node);
  registry.add(node, "node", counters_);
  registry.add(node, "order", figures_);
  registry.add(node, "ordered_ns", coordinator_.ordered_ns());
  if (log_ == nullptr) return;
  log_->add_counters(registry, node);
  registry.add(node, "history", history_check_.counters());
}

std::string AcceptorNode::memory_plan(const AcceptorNodeOptions& options) {
  return memory_plan_line(
             "assembly buffers (retain + 2 x undecided + proposers + 4 x submit window)",
             acceptor_assemblies(options), options.value_bytes_max) +
         memory_plan_line("submit places (proposers x submit window)",
                          std::uint64_t{options.coordinator.submit.proposers_max} *
                              options.coordinator.submit.window,
                          sizeof(Assembly) + sizeof(Nanos)) +
         memory_plan_line("effects", Effects::kCapacity, sizeof(Outgoing));
}

}  // namespace annulus::consensus

namespace annulus::dataplane {

template <>
const std::array<const char*, static_cast<std::size_t>(consensus::NodeCounter::kCount)>
    CounterNames<consensus::NodeCounter>::names = {
        "redirects",          "drop_no_coordinator",      "drop_not_for_us",
        "drop_unknown_peer",  "drop_no_member",           "drop_other_epoch",
        "drop_unsettled",     "configurations",           "joins_asked",
        "joins_seen",         "changes_refused",          "replies_sent",
        "queries_received",   "drop_query_no_memory",     "proposals_sent",
        "drop_proposal",      "drop_query_without_state", "upkeep_cycles",
        "drop_other_history", "drop_unconfirmed_reply"};

}  // namespace annulus::dataplane
