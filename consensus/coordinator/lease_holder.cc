#include "consensus/coordinator/lease_holder.h"

#include <algorithm>
#include <functional>
#include <utility>

#include "consensus/wire/group_feed.h"
#include "consensus/wire/lease_messages.h"
#include "dataplane/counter_names.h"

namespace annulus::consensus {

void LeaseHolder::tick(Ballot ballot, std::uint32_t self, Nanos now, Effects& effects) {
  if (ballot != ballot_ && !has_released(ballot_)) release(self, effects);
  if (has_released(ballot)) {
    renew_at_ = kNever;
    return;
  }
  if (renew_at_ != kNever && now < renew_at_) return;
  renew_at_ = now + kRenewEvery;
  for (GroupFeed* const feed : feeds_) {
    if (feed->index_board().take_lease_wish()) kept_until_ = now + kKeptFor;
  }
  if (now >= kept_until_) return;
  counters_[LeaseCounter::kRenewals].add();
  if (std::exchange(ballot_, ballot) != ballot) grant_ends_us_ = {};
  const std::int64_t asked_at_us = clock_.steady_us();
  send_to_others(asked_at_us, self, effects);
  // An active coordinator's own acceptor has promised no higher ballot.
  if (own_grant_.grant(ballot, ballot)) count_grant(self, asked_at_us);
}

void LeaseHolder::release(std::uint32_t self, Effects& effects) {
  counters_[LeaseCounter::kReleases].add();
  released_ = ballot_;
  ends_us_ = 0;
  own_grant_.release(released_);
  send_to_others(0, self, effects);
}

void LeaseHolder::send_to_others(std::int64_t asked_at_us, std::uint32_t self,
                                 Effects& effects) const {
  const LeaseAsk ask{
      raw(ballot_), static_cast<std::uint64_t>(asked_at_us), has_released(ballot_), {}};
  for (std::uint32_t i = 0; i < members_.acceptors.size(); ++i) {
    if (i == self) continue;
    effects.send_now(members_.acceptors[i].endpoint, MessageType::kLeaseAsk, ask).is_datagram =
        true;
  }
}

void LeaseHolder::on_answer(const Received& in) {
  const auto& m = message<LeaseAnswer>(in.frame);
  const auto acceptor = members_.acceptor_index(in.sender());
  const Ballot ballot{m.ballot.get()};
  const bool is_late = ballot != ballot_ || has_released(ballot);
  if (is_late || !acceptor) return counters_[LeaseCounter::kDropLateGrant].add();
  const auto asked_at_us = static_cast<std::int64_t>(m.asked_at_us.get());
  if (asked_at_us > clock_.steady_us()) return;  // It answers no request of this process.
  count_grant(*acceptor, asked_at_us);
}

void LeaseHolder::count_grant(std::uint32_t acceptor, std::int64_t asked_at_us) {
  grant_ends_us_[acceptor] = std::max(grant_ends_us_[acceptor], asked_at_us + kLeaseUsableUs);
  auto ends = grant_ends_us_;
  const auto last_of_quorum = ends.begin() + (members_.majority() - 1);
  std::ranges::nth_element(ends, last_of_quorum, std::greater());
  ends_us_ = *last_of_quorum > asked_at_us ? *last_of_quorum : 0;
}

}  // namespace annulus::consensus

COUNTER_NAMES(consensus::LeaseCounter, "renewals", "releases", "drop_late_grant");
