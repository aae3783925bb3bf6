#include "consensus/coordinator/flow_control.h"

#include <utility>

namespace annulus::consensus {

FlowControl::FlowControl(const Configuration& configuration, std::uint32_t learner_window,
                         std::uint32_t value_bytes_max, const Term& term, const Acceptor& acceptor,
                         TermTimer& timer, CoordinatorCounters& counters)
    : configuration_(configuration),
      value_bytes_max_(value_bytes_max),
      term_(term),
      acceptor_(acceptor),
      timer_(timer),
      counters_(counters),
      credit_(configuration, acceptor, learner_window,
              {.left = counters[CoordinatorCounter::kLearnersLeft],
               .back = counters[CoordinatorCounter::kLearnersBack],
               .awaited = counters[CoordinatorCounter::kLearnersAwaited],
               .gone = counters[CoordinatorCounter::kLearnersGone],
               .recovery_awaited = counters[CoordinatorCounter::kRecoveryAwaited]}) {}

bool FlowControl::allows(Instance credit_below) {
  DCHECK(term_.active() && term_.decided_below <= term_.next);
  if (term_.next - term_.decided_below >= term_.proposals.size()) {
    counters_[CoordinatorCounter::kWindowFull].add();
    return false;
  }
  if (link_.room_bytes == 0) {
    counters_[CoordinatorCounter::kLinkFull].add();
    return false;
  }
  if (term_.next >= credit_below) {
    counters_[CoordinatorCounter::kCreditBlocked].add();
    is_blocked_ = true;
    return false;
  }
  return true;
}

/// The next coordinator must propose the undecided values again before it can retire a replica
/// that holds up the log. There must be space for that, and a reserve.
bool FlowControl::leaves_room(const Value& command) const {
  if (!pace_.short_of_room()) return true;
  std::uint64_t cost = log_cost(command.bytes) + log_reserve(value_bytes_max_);
  for (Instance i = term_.decided_below; i < term_.next; ++i) {
    cost += log_cost(term_.proposal(i).value.bytes);
  }
  return pace_.room() >= cost;
}

void FlowControl::end_burst(Nanos now) {
  // The replica in the way may have stalled long ago, and then it is released at once.
  if (is_blocked_ && !was_blocked_) timer_.schedule(now);
  was_blocked_ = std::exchange(is_blocked_, false);
}

void FlowControl::release_stalled(Nanos vote_delay, Nanos now) {
  if (!was_blocked_) return;
  const Nanos stall = std::clamp(16 * vote_delay, 2 * kMillisecond, 200 * kMillisecond);
  timer_.schedule(now + credit_.release(term_.front(), stall, timer_.awake(now)));
}

void FlowControl::on_learner_status(std::uint32_t learner, const Credit::Report& report,
                                    Nanos now) {
  if (learner >= configuration_.learners.size()) return;
  credit_.on_report(learner, report, term_.next, timer_.awake(now));
  if (was_blocked_) timer_.schedule(now);  // The report may allow another replica to be released.
}

void FlowControl::on_credit(std::uint32_t learner, std::uint64_t epoch, Instance delivered_below,
                            Nanos now) {
  if (learner >= configuration_.learners.size()) return;
  credit_.on_passed_on(learner, epoch, delivered_below, term_.next, timer_.awake(now));
}

void FlowControl::on_pull(const Received& in, Nanos now) {
  if (acceptor_.storage().keeps_all()) pulls_.on_pull(in, acceptor_.window().chosen_below(), now);
}

void FlowControl::on_configuration(const Configuration& before) {
  for (std::uint32_t i = 0; i < kLearnersMax; ++i) {
    const bool same = i < before.learners.size() && i < configuration_.learners.size() &&
                      before.learners[i].id == configuration_.learners[i].id;
    if (!same) credit_.forget(i);
  }
}

}  // namespace annulus::consensus
