#include "consensus/stages/learner_node.h"

#include <algorithm>

#include "consensus/coordinator/support_poll.h"
#include "consensus/learner/local_replies.h"

namespace annulus::consensus {

LearnerNode::LearnerNode(const LearnerNodeOptions& options, const Configuration& configuration,
                         dataplane::Transport& transport, const Rings& rings)
    : context_(options, configuration, transport, rings) {
  if (options.standby) {
    follower_ = std::make_unique<Follower>(*options.standby, context_.port, context_.learner,
                                           context_.pool);
  }
  if (rings.recovery && !options.client_server) {
    recovery_ = context_.rings.recovery({context_.configuration, context_.self, context_.learner,
                                         checks_.history_check(), *rings.state, rings.deliveries,
                                         context_.pool, context_.founding});
    context_.recovery = recovery_.get();
  }
  checks_.start();
  // The acceptors may remember that it was muted before it restarted.
  if (options.feed != nullptr || options.durable) context_.learner.set_muted(false);
}

LearnerNode::~LearnerNode() { replies_.allow_local_replies(false); }

void LearnerNode::add_counters(dataplane::Registry& registry, const std::string& node) {
  registry.add(node, "stage.learner", stage_counters());
  if (context_.options.client_server) {
    direct_.add_counters(registry, node);
  } else {
    registry.add(node, "learner", context_.learner.counters());
  }
  if (follower_ != nullptr) registry.add(node, "standby", follower_->counters());
  reads_.add_counters(registry, node);
  replies_.add_counters(registry, node);
  checks_.add_counters(registry, node);
  if (storage_stage() != nullptr) {
    registry.add(node, "stage.storage", storage_stage()->stage_counters());
  }
  if (recovery_ != nullptr) recovery_->add_counters(registry, node);
  if (context_.options.feed != nullptr)
    registry.add(node, "feed", context_.options.feed->counters());
  registry.add(node, "port", context_.port.counters());
  context_.port.transport().register_counters(registry, node);
  registry.add(node, "node", context_.counters);
  registry.add(node, "order", figures_);
  native_clients_.add_counters(registry, node);
}

std::string LearnerNode::memory_plan(const LearnerNodeOptions& options) {
  return memory_plan_line(
             "assembly buffers (2 x window + 4 x submit window + 16 queries + 576 reads)",
             ReplicaContext::assemblies(options), options.value_bytes_max) +
         memory_plan_line("effects", Effects::kCapacity, sizeof(Outgoing));
}

dataplane::PollResult LearnerNode::poll(Nanos now, std::uint32_t budget) {
  checks_.check_worker();
  const bool has_stopped = checks_.has_stopped();
  replies_.allow_local_replies(!has_stopped && checks_.may_answer());
  if (has_stopped) return context_.port.finish_turn(now, {poll_stopped(now), kNever});
  const bool is_direct = context_.options.client_server;

  // Replies have a budget of their own. They can leave only as acknowledgements are read.
  const std::uint32_t replies = replies_.send_replies(now, budget);
  is_direct ? direct_.take_proposal(now) : replies_.send_proposal();

  std::uint32_t work = 0;
  bool drained = false;
  while (work < budget && !drained) {
    const std::uint32_t fed =
        sources_.take_from_feed(now, [&](const Received& in) { handle(in, now); });
    const std::span<Received> burst = context_.port.receive(now);
    work += fed + static_cast<std::uint32_t>(burst.size());
    for (Received& in : burst) {
      if (!GroupFeed::carries(in.type) || sources_.forwarder().accept(in, now)) handle(in, now);
    }
    Port::release(burst);
    drained = fed < Port::kBurst && burst.size() < Port::kBurst;
  }
  work += replies;

  if (context_.options.divided && work != 0) follow_partitions(now);
  work += is_direct ? direct_.deliver() : deliveries_.deliver(now);
  if (context_.rings.looks_ahead != nullptr) deliveries_.tell_ahead();

  Nanos deadline = replies_.expire_offers(now);
  if (is_direct) {
    direct_.acknowledge(now);
  } else {
    const dataplane::PollResult ticked = tick(now, drained);
    work += ticked.work;
    deadline = std::min(deadline, ticked.deadline);
  }
  context_.flush(now);
  deadline = std::min({deadline, replies_.expire_listeners(now), sources_.deadline(now)});
  return context_.port.finish_turn(now, {work, deadline});
}

/// Only the port goes on, which answers those who ask for the node's status.
std::uint32_t LearnerNode::poll_stopped(Nanos now) {
  if (context_.options.feed != nullptr) context_.options.feed->close();
  while (context_.rings.replies.front() != nullptr) context_.rings.replies.pop();
  const std::span<Received> burst = context_.port.receive(now);
  const auto work = static_cast<std::uint32_t>(burst.size());
  context_.counters[NodeCounter::kDropNotForUs].add(work);
  Port::release(burst);
  context_.effects.clear();
  return work;
}

/// Handles the frames that a server without replication gets too.
void LearnerNode::handle(const Received& in, Nanos now) {
  const UpkeepTimer upkeep(in.type == MessageType::kValue || in.type == MessageType::kTrimmed,
                           context_.counters);
  if (in.type == MessageType::kListen) return replies_.on_listen(in, now);
  if (in.type == MessageType::kLearnerStatus) return sources_.forwarder().on_request(in, now);
  if (in.type == MessageType::kReplyPull) return replies_.on_reply_pull(in, now);
  if (in.type == MessageType::kBusyAsk) return replies_.on_busy_ask(in, now);
  if (in.type == MessageType::kClientReport) return native_clients_.on_report(in, now);
  if (in.type == MessageType::kTrace) {
    context_.make_room(Effects::kPerStepMax + kLearnersMax, now);
    return context_.traces.on_trace(message<Trace>(in.frame), in.from, now, context_.effects);
  }
  if (!context_.options.client_server) return handle_replicated(in, now);
  in.type == MessageType::kQuery ? reads_.on_query(in, now) : direct_.on_frame(in, now);
}

inline void LearnerNode::handle_replicated(const Received& in, Nanos now) {
  if (in.type != MessageType::kHistoryAnswer && checks_.history_check().conflicts(in)) {
    return context_.counters[NodeCounter::kDropOtherHistory].add();
  }
  if (follower_ != nullptr && follower_->on_frame(in, now, context_.effects)) return;
  news_.on_frame(in, context_.configuration, false, now, context_.effects);
  switch (in.type) {
    case MessageType::kHistoryAnswer:
    case MessageType::kStateHash:
    case MessageType::kSurvivor:
      checks_.on_frame(in, now);
      break;
    case MessageType::kConfiguration:
      adopt(in);
      break;
    case MessageType::kPhase2A:
      sources_.forwarder().pass_on(in, now);
      context_.learner.on_phase2a(in, now);
      break;
    case MessageType::kDecision:
      sources_.forwarder().pass_on(in, now);
      context_.learner.on_decision(in, now);
      break;
    case MessageType::kValue:
      context_.learner.on_value(in, now);
      break;
    case MessageType::kTrimmed:
      context_.learner.on_trimmed(message<Trimmed>(in.frame));
      break;
    case MessageType::kQuery:
    case MessageType::kRead:
    case MessageType::kStaleRead:
      reads_.on_query(in, now);
      break;
    case MessageType::kSubmitAck:  // A replica repeats its proposals until it finds them ordered.
      break;
    case MessageType::kSupportAsk:
      context_.make_room(1, now);
      SupportPoll::answer(in, context_.options.identity.support.newest, context_.effects);
      break;
    case MessageType::kIndexAnswer:
      reads_.on_index_answer(in);
      context_.learner.on_decided(from_wire(message<IndexAnswer>(in.frame).decided));
      break;
    default:
      context_.make_room(Effects::kPerStepMax, now);
      if (recovery_ == nullptr || !recovery_->on_message(in, now, context_.effects)) {
        context_.counters[NodeCounter::kDropNotForUs].add();
      }
  }
}

/// Runs the timers of all parts. `drained` says that no frame was left to receive.
inline dataplane::PollResult LearnerNode::tick(Nanos now, bool drained) {
  const UpkeepTimer upkeep(now >= context_.learner.deadline(), context_.counters);
  const bool heard = backlog_.heard(drained);
  const ReplicaRecovery::Standing own = context_.standing();
  context_.learner.set_lacks_state(context_.learner.behind_log() || own.lacks_state);
  context_.learner.set_recovering(own.is_recovering);
  context_.learner.set_merges(own.merges);
  Nanos deadline = kNever;
  if (follower_ != nullptr) [[unlikely]] {
    deadline = follower_->tick(!own.is_recovering, now, context_.effects);
  } else if (heard && context_.options.feed == nullptr) {
    deadline = sources_.follow_parent(now);
  }
  context_.is_behind = own.is_recovering || context_.learner.catch_up().is_far_behind();
  if (LocalReplies* const local = context_.rings.replies.local())
    local->set_behind(context_.is_behind);
  sources_.join_or_leave_group();
  context_.learner.tick(now, context_.effects, heard);
  deadline = std::min(deadline, tick_recovery(now, heard));
  const dataplane::PollResult local = reads_.take_local_reads(now);
  deadline = std::min({deadline, local.deadline, reads_.serve_reads(now), checks_.tick(now)});
  if (now >= figures_at_) refresh_figures(now);
  return {local.work, deadline};
}

/// Returns when to be called again, also for the learner, which may have been sent elsewhere.
Nanos LearnerNode::tick_recovery(Nanos now, bool heard) {
  if (recovery_ == nullptr) return context_.learner.deadline();
  context_.make_room(Effects::kPerStepMax, now);
  const Nanos deadline = recovery_->tick(now, context_.effects, heard);
  if (const std::optional<std::string>& failure = recovery_->failure()) checks_.refuse(*failure);
  return std::min(deadline, context_.learner.deadline());
}

void LearnerNode::refresh_figures(Nanos now) {
  figures_at_ = now + kOrderFiguresEvery;
  const bool lacks = context_.learner.behind_log() || context_.standing().is_recovering;
  const Instance decided = context_.known_decided_below();
  figures_[OrderFigure::kCoordinator].set(raw(coordinator_of(context_.learner.ballot())));
  figures_[OrderFigure::kDecidedInstance].set(raw(decided) - 1);
  figures_[OrderFigure::kDeliveredInstance].set(raw(context_.learner.delivered_below()) - 1);
  figures_[OrderFigure::kRecovering].set(lacks);
  figures_[OrderFigure::kFallingBehind].set(context_.learner.catch_up().is_losing());
}

/// Replicas drop keys according to the members' partitions, so a mistake in one machine's file must
/// not count. The first configuration counts only once the coordinator has sent the same.
void LearnerNode::adopt(const Received& in) {
  const Configuration next =
      members_seen_by(context_.options.standby, decode(in.frame.message, context_.configuration));
  if (next.epoch > context_.configuration.epoch) {
    context_.counters[NodeCounter::kConfigurations].add();
    context_.configuration = next;
    board_.publish(next);
    checks_.on_configuration();
    reads_.on_configuration();
    sources_.forwarder().on_configuration();
  } else if (in.sender() != coordinator_of(context_.learner.ballot()) ||
             next.learners != context_.configuration.learners) {
    return;
  }
  // No merge waits for a standby, so that one waits for the end and then fetches the result.
  if (!context_.options.divided || checks_.removed() ||
      (context_.options.standby && next.merge.is_under_way()))
    return;
  context_.rings.state->partitions().assign(
      {next.learners[context_.self].partitions, borders_of(next), next.merge});
}

void LearnerNode::follow_partitions(Nanos now) {
  const PartitionBoard& board = context_.rings.state->partitions();
  context_.learner.narrow(board.held());
  if (board.assigned().own != PartitionMask{} || context_.effects.room() == 0) return;
  const auto coordinator =
      context_.configuration.acceptor_index(coordinator_of(context_.learner.ballot()));
  if (coordinator)
    news_.ask(context_.configuration.acceptors[*coordinator].endpoint, now, context_.effects);
}

}  // namespace annulus::consensus
