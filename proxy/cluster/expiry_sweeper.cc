#include "proxy/cluster/expiry_sweeper.h"

#include <algorithm>

namespace annulus::proxy {
namespace {

/// Redis looks for expired keys as often.
constexpr Nanos kSweepInterval = 100 * kMillisecond;
/// If nobody waits for a key's removal, that only frees memory. The interval then
/// grows with the time since the last command.
constexpr Nanos kSilentIntervalMin = kSecond;
constexpr Nanos kSilentIntervalMax = 10 * kSecond;
/// While a backlog is left, the pause is this many times as long as the last search took.
constexpr Nanos kPausePerSearch = 3;

}  // namespace

void ExpirySweeper::sweep(Nanos now) {
  const bool may_send =
      is_needed() && clock_.is_settled() && proxy_health(state_.shared) == Health::kReady;
  partitions_.resize(statemachine::kPartitionsMax);
  was_awaited_ = is_awaited();
  due_at_ = kNever;
  for (std::uint32_t place = 0; place < partitions_.size(); ++place) {
    if (!state_.has_group_at(place)) continue;
    Partition& partition = partitions_[place];
    if (is_awaited() && partition.due_at != kNever) {
      partition.due_at = std::min(partition.due_at, partition.sent_at + kSweepInterval);
    }
    if (now >= partition.due_at) {
      partition = {now, may_send && send(place, now) ? kNever : now + kSweepInterval};
    }
    due_at_ = std::min(due_at_, partition.due_at);
  }
}

bool ExpirySweeper::send(std::uint32_t place, Nanos now) {
  if (!settings_.ensure_current(now)) return false;  // They say whether a removal raises an event.
  return clock_.send_search(place, tag_for(place), now);
}

void ExpirySweeper::on_answer(const statemachine::Completion& completion, Nanos now) {
  namespace kv = statemachine::kv;
  const auto place = static_cast<std::uint32_t>(id_of(completion));
  Partition& partition = partitions_[place];
  Nanos pause = is_awaited()
                    ? kSweepInterval
                    : std::clamp(now - clock_.told_at(), kSilentIntervalMin, kSilentIntervalMax);
  // The event of an expired field is of this class.
  if ((state_.events & redis::kHashEvents) != 0) pause = kSweepInterval;
  if ((kv::decode_integer(completion.reply) & kv::kMoreExpired) != 0) {
    pause = std::min(pause, kPausePerSearch * (now - partition.sent_at));
  }
  partition.due_at = now + pause;
  due_at_ = std::min(due_at_, partition.due_at);
}

}  // namespace annulus::proxy
