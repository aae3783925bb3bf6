// An acceptor's part in the cluster's time. It answers each ClockPoll with its calendar clock, and
// remembers how far those polls have found that clock to be off.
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

  /// `host` must outlive it.
  explicit ClockWitness(const HostClock& host) : host_(host) {}

  bool on_frame(const Received& in, Nanos now, Effects& effects) override;
  void set_figures(OrderFigures& figures, Nanos now) const override;
  /// Returns how far this machine's clock is ahead of the cluster's time, or 0 if that is unknown.
  std::int64_t skew_ms(Nanos now) const { return now < skew_expires_at_ ? skew_ms_ : 0; }

 private:
  const HostClock& host_;
  std::int64_t skew_ms_ = 0;
  Nanos skew_expires_at_ = 0;
  Nanos alarm_until_ = 0;
};

}  // namespace annulus::consensus
