#include "consensus/learner/index_questions.h"

#include "consensus/wire/read_messages.h"

#include <algorithm>

namespace annulus::consensus {

void IndexQuestions::ask(Ballot ballot, const IndexBoard* local, Effects& effects) {
  ++last_;
  if (const auto report = local != nullptr ? local->read() : std::nullopt) record(last_, *report);
  const AcceptorSet chosen = choose(ballot);
  for (std::uint32_t i = 0; i < configuration_.acceptors.size(); ++i) {
    if (!contains(chosen, i) || answers_[i].question == last_) continue;
    // A link would acknowledge the frames. The next question makes up for a lost one.
    Outgoing& out = effects.send_now(configuration_.acceptors[i].endpoint, MessageType::kIndexAsk,
                                     IndexAsk{epoch_, last_});
    out.is_datagram = true;
  }
}

/// Returns the coordinator and a quorum that is likely to confirm it, or else all acceptors. A
/// silent coordinator is not counted on, so that reads do not wait for it each time.
AcceptorSet IndexQuestions::choose(Ballot ballot) const {
  const auto coordinator = configuration_.acceptor_index(coordinator_of(ballot));
  const auto confirms = [&](std::uint32_t acceptor) {
    return answers_[acceptor].report.promised <= ballot;
  };
  const auto responders = std::span(responders_).first(responder_count_);
  AcceptorSet quorum{};
  for (const std::uint32_t i : responders) {
    const bool costs_nothing = coordinator == i || answers_[i].question == last_;
    if (costs_nothing && confirms(i)) quorum = quorum | just(i);
  }
  for (const std::uint32_t i : responders) {
    if (size(quorum) < configuration_.majority() && confirms(i)) quorum = quorum | just(i);
  }
  if (!coordinator || size(quorum) < configuration_.majority()) return AcceptorSet{~0U};
  return quorum | just(*coordinator);
}

void IndexQuestions::forget_responders() {
  responder_count_ = 0;
  responders_after_ = last_;
}

void IndexQuestions::on_configuration() {
  answers_ = {};
  forget_responders();
}

bool IndexQuestions::on_answer(const Received& in) {
  const auto& m = message<IndexAnswer>(in.frame);
  if (m.epoch != epoch_ || m.question > last_) return false;
  return record(m.question,
                {in.sender(), in.frame.header->config_epoch, Instance{m.accepted_below.get()},
                 Ballot{m.promised.get()}, Instance{m.index.get()}});
}

bool IndexQuestions::record(std::uint64_t question, const IndexReport& report) {
  const auto acceptor = configuration_.acceptor_index(report.acceptor);
  if (!acceptor || report.config_epoch != configuration_.epoch) return false;
  Answer& answer = answers_[*acceptor];
  if (question <= answer.question) return false;
  if (answer.question <= responders_after_ && question > responders_after_) {
    CHECK(responder_count_ < responders_.size());
    responders_[responder_count_++] = *acceptor;
  }
  answer = {question, report};
  return true;
}

IndexQuestions::Index IndexQuestions::index_for(std::uint64_t question) const {
  CHECK(question != 0);
  const int quorum = configuration_.majority();
  Instance decided = kNoIndex;
  Instance accepted = kNoIndex;
  for (const auto& [answered, report] : answers()) {
    if (answered < question) continue;
    int confirming = 0;  // T25: These have promised no higher ballot.
    int covered = 0;     // T20: These have accepted nothing later.
    for (const Answer& other : answers()) {
      if (other.question < question) continue;
      if (other.report.promised <= report.promised) ++confirming;
      if (other.report.accepted_below <= report.accepted_below) ++covered;
    }
    if (confirming >= quorum) decided = std::min(decided, report.index);
    if (covered >= quorum) accepted = std::min(accepted, report.accepted_below);
  }
  return {std::min(decided, accepted), decided < accepted};
}

}  // namespace annulus::consensus
