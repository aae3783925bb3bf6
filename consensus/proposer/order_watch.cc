#include "consensus/proposer/order_watch.h"

#include <algorithm>
#include <utility>

namespace annulus::consensus {

Nanos OrderWatch::poll(const SubmitProbe& probe, Nanos now, Effects& effects) {
  if (now < round_at_) return round_at_;
  round_at_ = now + kInterval;
  heard_ = {};
  highest_ = kNoBallot;
  coordinator_heard_ = false;
  if (rounds_since_success_ == 0 && rounds_since_proposal_ == 0) disk_rounds_ = 0;
  const bool is_excused = std::exchange(waits_for_disks_, false) && disk_rounds_ < kDiskRoundsMax;
  if (is_excused) ++disk_rounds_;
  // The counts include the round that begins now.
  const auto count = [is_excused](std::uint32_t& rounds) {
    if (rounds == 0 || !is_excused) rounds = std::min(rounds, kFailedRoundsMax) + 1;
  };
  count(rounds_since_success_);
  count(rounds_since_majority_);
  if (values_wait_) count(rounds_since_proposal_);
  for (const Member& acceptor : configuration_.acceptors) {
    effects.send_now(acceptor.endpoint, MessageType::kSubmitProbe, probe).is_datagram = true;
  }
  return round_at_;
}

/// The coordinator's answer alone is not enough, because a coordinator takes a while to notice that
/// it is cut off from the others.
void OrderWatch::on_ack(NodeId from, const SubmitAck& ack) {
  const auto acceptor = configuration_.acceptor_index(from);
  if (!acceptor) return;
  if (ack.is_disk_notice()) {
    waits_for_disks_ = true;
    return;
  }
  heard_ = heard_ | just(*acceptor);
  const Ballot ballot{ack.ballot.get()};
  if (ballot > highest_) coordinator_heard_ = false;  // The one that was heard has been replaced.
  highest_ = std::max(highest_, ballot);
  if (ballot == highest_ && coordinator_of(ballot) == from) {
    coordinator_heard_ = true;
    values_wait_ = ack.received_below > ack.ordered_below;
    const bool has_proposed = std::exchange(ordered_below_, ack.ordered_below) != ack.ordered_below;
    if (has_proposed || !values_wait_) rounds_since_proposal_ = 0;
  }
  if (size(heard_) < configuration_.majority()) return;
  const bool ends_outage = std::exchange(rounds_since_majority_, 0) > kOutageRounds;
  if (coordinator_heard_) {
    has_succeeded_ = may_count_anew_ = true;
    rounds_since_success_ = 0;
  } else if (ends_outage && std::exchange(may_count_anew_, false)) {
    rounds_since_success_ = 2;  // A lower count would mean is_confirmed().
    rounds_since_proposal_ = 0;
  }
}

OrderState OrderWatch::state() const {
  if (rounds_since_success_ > kFailedRoundsMax) return OrderState::kCutOff;
  if (rounds_since_proposal_ > kFailedRoundsMax) return OrderState::kStalled;
  return has_succeeded_ ? OrderState::kWorking : OrderState::kUnknown;
}

}  // namespace annulus::consensus
