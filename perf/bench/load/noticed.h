// What the clients of a RedisLoad noticed in one run. Times are seconds since the run began.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "perf/bench/plot.h"
#include "perf/bench/report.h"

namespace annulus::bench {

struct Noticed {
  /// The correct replies to one pipeline.
  struct Answers {
    double at = 0;    // when its last reply came
    double took = 0;  // since it was due
    std::uint32_t count = 0;
  };
  std::vector<Answers> answers;  // in the order of `at`
  std::uint64_t commands = 0;
  std::uint64_t background_writes = 0;  // They are in neither `answers` nor `commands`.
  std::uint64_t errors = 0;
  double seconds = 0;

  double per_second() const { return static_cast<double>(commands) / seconds; }
  double per_second(double from, double to) const;
  /// The longest time without an answer.
  double longest_gap() const { return longest_gap(0, seconds); }
  double longest_gap(double from, double to) const;
  LatencyFigures latency() const;
  /// Commands a second in each whole `step`, with times that are `later`.
  Curve curve(const std::string& name, double step, double later = 0) const;
};

}  // namespace annulus::bench
