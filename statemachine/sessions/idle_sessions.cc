#include "statemachine/sessions/idle_sessions.h"

#include <algorithm>

namespace annulus::statemachine {

IdleSessions::IdleSessions(const IdleSessionsOptions& options, const SessionDirectory& sessions,
                           dataplane::SpscRing<consensus::Proposal>& out)
    : options_(options), sessions_(sessions), proposal_(options.node, options.epoch, out) {
  idle_.reserve(kExpiriesMax);
}

Nanos IdleSessions::poll(Nanos now) {
  if (now >= scan_at_) scan(now);
  return std::min(scan_at_, proposal_.poll(now));
}

void IdleSessions::scan(Nanos now) {
  if (scan_at_ != 0) attention_.on_timer(scan_at_, now);
  const Nanos awake = attention_.awake(now, now);
  const std::span<const SessionRecord> records = sessions_.records();
  const auto slots = static_cast<std::uint32_t>(records.size());
  seen_.resize(slots);
  const std::uint32_t end = std::min(next_slot_ + kSlotsPerPoll, slots);
  for (; next_slot_ < end; ++next_slot_) {
    const SessionRecord* session = &records[next_slot_];
    if (session->id == 0) continue;
    Seen& seen = seen_[next_slot_];
    if (seen.id != session->id || seen.activity != session->last_activity) {
      seen = {session->id, session->last_activity, awake};
    } else if (awake - seen.since >= options_.idle_after) {
      waiting_ = proposal_.undecided() || idle_.size() == kExpiriesMax;
      if (waiting_) break;
      const SystemHead head{static_cast<std::uint8_t>(SystemCommand::kExpireSession), {}};
      idle_.push_back({head, session->id, session->last_activity});
    }
  }
  // A round over all places takes about an eighth of the time that makes a session idle.
  const Nanos rounds = std::max((slots + kSlotsPerPoll - 1) / kSlotsPerPoll, 1U);
  scan_at_ = now + options_.idle_after / 8 / rounds;
  if (next_slot_ >= slots) next_slot_ = 0;
  if (!idle_.empty()) {
    proposal_.propose<CloseSession>(idle_, now);
    ++proposals_;
  }
  idle_.clear();
}

}  // namespace annulus::statemachine
