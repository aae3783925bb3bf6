#include "dataplane/link/receiver_set.h"

#include <algorithm>
#include <utility>

namespace annulus::dataplane::links {
namespace {

/// A member is left behind once it has held up the link for this much longer than it has kept up.
constexpr Nanos kDelayCausedMax = 2 * kMillisecond;
/// A slow member stays out for this long, and twice as long each time that it is slow again soon.
constexpr Nanos kExcludedFirst = 50 * kMillisecond;
constexpr Nanos kExcludedMax = kSecond;
/// A longer step between two calls means that the sender was stalled or idle.
constexpr Nanos kStepMax = 500 * kMicrosecond;

}  // namespace

void ReceiverSet::set(std::span<const ReceiverGroup::Receiver> receivers,
                      std::uint32_t voters_needed, std::uint64_t next_sequence) {
  std::erase_if(members_, [&](const Member& member) {
    return std::ranges::find(receivers, member.endpoint, &ReceiverGroup::Receiver::endpoint) ==
           receivers.end();
  });
  for (const ReceiverGroup::Receiver& receiver : receivers) {
    Member* member = find(receiver.endpoint);
    if (member == nullptr) {
      members_.push_back(
          {.endpoint = receiver.endpoint, .recipient = {packet_bytes_, next_sequence, may_sleep_}});
      member = &members_.back();
    }
    member->votes = receiver.votes;
    member->may_lag = receiver.may_lag;
    member->is_behind = receiver.is_behind;
  }
  voters_needed_ = voters_needed;
}

ReceiverSet::Member* ReceiverSet::find(const Endpoint& endpoint) {
  const auto found = std::ranges::find(members_, endpoint, &Member::endpoint);
  return found == members_.end() ? nullptr : &*found;
}

std::uint32_t ReceiverSet::active_voters() const {
  return static_cast<std::uint32_t>(std::ranges::count_if(
      members_, [](const Member& each) { return each.active && each.votes; }));
}

bool ReceiverSet::waits_for_silent() const {
  return std::ranges::any_of(members_,
                             [](const Member& each) { return each.active && each.unresponsive(); });
}

bool ReceiverSet::try_leave_behind(Member& member) {
  if (member.votes && active_voters() <= voters_needed_) return false;
  member.active = member.blamed = false;
  member.delay_caused = 0;
  member.recipient.restart_at(0);
  counters_[LinkCounter::kReceiversLeftBehind].add();
  return true;
}

bool ReceiverSet::try_exclude(Member& member, Nanos now) {
  if (!try_leave_behind(member)) return false;
  const bool again = now < member.may_rejoin_at + member.excluded_for;
  member.excluded_for = again ? std::min(2 * member.excluded_for, kExcludedMax) : kExcludedFirst;
  member.may_rejoin_at = now + member.excluded_for;
  return true;
}

bool ReceiverSet::try_rejoin(Member& member, Nanos now) {
  const bool needed = waits_for_silent() || active_voters() < voters_needed_;
  if ((now < member.may_rejoin_at || member.is_behind) && !needed) return false;
  member.active = true;
  counters_[LinkCounter::kReceiversRejoined].add();
  for (Member& other : members_) {
    if (other.active && other.unresponsive()) try_leave_behind(other);
  }
  return true;
}

bool ReceiverSet::note_blocking(Nanos now) {
  const Nanos step = std::min(now - std::exchange(noted_at_, now), kStepMax);
  std::uint32_t voters_ready = 0;
  std::uint32_t slow_replicas = 0;
  bool needs_slow_replica = false;
  for (const Member& member : members_) {
    if (!member.active) continue;
    const bool ready = !member.blocks && member.recipient.underused();
    voters_ready += member.votes && ready ? 1 : 0;
    if (member.votes || ready) continue;
    ++slow_replicas;
    needs_slow_replica |= !member.may_lag;
  }
  const bool could_go_on =
      voters_ready >= voters_needed_ && slow_replicas <= 1 && !needs_slow_replica;
  bool left = false;
  for (Member& member : members_) {
    if (!member.active) continue;
    member.delay_caused = std::max<Nanos>(member.delay_caused + (member.blamed ? step : -step), 0);
    member.blamed = member.blocks && could_go_on && !member.recipient.window_will_open();
    const bool too_slow = member.blamed && member.delay_caused > kDelayCausedMax;
    left |= too_slow && try_exclude(member, now);
    left |= member.active && member.is_behind && member.blocks && try_leave_behind(member);
  }
  return left;
}

}  // namespace annulus::dataplane::links
