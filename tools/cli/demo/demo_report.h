// Collects the results of `annulus demo`, prints them, and decides whether the run has passed. The
// summary appears line by line while the demo runs, and fits a terminal of 80 by 24.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

#include "node/cluster.h"
#include "tools/cli/demo/failover_load.h"

namespace annulus::tools {

struct WorkloadResult {
  std::string what;  // Scripts find a workload in the JSON output by this text.
  std::uint64_t commands = 0;
  std::uint64_t wrong = 0;
  double seconds = 0;
  double per_second() const { return seconds > 0 ? static_cast<double>(commands) / seconds : 0; }
};

struct EmbeddedResult {
  std::string core_plan;
  std::string telemetry_before;
  std::string telemetry_after;
  std::vector<statemachine::StateHashes> hashes;
  std::uint64_t answered_early = 0;
  std::vector<std::uint64_t> executed_by_partition;
};

struct FailoverResult {
  std::string killed;
  double pause_before_seconds = 0;
  double pause_seconds = 0;
  WriteCounts writes;
  bool replicas_agree = false;
};

class DemoReport {
 public:
  enum class Format : std::uint8_t { kSummary, kDetails, kJson };

  explicit DemoReport(Format format) : format_(format) {}

  /// Prints a line at once, unless the format is JSON.
  void say(const std::string& line) const;
  /// The summary shows the workload's speed under `label`, or not at all if that is empty.
  void add(const std::string& label, WorkloadResult workload);
  /// Prints the rest. Fails if any check has failed.
  Status finish(const EmbeddedResult& embedded, const FailoverResult& failover) const;

 private:
  void print_details(const EmbeddedResult& embedded) const;
  void print_json(const EmbeddedResult& embedded, const FailoverResult& failover) const;
  void print_next_steps() const;

  const Format format_;
  std::vector<WorkloadResult> workloads_;
};

}  // namespace annulus::tools
