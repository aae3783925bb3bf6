#include "proxy/cluster/session_pool.h"

#include <algorithm>

namespace annulus::proxy {

void SessionPool::maintain(Nanos now) {
  refill(ordinary_, now);
  refill(long_, now);
}

void SessionPool::refill(Group& group, Nanos now) {
  using statemachine::SessionState;
  for (statemachine::SessionHandle& session : group.handles) {
    const SessionState state = client_.session_state(session);
    if (state == SessionState::kReady || state == SessionState::kOpening) continue;
    if (state != SessionState::kClosed) client_.close_session(session, now);
    session = group.handles.back();
    group.handles.pop_back();
    group.next = 0;
    break;  // The next call looks at the others.
  }
  while (group.handles.size() < group.count) {
    auto opened = client_.open_session(group.window, group.reply_bytes);
    if (!opened) return;
    state_.counters[ProxyCounter::kSessionsOpened].add();
    group.handles.push_back(*opened);
  }
}

bool SessionPool::submit_own(std::uint32_t place, std::uint8_t service, std::uint8_t flags,
                             std::span<const std::byte> body, std::uint64_t tag, Nanos now) {
  if (client_.is_down(place)) return false;
  const ProxyOptions& options = state_.options;
  for (const statemachine::SessionHandle session : ordinary_.handles) {
    std::span<std::byte> to;
    const auto outcome = client_.submit_at(
        place, session, service, flags, static_cast<std::uint32_t>(body.size()), tag, now, to,
        options.deadline, options.stream(flags == 0 ? OwnStream::kWrites : OwnStream::kReads));
    if (outcome != statemachine::SubmitOutcome::kAccepted) continue;
    std::ranges::copy(body, to.begin());
    return true;
  }
  return false;
}

}  // namespace annulus::proxy
