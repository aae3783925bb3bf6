// Has the cluster remove expired keys while their events are on, so that subscribers hear of a key
// soon after it has expired, also if nobody sends commands. Only the first thread of a proxy does.
#pragma once

#include <cstdint>

#include "proxy/cluster/clock_sync.h"

namespace annulus::proxy {

class ExpirySweeper {
 public:
  /// Its command has this tag, which no slot and no other command has.
  static constexpr std::uint64_t kTag = std::uint64_t{18} << 32U | UINT32_MAX;

  ExpirySweeper(const ThreadState& state, SessionPool& sessions, ClockSync& clock)
      : state_(state), sessions_(sessions), clock_(clock) {}

  void poll(Nanos now) {
    if (now >= deadline()) sweep(now);
  }
  Nanos deadline() const {
    return (state_.events & redis::kExpiredEvents) != 0 && state_.is_first() ? due_at_ : kNever;
  }
  void on_answer(const statemachine::Completion& completion, Nanos now);

 private:
  void sweep(Nanos now);

  const ThreadState& state_;
  SessionPool& sessions_;
  ClockSync& clock_;
  Nanos due_at_ = 0;  // kNever while a command is in flight
};

}  // namespace annulus::proxy
