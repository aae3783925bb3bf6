// Chooses the moments that a chaos run restores from its continuous backup, and judges the results
// by the history. All times are those of run_time().
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "dataplane/result.h"
#include "perf/bench/load/key_chooser.h"
#include "tests/chaos/history.h"

namespace annulus::chaos {

/// A moment may lack the writes of this last period, because recorded times are slightly late.
constexpr Nanos kMomentLagMax = kSecond;
/// The majority's time is measured over the network, so a moment may reach this much further.
constexpr Nanos kMomentLeadMax = 100 * kMillisecond;

struct BackupPeriods {
  /// Adds the periods in which the cluster decided nothing. Nobody knows when a command that was
  /// under way then took effect.
  void add_standstills(const History& history);
  /// The first moment was witnessed, so it must be restored. One of a disturbed period and one of
  /// an unwitnessed period follow, if there are such periods.
  std::vector<Nanos> draw_moments(bench::Random& random) const;
  /// `error` is what `backup extract` has printed.
  Status check_refusal(Nanos moment, const std::string& error) const;
  bool is_witnessed(Nanos moment) const;

  /// The backup had caught up at both ends.
  Interval recorded;
  /// The backup had been down or paused, or had had a wrong clock, for kMomentLagMax.
  std::vector<Interval> disturbed;
  /// No majority with right clocks may have told the backup what was decided in these periods.
  std::vector<Interval> unwitnessed;
};

/// `restored` has a read of every key from the restored state. That state must have the writes up
/// to one point of the history, and that point must be at `moment`.
Status check_moment(const History& history, Nanos moment, const std::vector<Access>& restored);

}  // namespace annulus::chaos
