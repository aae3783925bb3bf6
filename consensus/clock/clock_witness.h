// An acceptor's part in the cluster's time. It answers each ClockPoll with its calendar clock, and
// remembers how far those polls have found that clock to be off, and whether their senders have
// seen the clocks of entity services tick.
#pragma once

#include <cstdint>

#include "consensus/clock/host_clock.h"
#include "consensus/side_role.h"

namespace annulus::consensus {

class ClockWitness final : public SideRole {
 public:
  /// A skew is forgotten once no poll has confirmed it for this long.
  static constexpr Nanos kSkewLifetime = 5 * kSecond;
  /// A skew beyond the tolerance outweighs smaller ones for this long, because one service's clock
  /// can be wrong while another's is right.
  static constexpr Nanos kAlarmLifetime = 600 * kMillisecond;
  /// A fault that stops all ticks keeps clients waiting for at most this long.
  static constexpr Nanos kTickPatience = 30 * kSecond;

  /// `host` must outlive it.
  explicit ClockWitness(const HostClock& host) : host_(host) {}

  bool on_frame(const Received& in, Nanos now, Effects& effects) override;
  void set_figures(OrderFigures& figures, Nanos now) const override;
  /// Returns how far this machine's clock is ahead of the cluster's time, or 0 if that is unknown.
  std::int64_t skew_ms(Nanos now) const { return now < skew_expires_at_ ? skew_ms_ : 0; }
  /// Returns true if a client's value has to wait, because entity services would execute it at an
  /// outdated time. The patience runs out only while `can_order` is true.
  bool awaits_tick(bool can_order, Nanos now);

 private:
  const HostClock& host_;
  std::int64_t skew_ms_ = 0;
  Nanos skew_expires_at_ = 0;
  Nanos alarm_until_ = 0;
  Nanos current_until_ = 0;
  Nanos awaited_at_ = 0;
  Nanos awaited_for_ = 0;  // since the last tick
};

}  // namespace annulus::consensus
