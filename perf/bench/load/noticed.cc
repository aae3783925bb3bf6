#include "perf/bench/load/noticed.h"

#include <algorithm>
#include <utility>

namespace annulus::bench {

double Noticed::per_second(double from, double to) const {
  double count = 0;
  auto each = std::ranges::upper_bound(answers, from, {}, &Answers::at);
  for (; each != answers.end() && each->at <= to; ++each) count += each->count;
  return count / (to - from);
}

double Noticed::longest_gap(double from, double to) const {
  double gap = 0;
  auto each = std::ranges::upper_bound(answers, from, {}, &Answers::at);
  for (; each != answers.end() && each->at <= to; ++each) {
    gap = std::max(gap, each->at - std::exchange(from, each->at));
  }
  return std::max(gap, to - from);
}

LatencyFigures Noticed::latency() const {
  std::vector<Answers> sorted = answers;
  std::ranges::sort(sorted, {}, &Answers::took);
  const auto us = [&](double share) {
    double left = share * static_cast<double>(commands);
    for (const Answers& each : sorted) {
      left -= each.count;
      if (left <= 0) return each.took * 1e6;
    }
    return 0.0;
  };
  return {us(0.5), us(0.99), us(0.999), us(1)};
}

Curve Noticed::curve(const std::string& name, double step, double later) const {
  Curve curve{name, {}};
  for (int i = 1; i * step <= seconds; ++i) {
    curve.points.emplace_back(later + i * step, per_second((i - 1) * step, i * step));
  }
  return curve;
}

}  // namespace annulus::bench
