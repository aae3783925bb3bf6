#include "statemachine/execution/sequencer/worker_times.h"

#include <algorithm>
#include <utility>

namespace annulus::statemachine {
namespace {

/// The load counts as heavy from the first share of the busiest worker's time on, and until it is
/// below the second. They are far apart, because better borders lower that share.
constexpr double kHeavyLoadFrom = 0.75;
constexpr double kHeavyLoadUntil = 0.2;

}  // namespace

void WorkerTimes::watch(const dataplane::Counters<dataplane::StageCounter>& counters) {
  workers_.push_back({&counters[dataplane::StageCounter::kUsefulCycles], 0});
  cycles_.push_back(0);
}

std::span<const std::uint64_t> WorkerTimes::end_period(Nanos now) {
  std::uint64_t most = 0;
  for (std::size_t i = 0; i < workers_.size(); ++i) {
    const std::uint64_t total = workers_[i].cycles->get();
    cycles_[i] = total - std::exchange(workers_[i].before_period, total);
    most = std::max(most, cycles_[i]);
  }
  const auto period = static_cast<double>(now - std::exchange(began_at_, now));
  if (std::exchange(is_discarded_, false) || most == 0) return {};
  const double busy = static_cast<double>(most) / dataplane::TscClock::cycles_per_nano();
  is_loaded_ = busy >= (is_loaded_ ? kHeavyLoadUntil : kHeavyLoadFrom) * period;
  return is_loaded_ ? cycles_ : std::span<const std::uint64_t>();
}

}  // namespace annulus::statemachine
