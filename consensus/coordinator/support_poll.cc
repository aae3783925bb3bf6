#include "consensus/coordinator/support_poll.h"

namespace annulus::consensus {

bool SupportPoll::all_support(const Versions& wanted, Nanos now, Effects& effects) {
  if (now >= ends_at_ || wanted != wanted_ || epoch_ != members_.epoch) {
    ++question_;
    wanted_ = wanted;
    epoch_ = members_.epoch;
    ends_at_ = now + kRound;
    acceptors_ = learners_ = 0;
  }
  bool is_unanimous = true;
  const auto ask_missing = [&](const auto& members, std::uint32_t supporters) {
    for (std::size_t i = 0; i < members.size(); ++i) {
      if (members[i].id == kNoNode || (supporters >> i & 1U) != 0) continue;
      if (members[i].id == asker_.node) {
        is_unanimous &= wanted.level() <= asker_.support.newest.level();
        continue;
      }
      effects.send_now(members[i].endpoint, MessageType::kSupportAsk,
                       SupportAsk{asker_.epoch, question_});
      is_unanimous = false;
    }
  };
  ask_missing(members_.acceptors, acceptors_);
  ask_missing(members_.learners, learners_);
  return is_unanimous;
}

/// Acceptors execute nothing, so the versions of services do not concern them.
void SupportPoll::on_answer(const Received& in) {
  const auto& m = message<SupportAnswer>(in.frame);
  if (m.ask.epoch != asker_.epoch || m.ask.question != question_ || epoch_ != members_.epoch) {
    return;
  }
  const NodeId sender = in.sender();
  const Versions newest = from_wire(m.newest);
  const auto acceptor = members_.acceptor_index(sender);
  if (acceptor && newest.level() >= wanted_.level()) acceptors_ |= 1U << *acceptor;
  const auto learner = members_.learner_index(sender);
  if (learner && newest.covers(wanted_)) learners_ |= 1U << *learner;
}

void SupportPoll::answer(const Received& ask, const Versions& newest, Effects& effects) {
  effects.send_now(ask.from, MessageType::kSupportAnswer,
                   SupportAnswer{message<SupportAsk>(ask.frame), to_wire(newest)});
}

}  // namespace annulus::consensus
