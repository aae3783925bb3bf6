#include "consensus/proposer/reply_timer.h"

#include <algorithm>
#include <utility>

namespace annulus::consensus {
namespace {

/// A replica is given at least this long, which is several times what a reply takes.
constexpr Nanos kTimeoutFloor = 250 * kMicrosecond;
/// How long the next frame of a long reply may take. Asking another replica instead would send
/// all of the reply a second time.
constexpr Nanos kNextFrameWithin = 50 * kMillisecond;
/// Packets from a replica may belong to other clients of the same port, so they extend the wait
/// only by this much.
constexpr Nanos kPacketsExtendMax = 250 * kMillisecond;

}  // namespace

ReplyTimer::ReplyTimer(Nanos first, Nanos ceiling)
    : delay_(first / 2, kTimeoutFloor / 2, ceiling / 2) {}

void ReplyTimer::record(Nanos asked_at, Nanos now) {
  const Nanos delay = now - asked_at;
  if (!std::exchange(measured_, true)) return delay_.lower_to(2 * delay);
  const Nanos usual = delay_.p99();
  if (delay > usual) {
    // Requests that were out together are late for one reason, which counts once.
    if (asked_at < raised_at_) return;
    raised_at_ = now;
  }
  delay_.record(std::min({delay, 8 * usual, usual + kStandstill}));
}

void ReplyTimer::on_frame(std::uint16_t replica, Nanos asked_at, bool more_follows, Nanos now) {
  replicas_[replica] = {now, asked_at, more_follows};
}

Nanos ReplyTimer::late_at(std::uint16_t replica, const dataplane::LinkState& link, Nanos asked_at,
                          Nanos since) const {
  const Replica& state = replicas_[replica];
  if (state.answers > asked_at) return since + usual_worst();  // It has passed this request by.
  const Nanos progress = std::max(since, state.heard_at);
  // Packets that arrived after the last complete frame are the beginning of a long one.
  const Nanos packet = std::min(link.received_at, progress + kPacketsExtendMax);
  const bool midway = state.more_follows || packet > state.heard_at;
  return std::max(progress + usual_worst(),
                  midway ? std::max(state.heard_at, packet) + kNextFrameWithin : 0);
}

}  // namespace annulus::consensus
