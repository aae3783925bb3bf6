// What a replica's network stage does for clients that ask it directly: for replies that they have
// not got, and for reads.
#include <algorithm>

#include "consensus/stages/acceptor_node.h"

namespace annulus::consensus {

/// Fragments of a query, or of reads.
void LearnerNode::on_query(const Received& in, Nanos now) {
  const bool reads = in.type != MessageType::kQuery;
  if (!reads) counters_[NodeCounter::kQueriesReceived].add();
  if (!standing().takes_queries || (reads && !current())) {
    counters_[NodeCounter::kDropQueryWithoutState].add();
    return;
  }
  const auto& m = message<Query>(in.frame);
  const Value value = from_wire(m.value);
  PendingQuery* place = &queries_[0];
  for (PendingQuery& pending : queries_) {
    if (pending.assembly.started() && pending.assembly.value() == value) {
      place = &pending;
      break;
    }
    if (pending.used < place->used) place = &pending;
  }
  if (!place->assembly.started() || place->assembly.value() != value) place->assembly.start(value);
  place->used = ++query_turn_;
  const AssemblyOutcome outcome = place->assembly.add(
      value, from_wire(m.fragment), in.frame.payload, in.frame.header->payload_hash, pool_);
  if (outcome == AssemblyOutcome::kNoMemory) counters_[NodeCounter::kDropQueryNoMemory].add();
  if (outcome != AssemblyOutcome::kComplete) return;
  if (in.type == MessageType::kStaleRead) {
    // One that has only just started would answer from a state that was long ago.
    const Instance from{message<StaleRead>(in.frame).from.get()};
    const bool latest = from == kLatest || !was_level_;
    if (latest) {
      reads_.add(value, place->assembly.bytes(), now, true);
    } else {
      reads_.add_stale(value, place->assembly.bytes(), from, now);
    }
  } else if (reads) {
    reads_.add(value, place->assembly.bytes(), now);
  } else {
    // A full ring drops the query: the client will ask again.
    rings_.deliveries.push({DeliveryKind::kQuery, Instance{}, value, place->assembly.bytes(), now});
  }
  *place = PendingQuery{};
}

/// Takes a frame of a worker that is no part of a reply stream.
void LearnerNode::take_notice(ReplyFrame& notice, Nanos now) {
  const Reply& reply = notice.message;
  if (notice.kind == ReplyFrame::Kind::kQueryDone) {
    effects_.send_now(notice.to, MessageType::kQueryDone, QueryDone{reply.value});
  } else {
    offered_.add(notice.to, reply.content_hash, reply.fragment.bytes, std::move(notice.payload),
                 now);
  }
}

void LearnerNode::on_reply_pull(const Received& in, Nanos now) {
  if (effects_.room() < Effects::kPerStepMax) port_.send(now, effects_);
  offered_.on_pull(in.from, message<ReplyPull>(in.frame), now, effects_);
  port_.send(now, effects_);
}

/// Asks how far reads have to wait, and hands those on that need not any more. What was delivered
/// before them lies before them in the ring. Returns when to be called again.
Nanos LearnerNode::serve_reads(Nanos now) {
  if (effects_.room() < kAcceptorsMax) port_.send(now, effects_);
  reads_.tick(now, effects_);
  if (!current()) return reads_.deadline();
  was_level_ = was_level_ || (learner_.decided_below() > kFirstInstance &&
                              learner_.delivered_below() >= learner_.decided_below());
  Delivery delivery;
  while (rings_.deliveries.room() > 0) {
    if (!reads_.next(learner_.delivered_below(), delivery)) return reads_.deadline();
    CHECK(rings_.deliveries.push(std::move(delivery)));
  }
  return now;
}

}  // namespace annulus::consensus
