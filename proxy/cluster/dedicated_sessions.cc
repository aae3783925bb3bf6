#include "proxy/cluster/dedicated_sessions.h"

#include <algorithm>

namespace annulus::proxy {
namespace {

constexpr Nanos kNoDeadline = Nanos{10} * 365 * 24 * 3'600 * kSecond;
constexpr Nanos kPauseAfterRefusal = 100 * kMillisecond;

}  // namespace

statemachine::SubmitOutcome DedicatedSessions::submit(const Command& command, Nanos now) {
  if (client_.is_down(command.place)) return statemachine::SubmitOutcome::kBusy;
  using statemachine::SessionState;
  using statemachine::SubmitOutcome;
  std::vector<statemachine::SessionHandle>& sessions = by_place_[command.place];
  const std::uint8_t service = command.service != 0 ? command.service : service_;
  bool is_opening = false;
  for (auto session = sessions.begin(); session != sessions.end();) {
    const SessionState state = client_.session_state(*session);
    if (state != SessionState::kReady && state != SessionState::kOpening) {
      if (state == SessionState::kRefused) open_again_at_ = now + kPauseAfterRefusal;
      client_.close_session(*session, now);
      session = sessions.erase(session);
      continue;
    }
    is_opening |= state == SessionState::kOpening;
    std::span<std::byte> body;
    const SubmitOutcome outcome =
        client_.submit_at(command.place, *session, service, command.flags,
                          static_cast<std::uint32_t>(command.body.size()), command.tag, now, body,
                          kNoDeadline, command.stream, command.grant, command.kind);
    if (outcome == SubmitOutcome::kAccepted) std::ranges::copy(command.body, body.begin());
    if (outcome != SubmitOutcome::kWindowFull && outcome != SubmitOutcome::kSessionNotReady) {
      return outcome;
    }
    ++session;
  }
  if (!is_opening && sessions.size() < options_.sessions_max && now >= open_again_at_) {
    const auto opened = client_.open_session(options_.window, options_.reply_bytes);
    if (opened) sessions.push_back(*opened);
  }
  return SubmitOutcome::kBusy;
}

}  // namespace annulus::proxy
