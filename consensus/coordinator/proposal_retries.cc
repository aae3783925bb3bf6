#include "consensus/coordinator/proposal_retries.h"

#include <array>

namespace annulus::consensus {
namespace {

/// After this many retries without a decision, a lost message is no longer the likely cause.
constexpr std::uint32_t kRetriesMax = 10;
/// From then on, proposals are repeated this often while their votes wait for slow disks.
constexpr Nanos kRepeatSlow = 250 * kMillisecond;
/// They are repeated this often while acceptors refuse them, because a full log may get room.
constexpr Nanos kRepeatRefused = kSecond;

}  // namespace

void ProposalRetries::begin_term() {
  retry_at_ = kNever;
  repeat_below_ = Instance{};
}

void ProposalRetries::restart(Nanos now) {
  retries_ = 0;
  const bool is_all_decided = term_.decided_below == term_.next;
  retry_at_ = is_all_decided ? kNever : now + 2 * std::max(kRetryAfter, vote_delay_);
  timer_.schedule(retry_at_);
}

ProposalRetries::Step ProposalRetries::tick(const Route& route, const dataplane::LinkState& link,
                                            Nanos now, Effects& effects) {
  if (now < retry_at_) {
    timer_.schedule(retry_at_);
    return Step::kWait;
  }
  CHECK(term_.decided_below < term_.next && retries_ <= kRetriesMax);
  const Term::Proposal& oldest = term_.proposal(term_.decided_below);
  const bool is_stuck = retries_ == kRetriesMax;
  const Nanos repeat = size(policy_.refusing(now)) != 0 ? kRepeatRefused : kRepeatSlow;
  retry_at_ = now + (is_stuck ? repeat : std::max(retry_again_after(retries_), 2 * vote_delay_));
  timer_.schedule(retry_at_);
  const bool is_on_link = link.holds(std::max(oldest.proposed, repeated_at_));
  if (is_on_link && !link.silent) return Step::kWait;
  if (is_stuck && !policy_.stays(oldest, !is_on_link, now)) return Step::kResign;
  if (!is_stuck && ++retries_ == 1 && route.size() > 1) {
    pull_votes(route, effects);
    return Step::kWait;
  }
  if (is_on_link) return Step::kWait;
  repeat_next_ = term_.decided_below;
  repeat_below_ = term_.next;
  return Step::kRepeat;
}

void ProposalRetries::pull_votes(const Route& route, Effects& effects) {
  const auto predecessor = route.predecessor(term_.self);
  if (!predecessor) return;
  std::array<PullEntry, kPullEntriesMax> wanted;
  std::uint32_t count = 0;
  for (Instance i = term_.decided_below; i < term_.next && count < kPullEntriesMax; ++i) {
    if (!term_.proposal(i).decided) wanted[count++] = {raw(i), ~std::uint64_t{0}};
  }
  effects.pull(configuration_.acceptors[*predecessor].endpoint, PullKind::kVote, term_.ballot,
               {wanted.data(), count});
  counters_[CoordinatorCounter::kVotesPulled].add(count);
}

std::optional<Instance> ProposalRetries::next_repeat(const dataplane::LinkState& link, Nanos now,
                                                     const Effects& effects) {
  DCHECK(repeat_below_ <= term_.next);
  repeat_next_ = std::max(repeat_next_, term_.decided_below);
  while (repeat_next_ < repeat_below_ && link.room_bytes != 0) {
    if (effects.room() < Effects::kPerStepMax) {
      timer_.schedule(now);
      break;
    }
    const Instance instance = repeat_next_;
    ++repeat_next_;
    if (term_.proposal(instance).decided) continue;
    counters_[CoordinatorCounter::kProposalsRepeated].add();
    repeated_at_ = now;
    return instance;
  }
  return std::nullopt;
}

}  // namespace annulus::consensus
