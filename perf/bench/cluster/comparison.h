// Lets Annulus and a Redis or Valkey server take turns at one load, and reports their ratio.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <string>

#include "perf/bench/report.h"

namespace annulus::bench {

using Rates = std::map<std::string, double>;  // per second, by the name of the test

struct Comparison {
  std::string experiment;
  std::string title;  // It says what is compared with what.
  std::string unit;
  std::map<std::string, std::string> config;
  /// Each of these starts its servers anew, and verifies the results before it returns them.
  std::function<annulus::Result<Rates>()> run_annulus;
  std::function<annulus::Result<Rates>()> run_other;
};

Status run_comparison(const Comparison& comparison, std::uint32_t rounds, Report& report);

}  // namespace annulus::bench
