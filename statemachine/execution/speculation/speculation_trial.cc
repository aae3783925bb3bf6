#include "statemachine/execution/speculation/speculation_trial.h"

#include <algorithm>
#include <bit>
#include <optional>
#include <span>

namespace annulus::statemachine {
namespace {

/// A limit keeps the verdict recent: at most four cycles reverse it after the load has changed.
constexpr int kTrialScoreMax = 3;
/// Speculation takes CPU time that the replica does not see in its own response, such as that of
/// sending. So it has to save this share of the time, and noise alone does not keep it on.
constexpr Nanos kTrialGainPercentLeast = 5;

/// The median of the samples whose bits are set in `mask`, unless there are too few of them. A
/// mean would be decided by a single stall of the disk.
std::optional<Nanos> window_median(std::span<const Nanos> samples, std::uint32_t mask) {
  std::array<Nanos, SpeculationTrial::kWindowInstances> present{};
  std::size_t count = 0;
  for (std::size_t i = 0; i < present.size(); ++i) {
    if ((mask >> i & 1U) != 0) present[count++] = samples[i];
  }
  if (count < present.size() / 4) return {};
  std::nth_element(present.data(), present.data() + count / 2, present.data() + count);
  return present[count / 2];
}

}  // namespace

bool SpeculationTrial::allows(consensus::Instance instance) const {
  const std::uint64_t window = raw(instance) % kCycleInstances / kWindowInstances;
  return !is_enabled_ || window == 0 || (window != 1 && score_ >= 0);
}

void SpeculationTrial::on_executed(consensus::Instance instance, Nanos received) {
  if (!is_enabled_) return;
  if (const std::uint64_t cycle = raw(instance) / kCycleInstances; cycle != cycle_) {
    cycle_ = cycle;
    untimed_ = timed_ = 0;
  }
  const std::uint64_t position = raw(instance) % kCycleInstances;
  has_ended_ = position >= kSamples && (untimed_ | timed_) != 0;
  if (position >= kSamples) return;
  samples_[position] = received;
  untimed_ |= 1U << position;
}

void SpeculationTrial::update(Nanos now) {
  timed_ |= untimed_;
  for (; untimed_ != 0; untimed_ &= untimed_ - 1) {
    Nanos& sample = samples_[static_cast<std::size_t>(std::countr_zero(untimed_))];
    sample = now - sample;
  }
  if (!has_ended_) return;
  compare_windows();
  has_ended_ = false;
  timed_ = 0;
}

void SpeculationTrial::compare_windows() {
  const std::span<const Nanos> samples = samples_;
  const auto with = window_median(samples, timed_);
  const auto without = window_median(samples.subspan(kWindowInstances), timed_ >> kWindowInstances);
  if (!with || !without) {
    // A replica that few instances concern must not keep an old verdict against speculation.
    if (score_ < 0) ++score_;
  } else {
    const bool pays = *with * 100 <= *without * (100 - kTrialGainPercentLeast);
    score_ = std::clamp(score_ + (pays ? 1 : -1), -kTrialScoreMax, kTrialScoreMax);
  }
}

}  // namespace annulus::statemachine
