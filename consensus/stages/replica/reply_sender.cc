#include "consensus/stages/replica/reply_sender.h"

#include <algorithm>

#include "consensus/learner/local_replies.h"
#include "consensus/wire/busy_messages.h"

namespace annulus::consensus {

void ReplySender::allow_local_replies(bool is_allowed) {
  if (!is_allowed && context_.options.local_reads != nullptr) {
    context_.options.local_reads->set_state(LocalReads::State::kClosed);
  }
  LocalReplies* const local = context_.rings.replies.local();
  if (local == nullptr) return;
  is_allowed ? local->open(context_.options.identity.node, context_.configuration.epoch)
             : local->close();
}

std::uint32_t ReplySender::send_replies(Nanos now, std::uint32_t budget) {
  std::uint32_t sent = 0;
  if (!checks_.may_answer()) {
    while (context_.options.standby && context_.rings.replies.front() != nullptr)
      context_.rings.replies.pop();
    // Replies wait, but the worker must not: the check may need the replica to catch up first.
    sent = context_.rings.replies.drop_older_half();
    context_.counters[NodeCounter::kDropUnconfirmedReply].add(sent);
    return sent;
  }
  for (; sent < budget; ++sent) {
    ReplyFrame* reply = context_.rings.replies.front();
    // A client that has the reply to a command must not be ahead of those that it has woken.
    if (hints_.has_listeners()) send_hints(now);
    if (reply == nullptr) break;
    context_.make_room(1, now);
    if (reply->kind != ReplyFrame::Kind::kStream) [[unlikely]] {
      take_notice(*reply, now);
      context_.rings.replies.pop();
      continue;
    }
    if (context_.is_behind) reply->message.mark_behind();
    context_.traces.on_sent(reply->message, now);
    Outgoing& out = reply->stale == Instance{}
                        ? context_.effects.send_now(reply->to, MessageType::kReply, reply->message)
                        : context_.effects.send_now(reply->to, MessageType::kStaleReply,
                                                    StaleReply{reply->message, raw(reply->stale)});
    out.payload = std::move(reply->payload);
    out.payload_hash = reply->payload_hash;
    context_.rings.replies.pop();
  }
  context_.counters[NodeCounter::kRepliesSent].add(sent);
  context_.flush(now);
  return sent;
}

/// Takes a frame of a worker that is no part of a reply stream.
void ReplySender::take_notice(ReplyFrame& notice, Nanos now) {
  const Reply& reply = notice.message;
  if (notice.kind == ReplyFrame::Kind::kQueryDone) {
    context_.effects.send_now(notice.to, MessageType::kQueryDone, QueryDone{reply.value});
  } else {
    offered_.add(notice.to, notice.ticket, reply.fragment.bytes, std::move(notice.payload), now);
  }
}

void ReplySender::on_reply_pull(const Received& in, Nanos now) {
  context_.make_room(Effects::kPerStepMax, now);
  offered_.on_pull(in.from, message<ReplyPull>(in.frame), now, context_.effects);
  context_.flush(now);
}

/// A replica that cannot answer, or is far behind, is not worth waiting for.
void ReplySender::on_busy_ask(const Received& in, Nanos now) {
  const Nanos backlog =
      checks_.may_answer() && !context_.is_behind ? context_.rings.replies.backlog(now) : 0;
  const auto backlog_us =
      static_cast<std::uint32_t>(std::min(backlog, 60 * kSecond) / kMicrosecond);
  context_.make_room(1, now);
  context_.effects.send_now(in.from, MessageType::kBusyAnswer,
                            BusyAnswer{message<BusyAsk>(in.frame).epoch, backlog_us});
}

/// It leaves as much room in the effects as the handler of a message needs.
void ReplySender::send_hints(Nanos now) {
  while (!hints_.send(context_.effects)) context_.flush(now);
  context_.make_room(Effects::kPerStepMax, now);
}

void ReplySender::on_listen(const Received& in, Nanos now) {
  hints_.on_listen(in.from, message<Listen>(in.frame), now);
  send_hints(now);
}

void ReplySender::send_proposal() {
  DCHECK(!context_.options.client_server);
  Proposal* proposal = context_.rings.proposals.front();
  if (proposal == nullptr) return;
  if (context_.options.standby) return context_.rings.proposals.pop();
  if (const auto coordinator =
          context_.configuration.acceptor_index(coordinator_of(context_.learner.ballot()))) {
    context_.counters[NodeCounter::kProposalsSent].add();
    Outgoing& out =
        context_.effects.send_now(context_.configuration.acceptors[*coordinator].endpoint,
                                  MessageType::kSubmit, proposal->message);
    out.payload = std::move(proposal->payload);
    out.payload_hash = proposal->message.value.content_hash;
  } else {
    context_.counters[NodeCounter::kDropProposal].add();
  }
  context_.rings.proposals.pop();
}

}  // namespace annulus::consensus
