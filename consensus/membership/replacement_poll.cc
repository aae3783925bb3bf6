#include "consensus/membership/replacement_poll.h"

#include <utility>

namespace annulus::consensus {

bool ReplacementPoll::on_request(std::uint32_t place, std::uint64_t incarnation, std::uint32_t self,
                                 Nanos now, Effects& effects) {
  if (std::exchange(epoch_, members_.epoch) != members_.epoch) places_ = {};
  Place& wanted = places_[place];
  if (wanted.incarnation != incarnation) wanted = {incarnation, next_question_};
  const bool asks = now >= ask_at_;
  int answers = 1;  // its own
  for (std::uint32_t i = 0; i < members_.acceptors.size(); ++i) {
    if (i == self) continue;
    const Place& other = places_[i];
    const bool has_answered =
        other.answered >= wanted.first_question && now - other.answered_at < kAnswerCountsFor;
    answers += has_answered && i != place ? 1 : 0;
    if (!asks) continue;
    const PreVote question{raw(kNoBallot), next_question_};
    effects.send_now(members_.acceptors[i].endpoint, MessageType::kPreVote, question).is_datagram =
        true;
  }
  if (asks) {
    ask_at_ = now + kAskEvery;
    ++next_question_;
  }
  return answers >= members_.majority();
}

void ReplacementPoll::on_answer(NodeId sender, std::uint32_t question, Nanos now) {
  const auto place = members_.acceptor_index(sender);
  if (!place || question >= next_question_ || question <= places_[*place].answered) return;
  places_[*place].answered = question;
  places_[*place].answered_at = now;
}

}  // namespace annulus::consensus
