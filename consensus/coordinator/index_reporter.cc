#include "consensus/coordinator/index_reporter.h"

#include <algorithm>

#include "consensus/wire/group_feed.h"

namespace annulus::consensus {

/// The promise and the accepts need not be durable. If they are lost, they have only made the
/// replica more cautious.
IndexReport IndexReporter::report(NodeId self) const {
  IndexReport made{self, configuration_.epoch, acceptor_.window().accepted_below(),
                   acceptor_.promised()};
  if (coordinator_.term().active() && coordinator_.term().ballot == made.promised) {
    // Nobody else counts the votes of this ballot, so nobody has seen more of it (T26).
    made.index = std::max(coordinator_.term().decided_below, coordinator_.term().recovered_below);
  }
  return made;
}

bool IndexReporter::on_frame(const Received& in, Nanos /*now*/, Effects& effects) {
  if (in.type != MessageType::kIndexAsk) return false;
  // An acceptor asks for its CopyCheck, which relies on the promise that it hears.
  const bool is_premature =
      !acceptor_.storage().promise_durable() && configuration_.acceptor_index(in.sender());
  if (in.frame.header->config_epoch != configuration_.epoch ||
      !acceptor_.storage().knows_all_accepts() || is_premature) {
    acceptor_.counters()[AcceptorCounter::kIndexWithheld].add();
    return true;
  }
  acceptor_.counters()[AcceptorCounter::kIndexAnswers].add();
  const auto& ask = message<IndexAsk>(in.frame);
  const IndexReport own = report(kNoNode);  // The frame's header names the sender.
  const Decided decided = own.index == kNoIndex ? Decided{} : coordinator_.term().decided();
  const IndexAnswer answer{ask.epoch,         ask.question,   raw(own.accepted_below),
                           raw(own.promised), raw(own.index), to_wire(decided)};
  effects.send_now(in.from, MessageType::kIndexAnswer, answer).is_datagram = true;
  return true;
}

void IndexReporter::publish(NodeId self, std::int64_t lease_ends_us) {
  if (feeds_.empty()) return;
  const bool answers = self != kNoNode && acceptor_.storage().knows_all_accepts();
  IndexReport own = answers ? report(self) : IndexReport{};
  if (own.index != kNoIndex) own.lease_ends_us = lease_ends_us;
  if (own == published_) return;
  published_ = own;
  for (GroupFeed* const feed : feeds_) feed->index_board().publish(own);
}

}  // namespace annulus::consensus
