#include "consensus/proposer/busy_replicas.h"

#include <algorithm>

namespace annulus::consensus {
namespace {

/// A replica whose learner shares a core with a worker answers no question during a command. So
/// the estimate alone earns some patience, but a failed replica must not use up the deadline.
constexpr Nanos kUnaskedWaitMax = kSecond;

}  // namespace

Nanos BusyReplicas::wait_until(std::uint16_t replica, Nanos sent_at, Nanos expected, Nanos now,
                               Effects& effects) {
  const Nanos due = sent_at + std::min(2 * expected, kUnaskedWaitMax);
  if (now < due) return due;
  if (expected == 0) return now;
  Question& last = last_[replica];
  if (last.asked_at > sent_at) {
    if (last.answered_at == kNever) return std::max(last.asked_at + kAnswerWithin, now);
    // Replicas execute in the order of arrival, so one with a much shorter backlog has lost it.
    const Nanos waited = last.answered_at - sent_at;
    if (2 * last.backlog < waited) return now;
    const Nanos trusted_until = last.answered_at + std::max(kAnswerWithin, waited / 2);
    if (now < trusted_until) return trusted_until;
  }
  last = {.asked_at = now};
  effects.send_now(configuration_.learners[replica].endpoint, MessageType::kBusyAsk,
                   BusyAsk{epoch_});
  return now + kAnswerWithin;
}

void BusyReplicas::on_answer(NodeId from, const BusyAnswer& answer, Nanos now) {
  const auto replica = configuration_.learner_index(from);
  if (!replica || answer.epoch != epoch_) return;
  last_[*replica].answered_at = now;
  last_[*replica].backlog = answer.backlog_us * kMicrosecond;
}

}  // namespace annulus::consensus
