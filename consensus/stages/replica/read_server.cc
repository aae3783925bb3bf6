#include "consensus/stages/replica/read_server.h"

#include <algorithm>

#include "consensus/wire/long_reply_messages.h"

namespace annulus::consensus {
namespace {

/// A replica that is further behind the decisions leaves the reads of its process to others.
constexpr std::uint64_t kLocalLagMax = 2 * std::uint64_t{kUndecidedMax};

}  // namespace

ReadServer::ReadServer(ReplicaContext& context, const ReplicaChecks& checks)
    : context_(context),
      checks_(checks),
      reads_(context.configuration, context.options.identity.epoch) {
  if (context.options.feed != nullptr && context.options.lease_clock != nullptr) {
    lease_.emplace(context.options.feed->index_board(), *context.options.lease_clock);
  }
}

void ReadServer::on_query(const Received& in, Nanos now) {
  const bool reads = in.type != MessageType::kQuery;
  if (!reads) context_.counters[NodeCounter::kQueriesReceived].add();
  const auto& m = message<Query>(in.frame);
  if (!context_.standing().takes_queries ||
      (reads && !(context_.standing().is_current && is_served()))) {
    context_.counters[NodeCounter::kDropQueryWithoutState].add();
    // The client would take silence for a slow read, and not ask again for a long time.
    if (!reads && m.fragment.index == 0) {
      context_.make_room(1, now);
      context_.effects.send_now(in.from, MessageType::kQueryDone, QueryDone{m.value.id});
    }
    return;
  }
  const Value value = from_wire(m.value);
  PendingQueries::Entry& query = queries_.find_or_start(value);
  const AssemblyOutcome outcome = query.assembly.add(value, from_wire(m.fragment), in.frame.payload,
                                                     in.frame.header->payload_hash, context_.pool);
  if (outcome == AssemblyOutcome::kNoMemory)
    context_.counters[NodeCounter::kDropQueryNoMemory].add();
  if (outcome != AssemblyOutcome::kComplete) return;
  if (reads) {
    const bool is_stale = in.type == MessageType::kStaleRead;
    const Instance from{is_stale ? message<StaleRead>(in.frame).from.get() : 0};
    add_reads({value, query.assembly.bytes(), is_stale ? std::max(from, kFirstInstance) : from},
              now);
  } else {
    Delivery delivery{DeliveryKind::kQuery, Instance{}, value, query.assembly.bytes(), now};
    context_.traces.on_delivered(Timeline::Kind::kQuery, delivery, now);
    // A full ring drops the query: the client will ask again.
    context_.rings.deliveries.push(std::move(delivery));
  }
  query = {};
}

void ReadServer::add_reads(const LocalReads::Batch& batch, Nanos now) {
  if (batch.stale_from == Instance{}) return reads_.add(batch.value, batch.bytes, now);
  // A replica that has just started, or gone back to a checkpoint, may have a very old state.
  const bool has_caught_up =
      caught_up_below_ != Instance{} && context_.learner.delivered_below() >= caught_up_below_;
  if (batch.stale_from == kLatest || !has_caught_up) {
    return reads_.add(batch.value, batch.bytes, now, true);
  }
  reads_.add_stale(batch.value, batch.bytes, batch.stale_from, now);
}

dataplane::PollResult ReadServer::take_local_reads(Nanos now) {
  using State = LocalReads::State;
  LocalReads* const local = context_.options.local_reads;
  if (local == nullptr) return {0, kNever};
  const ReplicaRecovery::Standing own = context_.standing();
  const bool is_open = own.takes_queries && checks_.may_answer();
  const bool is_behind =
      own.is_recovering || context_.learner.behind_log() || caught_up_below_ == Instance{} ||
      context_.learner.decided_below() > context_.learner.delivered_below() + kLocalLagMax;
  local->set_state(!is_open ? State::kClosed : is_behind ? State::kBehind : State::kCurrent);
  std::uint32_t taken = 0;
  for (LocalReads::Batch batch;
       taken < Port::kBurst && !reads_.is_congested(now) && local->next_reads(batch); ++taken) {
    if (is_open) add_reads(batch, now);
    local_read_at_ = now;
  }
  if (context_.port.transport().wait_descriptor() < 0) return {taken, kNever};
  return {taken, now + std::clamp(now - local_read_at_, LocalReads::kLookEvery, kMillisecond)};
}

Nanos ReadServer::serve_reads(Nanos now) {
  context_.make_room(kAcceptorsMax, now);
  // Reports from the board do not pass the check for another history, as frames do.
  const bool has_board =
      context_.options.feed != nullptr && !checks_.history_check().has_conflicts();
  if (has_board && lease_ && reads_.lacks_index()) {
    reads_.on_leased_index(lease_->index(context_.configuration.epoch));
  }
  reads_.tick({context_.learner.ballot(), context_.known_decided_below(),
               has_board ? &context_.options.feed->index_board() : nullptr},
              now, context_.effects);
  if (!context_.standing().is_current) return reads_.deadline();
  if (context_.learner.decided_below() > kFirstInstance &&
      context_.learner.delivered_below() >= context_.learner.decided_below() && is_served() &&
      context_.learner.delivered_below() >= context_.configuration.from) {
    caught_up_below_ = std::max(caught_up_below_, context_.learner.delivered_below());
  }
  Delivery delivery;
  while (context_.rings.deliveries.room() > 0) {
    if (!reads_.next(context_.learner.delivered_below(), delivery)) return reads_.deadline();
    context_.traces.on_delivered(Timeline::Kind::kRead, delivery, now);
    CHECK(context_.rings.deliveries.push(std::move(delivery)));
  }
  return now;
}

}  // namespace annulus::consensus
