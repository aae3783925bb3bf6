// The part of `annulus bench recovery` that has all ways to recover in one run.
#pragma once

#include <cstdint>
#include <string>

#include "dataplane/result.h"
#include "perf/bench/report.h"

namespace annulus::bench {

struct ModesOptions {
  std::uint32_t state_mb = 512;
  std::uint32_t old_mb = 256;  // of it, written anew before each kill
  std::uint32_t value_bytes = 1'024;
  std::string only;  // one mode; empty: all
  std::string plot;  // the picture's name; empty: none
};

Status run_recovery_modes(const ModesOptions& options, Report& report);

}  // namespace annulus::bench
