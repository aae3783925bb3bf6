// The result of a chaos run, as a table, as JSON, and as files for debugging.
#pragma once

#include "dataplane/result.h"
#include "tests/chaos/options.h"
#include "tests/chaos/plan.h"
#include "tests/chaos/verify.h"

namespace annulus::chaos {

struct InjectedFault {
  const FaultType* type = nullptr;
  Nanos begun = 0;  // or when idle clients resumed
  Nanos removed = 0;
  Nanos recovered = 0;
};

struct RunReport {
  Settings settings;
  std::vector<std::string> skipped;  // the names of faults that this run cannot inject
  Nanos duration = 0;
  std::vector<InjectedFault> faults;
  std::vector<std::pair<Nanos, Nanos>> stalls;  // when this process got no CPU, and for how long
  std::uint64_t elections = 0;
  std::uint64_t connections_lost = 0;
  std::uint64_t notifications = 0;
  std::uint64_t cached_values_confirmed = 0;
  std::uint64_t users_refused = 0;
  std::uint64_t timers_fired = 0;
  std::uint64_t gateway_deaths = 0;
  std::uint64_t gateway_events = 0;
  std::uint32_t moments_restored = 0;
  std::uint32_t moments_refused = 0;  // because nobody had witnessed them
  std::uint32_t replicas_equal = 0;
  /// With --everything: each rare path, and how often it was taken.
  std::vector<std::pair<std::string, std::uint64_t>> rare_paths = {};
  History history;
  Verdict verdict;
  std::vector<std::string> failures;  // other than those of the verdict
  bool interrupted = false;

  bool failed() const { return !failures.empty() || !verdict.anomalies.empty() || interrupted; }
};

void print_report(const RunOptions& options, const RunReport& report);
Status write_report(const RunOptions& options, const RunReport& report, const std::string& path);
/// Writes violation.txt and history.txt into the run's directory.
void keep_evidence(const RunOptions& options, const RunReport& report);

}  // namespace annulus::chaos
