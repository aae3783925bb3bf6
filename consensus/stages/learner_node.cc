#include "consensus/stages/learner_node.h"

#include <algorithm>

#include "consensus/coordinator/support_poll.h"
#include "consensus/learner/local_replies.h"
#include "consensus/wire/busy_messages.h"

namespace annulus::consensus {
namespace {

constexpr std::uint32_t kProposedAhead = 8;
/// A replica that is further behind the decisions leaves the reads of its process to others.
constexpr std::uint64_t kLocalLagMax = 2 * std::uint64_t{kUndecidedMax};
constexpr const char* kRefusedRemedy =
    ". This happens when their logs were restored from older copies. If that was intended, move "
    "this replica's directory away and start it again. If not, its checkpoint is intact: stop all "
    "nodes and put the newest logs back";
constexpr const char* kDivergedRemedy =
    ". Stop it, move its directory away if it has one, and start it again to rebuild its state. If "
    "only the hashes of a service are wrong, verify_state = false in [process] turns the check off";

std::uint32_t learner_assemblies(const LearnerNodeOptions& options) {
  return 2 * options.learner.window  // undelivered, and with the worker
         + 4 * options.submit.window + PendingQueries::kCapacity + ReadIndex::kBatchesMax +
         ReadIndex::kStaleMax;
}

std::uint32_t learner_index(const Configuration& configuration, NodeId id) {
  const auto index = configuration.learner_index(id);
  CHECK(index.has_value());
  return *index;
}

/// A cluster that is born with an identity delivers it before any other value.
void note_older_data(Learner& learner, FoundingFilter& founding) {
  if (founding.own() == kNoFounding && learner.history().mark().below > kFirstInstance) {
    founding.learn(kUnnamedFounding);
  }
}

}  // namespace

LearnerNode::LearnerNode(const LearnerNodeOptions& options, const Configuration& configuration,
                         dataplane::Transport& transport, const Rings& rings)
    : options_(options),
      configuration_(members_seen_by(options.standby, configuration)),
      self_(learner_index(configuration_, options.identity.node)),
      pool_(learner_assemblies(options), options.value_bytes_max),
      port_(transport, options.identity, configuration_, options.value_bytes_max),
      learner_(configuration_, self_, options.learner, pool_),
      direct_(options.submit, pool_),
      reads_(configuration_, options.identity.epoch),
      rings_(rings) {
  if (options.standby) {
    follower_ = std::make_unique<Follower>(*options.standby, port_, learner_, pool_);
  }
  if (rings_.recovery && !options.client_server) {
    recovery_ = rings_.recovery({configuration_, self_, learner_, history_check_, *rings_.state,
                                 rings_.deliveries, pool_, founding_});
  }
  note_older_data(learner_, founding_);
  if (founding_.own() == kNoFounding) founding_.learn(options.founding);
  founding_.learn(configuration_.founding);
  founding_.learn_from_frames();
  port_.set_filter(founding_);
  if (options.durable && !options.client_server) history_check_.start();
  if (configuration_.epoch > 1) expect_support(configuration_.versions);
  if (options_.feed != nullptr && options_.lease_clock != nullptr) {
    lease_.emplace(options_.feed->index_board(), *options_.lease_clock);
  }
  // The acceptors may remember that it was muted before it restarted.
  if (options_.feed != nullptr || options_.durable) learner_.set_muted(false);
}

LearnerNode::~LearnerNode() {
  allow_local_replies(false);
  if (options_.feed != nullptr) options_.feed->close();
  // Another node may follow on this transport.
  if (learner_.is_muted()) port_.transport().mute_groups(false);
}

void LearnerNode::add_counters(dataplane::Registry& registry, const std::string& node) {
  registry.add(node, "stage.learner", stage_counters());
  if (options_.client_server) {
    registry.add(node, "submit", direct_.counters());
  } else {
    registry.add(node, "learner", learner_.counters());
  }
  if (follower_ != nullptr) registry.add(node, "standby", follower_->counters());
  registry.add(node, "read_index", reads_.counters());
  registry.add(node, "hints", hints_.counters());
  if (options_.durable) registry.add(node, "history", history_check_.counters());
  registry.add(node, "comparison", comparison_.counters());
  if (storage_stage() != nullptr) {
    registry.add(node, "stage.storage", storage_stage()->stage_counters());
  }
  if (recovery_ != nullptr) recovery_->add_counters(registry, node);
  if (options_.feed != nullptr) registry.add(node, "feed", options_.feed->counters());
  registry.add(node, "port", port_.counters());
  port_.transport().register_counters(registry, node);
  registry.add(node, "node", counters_);
  registry.add(node, "order", figures_);
  native_clients_.add_counters(registry, node);
}

std::string LearnerNode::memory_plan(const LearnerNodeOptions& options) {
  return memory_plan_line(
             "assembly buffers (2 x window + 4 x submit window + 16 queries + 576 reads)",
             learner_assemblies(options), options.value_bytes_max) +
         memory_plan_line("effects", Effects::kCapacity, sizeof(Outgoing));
}

// --- The turn

dataplane::PollResult LearnerNode::poll(Nanos now, std::uint32_t budget) {
  if (rings_.state != nullptr && rings_.state->corrupt()) {
    stop(Stop::kDiverged,
         "its state does not match the hash that it has maintained while executing. Either its "
         "memory is faulty, or a service changes its state without updating its hash");
  }
  if (const Versions* const lacked =
          rings_.state != nullptr ? rings_.state->unsupported() : nullptr) {
    expect_support(*lacked);
  }
  const bool has_stopped = removed() || refused() || diverged();
  allow_local_replies(!has_stopped && may_answer());
  if (has_stopped) return port_.finish_turn(now, {poll_stopped(now), kNever});
  // Replies have a budget of their own. They can leave only as acknowledgements are read.
  const std::uint32_t replies = send_replies(now, budget);
  send_proposals(now);
  std::uint32_t work = 0;
  bool drained = false;
  while (work < budget && !drained) {
    const std::uint32_t fed = options_.feed == nullptr ? 0 : take_from_feed(now);
    const std::span<Received> burst = port_.receive(now);
    work += fed + static_cast<std::uint32_t>(burst.size());
    for (Received& in : burst) {
      if (!GroupFeed::carries(in.type) || forwarder_.accept(in, now)) handle(in, now);
    }
    Port::release(burst);
    drained = fed < Port::kBurst && burst.size() < Port::kBurst;  // that was all
  }
  work += replies;
  if (options_.divided && work != 0) follow_partitions(now);
  work += deliver(now);
  if (rings_.looks_ahead != nullptr) tell_ahead();
  Nanos deadline = offered_.expire(now);
  if (options_.client_server) {
    direct_.flush(make_ballot(0, options_.identity.node), now, effects_);
  } else {
    const UpkeepTimer upkeep(now >= learner_.deadline(), counters_);
    const bool heard = backlog_.heard(drained);
    const ReplicaRecovery::Standing own = standing();
    learner_.set_lacks_state(learner_.behind_log() || own.lacks_state);
    learner_.set_recovering(own.is_recovering);
    learner_.set_merges(own.merges);
    if (follower_ != nullptr) [[unlikely]] {
      deadline = std::min(deadline, follower_->tick(!own.is_recovering, now, effects_));
    } else if (heard && options_.feed == nullptr) {
      deadline = std::min(deadline, follow_parent(now));
    }
    note_backlog(own.is_recovering);
    learner_.tick(now, effects_, heard);
    deadline = std::min(deadline, tick_recovery(now, heard));
    const dataplane::PollResult local = take_local_reads(now);
    work += local.work;
    deadline = std::min({deadline, local.deadline, serve_reads(now), run_checks(now)});
    if (now >= figures_at_) refresh_figures(now);
  }
  port_.send(now, effects_);
  deadline = std::min({deadline, hints_.tick(now), feed_watch_.deadline(now)});
  return port_.finish_turn(now, {work, deadline});
}

/// Handles up to a burst of frames.
std::uint32_t LearnerNode::take_from_feed(Nanos now) {
  std::uint32_t taken = 0;
  for (; taken < Port::kBurst; ++taken) {
    const Received* const in = options_.feed->front();
    if (in == nullptr) break;
    if (founding_.admits(*in, now)) {
      feed_watch_.on_frame(*in, now);
      handle(*in, now);
    }
    options_.feed->pop();
  }
  const std::uint64_t repaired = learner_.counters()[LearnerCounter::kValuesRepaired].get();
  feed_watch_.update(options_.feed->is_lagging(), repaired, now);
  return taken;
}

/// A learner that is far behind would only drop what its parent passes on.
Nanos LearnerNode::follow_parent(Nanos now) {
  if (effects_.room() == 0) port_.send(now, effects_);
  const bool wants_frames = !learner_.catch_up().is_far_behind();
  return forwarder_.tick(wants_frames ? coordinator_of(learner_.ballot()) : kNoNode,
                         learner_.counters()[LearnerCounter::kValuesRepaired].get(), now, effects_);
}

/// A learner that is far behind has to drop new proposals, which would only crowd out the values
/// that it pulls from the logs. So it leaves the group, as one that is fed does.
void LearnerNode::note_backlog(bool is_recovering) {
  is_behind_ = is_recovering || learner_.catch_up().is_far_behind();
  if (LocalReplies* const local = rings_.replies.local()) local->set_behind(is_behind_);
  const bool may_leave = options_.durable && configuration_.dissemination != Dissemination::kRing;
  const bool is_muted =
      is_fed() || forwarder_.is_supplied() || (may_leave && learner_.can_pull_backlog());
  if (is_muted == learner_.is_muted()) return;
  port_.transport().mute_groups(is_muted);
  learner_.set_muted(is_muted);
}

/// Only the port goes on, which answers those who ask for the node's status.
std::uint32_t LearnerNode::poll_stopped(Nanos now) {
  if (options_.feed != nullptr) options_.feed->close();
  while (rings_.replies.front() != nullptr) rings_.replies.pop();
  const std::span<Received> burst = port_.receive(now);
  const auto work = static_cast<std::uint32_t>(burst.size());
  counters_[NodeCounter::kDropNotForUs].add(work);
  Port::release(burst);
  effects_.clear();
  return work;
}

void LearnerNode::handle(const Received& in, Nanos now) {
  const UpkeepTimer upkeep(in.type == MessageType::kValue || in.type == MessageType::kTrimmed,
                           counters_);
  if (in.type == MessageType::kListen) {
    hints_.on_listen(in.from, message<Listen>(in.frame), now);
    return send_hints(now);
  }
  if (in.type == MessageType::kLearnerStatus) return forwarder_.on_request(in, now);
  if (in.type == MessageType::kReplyPull) return on_reply_pull(in, now);
  if (in.type == MessageType::kBusyAsk) return on_busy_ask(in, now);
  if (in.type == MessageType::kClientReport) return native_clients_.on_report(in, now);
  if (in.type == MessageType::kTrace) return on_trace(in, now);
  if (options_.client_server) {
    if (in.type == MessageType::kSubmit) direct_.on_submit(in, now);
    if (in.type == MessageType::kSubmitProbe) direct_.on_probe(in, now);
    if (in.type == MessageType::kQuery) on_query(in, now);
    return;
  }
  if (in.type != MessageType::kHistoryAnswer && history_check_.conflicts(in)) {
    return counters_[NodeCounter::kDropOtherHistory].add();
  }
  if (follower_ != nullptr && follower_->on_frame(in, now, effects_)) return;
  news_.on_frame(in, configuration_, false, now, effects_);
  switch (in.type) {
    case MessageType::kHistoryAnswer:
      history_check_.on_answer(in, now);
      break;
    case MessageType::kStateHash:
      // A replica that is ahead of all decisions may hold another history, and is refused soon.
      if (Instance{message<StateHash>(in.frame).from.get()} <
          std::max(learner_.decided_below(), learner_.delivered_below()))
        comparison_.on_peer(in);
      break;
    case MessageType::kSurvivor:
      return comparison_.on_survivor(NodeId{message<Survivor>(in.frame).replica.get()});
    case MessageType::kConfiguration:
      adopt(in);
      break;
    case MessageType::kPhase2A:
      forwarder_.pass_on(in, now);
      learner_.on_phase2a(in, now);
      break;
    case MessageType::kDecision:
      forwarder_.pass_on(in, now);
      learner_.on_decision(in, now);
      break;
    case MessageType::kValue:
      learner_.on_value(in, now);
      break;
    case MessageType::kTrimmed:
      learner_.on_trimmed(message<Trimmed>(in.frame));
      break;
    case MessageType::kQuery:
    case MessageType::kRead:
    case MessageType::kStaleRead:
      on_query(in, now);
      break;
    case MessageType::kSupportAsk:
      if (effects_.room() == 0) port_.send(now, effects_);
      SupportPoll::answer(in, options_.identity.support.newest, effects_);
      break;
    case MessageType::kIndexAnswer:
      reads_.on_answer(in);
      learner_.on_decided(from_wire(message<IndexAnswer>(in.frame).decided));
      break;
    default:
      if (effects_.room() < Effects::kPerStepMax) port_.send(now, effects_);
      if (recovery_ == nullptr || !recovery_->on_message(in, now, effects_)) {
        counters_[NodeCounter::kDropNotForUs].add();
      }
  }
}

/// Returns when to be called again, also for the learner, which may have been sent elsewhere.
Nanos LearnerNode::tick_recovery(Nanos now, bool heard) {
  if (recovery_ == nullptr) return learner_.deadline();
  if (effects_.room() < Effects::kPerStepMax) port_.send(now, effects_);
  const Nanos deadline = recovery_->tick(now, effects_, heard);
  if (const std::optional<std::string>& failure = recovery_->failure()) {
    if (options_.report) options_.report(*failure);
    stop_.store(Stop::kRefused, std::memory_order_relaxed);
  }
  return std::min(deadline, learner_.deadline());
}

void LearnerNode::refresh_figures(Nanos now) {
  figures_at_ = now + kOrderFiguresEvery;
  const bool lacks = learner_.behind_log() || standing().is_recovering;
  const Instance decided = std::max(learner_.decided_below(), learner_.delivered_below());
  figures_[OrderFigure::kCoordinator].set(raw(coordinator_of(learner_.ballot())));
  figures_[OrderFigure::kDecidedInstance].set(raw(decided) - 1);
  figures_[OrderFigure::kDeliveredInstance].set(raw(learner_.delivered_below()) - 1);
  figures_[OrderFigure::kRecovering].set(lacks);
  figures_[OrderFigure::kFallingBehind].set(learner_.catch_up().is_losing());
}

// --- To the workers

std::uint32_t LearnerNode::deliver(Nanos now) {
  if (options_.client_server) return deliver_directly(rings_.deliveries.room());
  if (!learner_.next_chosen()) return 0;
  std::uint32_t delivered = 0;
  for (Delivery delivery; recovery_ ? recovery_->has_room() : rings_.deliveries.room() > 0;
       ++delivered) {
    if (!next_learned(delivery)) return delivered;
    delivery.may_race = may_race(delivery);
    traces_.on_delivered(Timeline::Kind::kOrdered, delivery, now);
    recovery_ ? recovery_->take(std::move(delivery))
              : CHECK(rings_.deliveries.push(std::move(delivery)));
  }
  learner_.count_back_pressure();
  return delivered;
}

/// A worker with a backlog of deliveries has no time to speculate.
void LearnerNode::tell_ahead() {
  if (!rings_.looks_ahead->load(std::memory_order_relaxed) || !current()) return;
  const std::uint32_t backlog_max = std::min(kProposedAhead, rings_.deliveries.capacity() / 2);
  for (Delivery delivery;
       rings_.deliveries.size() < backlog_max && learner_.next_proposed(delivery);) {
    delivery.may_race = may_race(delivery);
    rings_.deliveries.push(std::move(delivery));
  }
}

/// Unless the state is divided, a reply does not say which partitions it is for.
bool LearnerNode::may_race(const Delivery& delivery) const {
  if (!options_.races) return false;
  if (!options_.divided && !contains(options_.learner.partitions, delivery.value.mask))
    return false;
  return !is_behind_ && !delivery.is_replayed && may_answer() &&
         learner_.decided_below() <= delivery.instance + kRaceBacklogMax &&
         rings_.deliveries.size() <= kRaceBacklogMax;
}

/// The next value for the worker. It skips changes of members, because a replica that got here with
/// another's state cannot tell whether one was overtaken; it learns the members from the acceptors
/// instead. Only the versions in a change concern the worker.
bool LearnerNode::next_learned(Delivery& delivery) {
  while (learner_.next(delivery)) {
    if (!delivery.value.membership()) return true;
    // The frames that decide an identity do not carry it yet, and a checkpoint must not lack it.
    founding_.learn(founding_in(delivery.bytes.bytes()));
    if (versions_in(delivery.bytes.bytes()) != Versions{}) return true;
  }
  return false;
}

std::uint32_t LearnerNode::deliver_directly(std::uint32_t room) {
  for (std::uint32_t delivered = 0; delivered < room; ++delivered) {
    const SubmitStreams::Ready* ready = direct_.front();
    if (ready == nullptr) return delivered;
    CHECK(rings_.deliveries.push(
        {DeliveryKind::kDirect, direct_next_, ready->value, ready->bytes, ready->received}));
    ++direct_next_;
    direct_.pop();
  }
  learner_.count_back_pressure();
  return room;
}

/// Takes a fragment of a query or of a batch of reads.
void LearnerNode::on_query(const Received& in, Nanos now) {
  const bool reads = in.type != MessageType::kQuery;
  if (!reads) counters_[NodeCounter::kQueriesReceived].add();
  const auto& m = message<Query>(in.frame);
  if (!standing().takes_queries || (reads && !(current() && is_served()))) {
    counters_[NodeCounter::kDropQueryWithoutState].add();
    // The client would take silence for a slow read, and not ask again for a long time.
    if (!reads && m.fragment.index == 0) {
      if (effects_.room() == 0) port_.send(now, effects_);
      effects_.send_now(in.from, MessageType::kQueryDone, QueryDone{m.value.id});
    }
    return;
  }
  const Value value = from_wire(m.value);
  PendingQueries::Entry& query = queries_.find_or_start(value);
  const AssemblyOutcome outcome = query.assembly.add(value, from_wire(m.fragment), in.frame.payload,
                                                     in.frame.header->payload_hash, pool_);
  if (outcome == AssemblyOutcome::kNoMemory) counters_[NodeCounter::kDropQueryNoMemory].add();
  if (outcome != AssemblyOutcome::kComplete) return;
  if (reads) {
    const bool is_stale = in.type == MessageType::kStaleRead;
    const Instance from{is_stale ? message<StaleRead>(in.frame).from.get() : 0};
    add_reads({value, query.assembly.bytes(), is_stale ? std::max(from, kFirstInstance) : from},
              now);
  } else {
    Delivery delivery{DeliveryKind::kQuery, Instance{}, value, query.assembly.bytes(), now};
    traces_.on_delivered(Timeline::Kind::kQuery, delivery, now);
    // A full ring drops the query: the client will ask again.
    rings_.deliveries.push(std::move(delivery));
  }
  query = {};
}

void LearnerNode::add_reads(const LocalReads::Batch& batch, Nanos now) {
  if (batch.stale_from == Instance{}) return reads_.add(batch.value, batch.bytes, now);
  // A replica that has just started, or gone back to a checkpoint, may have a very old state.
  const bool has_caught_up =
      caught_up_below_ != Instance{} && learner_.delivered_below() >= caught_up_below_;
  if (batch.stale_from == kLatest || !has_caught_up) {
    return reads_.add(batch.value, batch.bytes, now, true);
  }
  reads_.add_stale(batch.value, batch.bytes, batch.stale_from, now);
}

/// Also tells the clients of its process whether to send more.
dataplane::PollResult LearnerNode::take_local_reads(Nanos now) {
  using State = LocalReads::State;
  LocalReads* const local = options_.local_reads;
  if (local == nullptr) return {0, kNever};
  const ReplicaRecovery::Standing own = standing();
  const bool is_open = own.takes_queries && may_answer();
  const bool is_behind = own.is_recovering || learner_.behind_log() ||
                         caught_up_below_ == Instance{} ||
                         learner_.decided_below() > learner_.delivered_below() + kLocalLagMax;
  local->set_state(!is_open ? State::kClosed : is_behind ? State::kBehind : State::kCurrent);
  std::uint32_t taken = 0;
  for (LocalReads::Batch batch;
       taken < Port::kBurst && !reads_.is_congested(now) && local->next_reads(batch); ++taken) {
    if (is_open) add_reads(batch, now);
    local_read_at_ = now;
  }
  if (wait_descriptor() < 0) return {taken, kNever};
  return {taken, now + std::clamp(now - local_read_at_, LocalReads::kLookEvery, kMillisecond)};
}

/// Asks how far reads have to wait, and queues those that are due behind the values that they must
/// see. Returns when to be called again.
Nanos LearnerNode::serve_reads(Nanos now) {
  if (effects_.room() < kAcceptorsMax) port_.send(now, effects_);
  // Reports from the board do not pass the check for another history, as frames do.
  const bool has_board = options_.feed != nullptr && !history_check_.has_conflicts();
  if (has_board && lease_ && reads_.lacks_index()) {
    reads_.on_leased_index(lease_->index(configuration_.epoch));
  }
  reads_.tick({learner_.ballot(), std::max(learner_.decided_below(), learner_.delivered_below()),
               has_board ? &options_.feed->index_board() : nullptr},
              now, effects_);
  if (!current()) return reads_.deadline();
  if (learner_.decided_below() > kFirstInstance &&
      learner_.delivered_below() >= learner_.decided_below() && is_served() &&
      learner_.delivered_below() >= configuration_.from) {
    caught_up_below_ = std::max(caught_up_below_, learner_.delivered_below());
  }
  Delivery delivery;
  while (rings_.deliveries.room() > 0) {
    if (!reads_.next(learner_.delivered_below(), delivery)) return reads_.deadline();
    traces_.on_delivered(Timeline::Kind::kRead, delivery, now);
    CHECK(rings_.deliveries.push(std::move(delivery)));
  }
  return now;
}

// --- From the workers

void LearnerNode::allow_local_replies(bool is_allowed) {
  if (!is_allowed && options_.local_reads != nullptr) {
    options_.local_reads->set_state(LocalReads::State::kClosed);
  }
  LocalReplies* const local = rings_.replies.local();
  if (local == nullptr) return;
  is_allowed ? local->open(options_.identity.node, configuration_.epoch) : local->close();
}

std::uint32_t LearnerNode::send_replies(Nanos now, std::uint32_t budget) {
  std::uint32_t sent = 0;
  if (!may_answer()) {
    while (follower_ != nullptr && rings_.replies.front() != nullptr) rings_.replies.pop();
    // Replies wait, but the worker must not: the check may need the replica to catch up first.
    sent = rings_.replies.drop_older_half();
    counters_[NodeCounter::kDropUnconfirmedReply].add(sent);
    return sent;
  }
  for (; sent < budget; ++sent) {
    ReplyFrame* reply = rings_.replies.front();
    // A client that has the reply to a command must not be ahead of those that it has woken.
    if (hints_.has_listeners()) send_hints(now);
    if (reply == nullptr) break;
    if (effects_.room() == 0) port_.send(now, effects_);
    if (reply->kind != ReplyFrame::Kind::kStream) [[unlikely]] {
      take_notice(*reply, now);
      rings_.replies.pop();
      continue;
    }
    if (is_behind_) reply->message.mark_behind();
    traces_.on_sent(reply->message, now);
    Outgoing& out = reply->stale == Instance{}
                        ? effects_.send_now(reply->to, MessageType::kReply, reply->message)
                        : effects_.send_now(reply->to, MessageType::kStaleReply,
                                            StaleReply{reply->message, raw(reply->stale)});
    out.payload = std::move(reply->payload);
    out.payload_hash = reply->payload_hash;
    rings_.replies.pop();
  }
  counters_[NodeCounter::kRepliesSent].add(sent);
  port_.send(now, effects_);
  return sent;
}

/// Takes a frame of a worker that is no part of a reply stream.
void LearnerNode::take_notice(ReplyFrame& notice, Nanos now) {
  const Reply& reply = notice.message;
  if (notice.kind == ReplyFrame::Kind::kQueryDone) {
    effects_.send_now(notice.to, MessageType::kQueryDone, QueryDone{reply.value});
  } else {
    offered_.add(notice.to, notice.ticket, reply.fragment.bytes, std::move(notice.payload), now);
  }
}

void LearnerNode::on_reply_pull(const Received& in, Nanos now) {
  if (effects_.room() < Effects::kPerStepMax) port_.send(now, effects_);
  offered_.on_pull(in.from, message<ReplyPull>(in.frame), now, effects_);
  port_.send(now, effects_);
}

/// A replica that cannot answer, or is far behind, is not worth waiting for.
void LearnerNode::on_busy_ask(const Received& in, Nanos now) {
  const Nanos backlog = may_answer() && !is_behind_ ? rings_.replies.backlog(now) : 0;
  const auto backlog_us =
      static_cast<std::uint32_t>(std::min(backlog, 60 * kSecond) / kMicrosecond);
  if (effects_.room() == 0) port_.send(now, effects_);
  effects_.send_now(in.from, MessageType::kBusyAnswer,
                    BusyAnswer{message<BusyAsk>(in.frame).epoch, backlog_us});
}

void LearnerNode::on_trace(const Received& in, Nanos now) {
  if (effects_.room() < Effects::kPerStepMax + kLearnersMax) port_.send(now, effects_);
  traces_.on_trace(message<Trace>(in.frame), in.from, now, effects_);
}

/// It leaves as much room in the effects as the handler of a message needs.
void LearnerNode::send_hints(Nanos now) {
  while (!hints_.send(effects_)) port_.send(now, effects_);
  if (effects_.room() < Effects::kPerStepMax) port_.send(now, effects_);
}

void LearnerNode::send_proposals(Nanos now) {
  Proposal* proposal = rings_.proposals.front();
  if (proposal == nullptr) return;
  if (follower_ != nullptr) return rings_.proposals.pop();
  if (options_.client_server) {
    if (rings_.deliveries.room() == 0) return;
    rings_.deliveries.push({DeliveryKind::kDirect, direct_next_, from_wire(proposal->message.value),
                            std::move(proposal->payload), now});
    ++direct_next_;
  } else if (const auto coordinator =
                 configuration_.acceptor_index(coordinator_of(learner_.ballot()))) {
    counters_[NodeCounter::kProposalsSent].add();
    Outgoing& out = effects_.send_now(configuration_.acceptors[*coordinator].endpoint,
                                      MessageType::kSubmit, proposal->message);
    out.payload = std::move(proposal->payload);
    out.payload_hash = proposal->message.value.content_hash;
  } else {
    counters_[NodeCounter::kDropProposal].add();
  }
  rings_.proposals.pop();
}

// --- Members and checks

/// Replicas drop keys according to the members' partitions, so a mistake in one machine's file must
/// not count. The first configuration counts only once the coordinator has sent the same.
void LearnerNode::adopt(const Received& in) {
  const Configuration next =
      members_seen_by(options_.standby, decode(in.frame.message, configuration_));
  if (next.epoch > configuration_.epoch) {
    counters_[NodeCounter::kConfigurations].add();
    configuration_ = next;
    expect_support(next.versions);
    reads_.on_configuration();
    forwarder_.on_configuration();
    const auto self = configuration_.learner_index(options_.identity.node);
    removed_.store(self != self_, std::memory_order_relaxed);
  } else if (in.sender() != coordinator_of(learner_.ballot()) ||
             next.learners != configuration_.learners) {
    return;
  }
  // No merge waits for a standby, so that one waits for the end and then fetches the result.
  if (!options_.divided || removed() || (options_.standby && next.merge.is_under_way())) return;
  rings_.state->partitions().assign(
      {next.learners[self_].partitions, borders_of(next), next.merge});
}

void LearnerNode::follow_partitions(Nanos now) {
  const PartitionBoard& board = rings_.state->partitions();
  learner_.narrow(board.held());
  if (board.assigned().own != PartitionMask{} || effects_.room() == 0) return;
  const auto coordinator = configuration_.acceptor_index(coordinator_of(learner_.ballot()));
  if (coordinator) news_.ask(configuration_.acceptors[*coordinator].endpoint, now, effects_);
}

/// Checks the replica's history against the acceptors' and its state against the other replicas'.
/// Returns when to be called again.
Nanos LearnerNode::run_checks(Nanos now) {
  note_older_data(learner_, founding_);
  if (founding_.is_outvoted()) {
    if (options_.report) options_.report(std::string("has stopped, because ") + kOtherFounding);
    stop_.store(Stop::kRefused, std::memory_order_relaxed);
    return now;
  }
  if (effects_.room() < kAcceptorsMax + kLearnersMax) port_.send(now, effects_);
  history_check_.tick(options_.identity.node, {}, now, effects_);
  if (history_check_.refusal() != HistoryCheck::Refusal::kNone) {
    stop(Stop::kRefused, history_check_.describe_refusal());
  }
  // The hashes of another history would outvote replicas that are right.
  if (!history_check_.confirmed() || rings_.state == nullptr) return history_check_.deadline();
  for (StateSample sample; rings_.state->samples().pop(sample);) comparison_.on_own(sample);
  comparison_.tick(now, effects_);
  disputed_.store(comparison_.is_disputed() || comparison_.outvoted_at(),
                  std::memory_order_relaxed);
  const auto mismatch = comparison_.take_mismatch();
  if (mismatch && options_.report) {
    options_.report("its state at instance " + std::to_string(raw(mismatch->instance)) +
                    " differs from that of the replica at " + dataplane::to_string(mismatch->peer) +
                    options_.divergence_advice);
  }
  if (const std::optional<Instance> instance = comparison_.outvoted_at()) {
    stop(Stop::kDiverged,
         "a majority of the replicas agree on another state, or the operator has chosen another, "
         "at instance " +
             std::to_string(raw(*instance)) +
             ". Either its memory is faulty, or a service is not deterministic");
  }
  // Replies may have waited for the confirmation.
  if (may_answer() && rings_.replies.front() != nullptr) return now;
  return std::min(history_check_.deadline(), comparison_.deadline());
}

void LearnerNode::stop(Stop reason, const std::string& why) {
  if (refused() || diverged()) return;
  const char* const remedy = reason == Stop::kRefused ? kRefusedRemedy : kDivergedRemedy;
  if (options_.report) options_.report("has stopped answering, because " + why + remedy);
  stop_.store(reason, std::memory_order_relaxed);
}

void LearnerNode::expect_support(const Versions& versions) {
  if (refused() || diverged()) return;
  const std::optional<std::string> refusal = options_.identity.support.refusal(versions);
  if (!refusal) return;
  if (options_.report) options_.report("has stopped, because the cluster " + *refusal);
  stop_.store(Stop::kRefused, std::memory_order_relaxed);
}

}  // namespace annulus::consensus
