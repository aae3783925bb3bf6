#include "consensus/coordinator/resign_policy.h"

#include <algorithm>

namespace annulus::consensus {
namespace {

/// The patience doubles with each resignation, up to this limit. There must be one, because the
/// acceptors that do not hear the coordinator may be a majority among themselves.
constexpr Nanos kPatienceMax = 600 * kSecond;
/// How long a refusal counts. Proposals are repeated every second, and some answers may be lost.
constexpr Nanos kRefusedFor = 4 * kSecond;
/// An election cannot help if too many disks are slow. It is still tried after this time, beyond
/// what the disks were measured to take, in case the votes are missing for another reason.
constexpr Nanos kStayForDisks = 10 * kSecond;

}  // namespace

void ResignPolicy::begin_term() {
  refused_at_ = {};
  stuck_since_ = 0;
}

AcceptorSet ResignPolicy::refusing(Nanos now) const {
  AcceptorSet refused{};
  for (std::uint32_t i = 0; i < configuration_.acceptors.size(); ++i) {
    const Nanos at = refused_at_[i];
    if (at != 0 && timer_.awake(now) - at < kRefusedFor) refused = refused | just(i);
  }
  return refused;
}

bool ResignPolicy::has_writing_majority(Nanos now) const {
  const AcceptorSet usable{raw(present_) & ~raw(refusing(now))};
  return options_.has_log && size(usable) >= configuration_.majority();
}

/// It stays for a while if a majority has accepted the proposal, has refused it or is writing it.
/// Each of these shows that the coordinator is not cut off.
bool ResignPolicy::stays(const Term::Proposal& oldest, bool is_delivered, Nanos now) {
  CHECK(term_.active() && !oldest.decided);
  const int majority = configuration_.majority();
  const Nanos awake = timer_.awake(now);
  if (stuck_since_ == 0) stuck_since_ = awake;
  const Nanos overdue = awake - stuck_since_ - 2 * std::max(term_.quorum_time, oldest.slowest_vote);
  const AcceptorSet refused = refusing(now);
  if (size(oldest.votes | refused) >= majority) {
    if (overdue < patience_) return true;
    double_patience();
    return false;
  }
  if (!options_.has_log || !is_delivered) return false;
  const AcceptorSet writing{raw(present_) & ~raw(oldest.votes | refused)};
  if (size(oldest.votes | writing) < majority) return false;
  // Absent acceptors count here. They may be dead, but they may also be cut off only from this
  // coordinator, and form a majority with those that have voted.
  const int others = static_cast<int>(configuration_.acceptors.size()) -
                     size(writing | refused | just(term_.self));
  return overdue < (others >= majority ? 0 : kStayForDisks);
}

/// Other acceptors may have more space. If none has, each gets its turn again, twice as late each
/// time, until one can retire a replica or a checkpoint frees space.
bool ResignPolicy::yields_for_space(Nanos now) {
  const Nanos awake = timer_.awake(now);
  if (crowded_since_ == 0) crowded_since_ = awake;
  const Nanos wait = 2 * options_.replica_gone * (patience_ / kPatienceFirst);
  if (awake - crowded_since_ < wait) return false;
  crowded_since_ = 0;
  yields_until_ = now + wait;
  double_patience();
  return true;
}

void ResignPolicy::double_patience() {
  CHECK(patience_ >= kPatienceFirst);
  patience_ = std::min(2 * patience_, kPatienceMax);
}

}  // namespace annulus::consensus
