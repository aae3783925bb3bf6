// What keeps an acceptor's node going rather than orders: the timers of its roles, and what nodes
// tell each other because something may be lost or dead. Its cycles are counted apart.
#include <algorithm>

#include "consensus/stages/acceptor_node.h"

namespace annulus::consensus {

/// Timers. What is sent anyway goes out with it.
void AcceptorNode::keep_up(bool heard, Nanos now) {
  const Upkeep upkeep(now >= deadline(), counters_);
  if (heard) {
    elect(now);
    acceptor_.tick(now, effects_);
    drain(now);
  }
  coordinator_.tick(now, effects_, heard);
  if (now >= figures_at_) renew_figures(now);
}

void AcceptorNode::renew_figures(Nanos now) {
  figures_at_ = now + kOrderFiguresEvery;
  const bool leads = coordinator_.active();
  const NodeId coordinator = leads ? port_.identity().node : election_.coordinator(now);
  figures_[OrderFigure::kCoordinator].set(raw(coordinator));
  figures_[OrderFigure::kCoordinates].set(leads);
  figures_[OrderFigure::kDecidedInstance].set(raw(acceptor_.chosen_below()) - 1);
  figures_[OrderFigure::kFloorInstance].set(raw(acceptor_.trimmed_below()));
  figures_[OrderFigure::kLogFreeBytes].set(progress_.space);
  figures_[OrderFigure::kLogFullPercent].set(progress_.full);
  figures_[OrderFigure::kFloorHeldBy].set(raw(acceptor_.floor_held_by()));
  figures_[OrderFigure::kLogStalledSeconds].set(log_stall_.duration() / kSecond);
}

void LearnerNode::renew_figures(Nanos now) {
  figures_at_ = now + kOrderFiguresEvery;
  const bool lacks = learner_.behind_log() || standing().is_recovering;
  const Instance decided = std::max(learner_.decided_below(), learner_.delivered_below());
  figures_[OrderFigure::kCoordinator].set(raw(coordinator_of(learner_.ballot())));
  figures_[OrderFigure::kDecidedInstance].set(raw(decided) - 1);
  figures_[OrderFigure::kDeliveredInstance].set(raw(learner_.delivered_below()) - 1);
  figures_[OrderFigure::kRecovering].set(lacks);
}

Nanos AcceptorNode::deadline() const {
  return std::min({acceptor_.deadline(), coordinator_.deadline(), election_.deadline(), change_at_,
                   history_check_.deadline()});
}

/// What nodes tell each other only because something may be lost or dead.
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
      return true;
    case MessageType::kDecision:  // one without news is a heartbeat
      return Instance{message<Decision>(in.frame).decided.below.get()} <= acceptor_.chosen_below();
    default:
      return false;
  }
}

/// Who cannot accept cannot propose: a coordinator whose log is full leaves that to the others.
bool AcceptorNode::log_full() const {
  return log_ != nullptr && progress_.space < log_cost(options_.value_bytes_max);
}

void AcceptorNode::elect(Nanos now) {
  const bool able = !log_full() && !log_stall_.must_yield() && acceptor_.settled() &&
                    now >= coordinator_.yields_until();
  if (!able && !coordinator_.idle()) coordinator_.resign();
  const bool missed = election_.tick(!coordinator_.idle(), now, effects_, able);
  if ((!std::exchange(start_election_, false) && !missed) || !able) return;
  coordinator_.start(now, effects_);
  election_.on_promised(coordinator_.ballot(), now);
}

void AcceptorNode::on_learner_status(const Received& in, Nanos now) {
  const auto learner = configuration_.learner_index(NodeId{in.frame.header->sender.get()});
  if (!learner) {
    counters_[NodeCounter::kDropUnknownPeer].add();
    return;
  }
  const auto& m = message<LearnerStatus>(in.frame);
  const Instance below{m.delivered_below.get()};
  const std::uint64_t epoch = in.frame.header->sender_epoch;
  acceptor_.on_learner_status(*learner, epoch, below, now);
  acceptor_.loading_replicas().on_report(*learner, below, m.lacks_state != 0, now);
  coordinator_.on_learner_status(*learner, epoch, below, m.lacks_state == 0, now,
                                 {m.merges, m.cannot_merge == 0});
  coordinator_.finish_move(now);
}

void AcceptorNode::on_held(const Received& in, Nanos now) {
  const auto learner = configuration_.learner_index(NodeId{in.frame.header->sender.get()});
  if (!learner) {
    counters_[NodeCounter::kDropUnknownPeer].add();
    return;
  }
  acceptor_.on_held(*learner, in.frame.header->sender_epoch,
                    Instance{message<Held>(in.frame).below.get()}, now);
}

}  // namespace annulus::consensus

namespace annulus::dataplane {

template <>
const std::array<const char*, static_cast<std::size_t>(consensus::OrderFigure::kCount)>
    CounterNames<consensus::OrderFigure>::names = {
        "coordinator",   "coordinates",        "decided_instance", "delivered_instance",
        "recovering",    "floor_instance",     "log_free_bytes",   "log_full_percent",
        "floor_held_by", "log_stalled_seconds"};

}  // namespace annulus::dataplane
