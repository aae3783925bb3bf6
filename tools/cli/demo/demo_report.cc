#include "tools/cli/demo/demo_report.h"

#include <cerrno>
#include <cinttypes>
#include <cstdio>
#include <nlohmann/json.hpp>

#include "dataplane/dpdk/dpdk.h"
#include "tools/cli/top/top.h"

namespace annulus::tools {
namespace {

std::string with_commas(std::uint64_t number) {
  std::string text = std::to_string(number);
  for (std::size_t end = text.size(); end > 3; end -= 3) text.insert(end - 3, 1, ',');
  return text;
}

}  // namespace

void DemoReport::say(const std::string& line) const {
  if (format_ == Format::kJson) return;
  std::printf("%s\n", line.c_str());
  std::fflush(stdout);
}

void DemoReport::add(const std::string& label, WorkloadResult workload) {
  if (format_ != Format::kJson && !label.empty()) {
    const std::string rate = with_commas(static_cast<std::uint64_t>(workload.per_second()));
    std::printf("  %-54s %11s commands/s\n", label.c_str(), rate.c_str());
    std::fflush(stdout);
  }
  workloads_.push_back(std::move(workload));
}

Status DemoReport::finish(const EmbeddedResult& embedded, const FailoverResult& failover) const {
  if (format_ == Format::kJson) print_json(embedded, failover);
  if (format_ == Format::kDetails) print_details(embedded);
  std::uint64_t replies = 0;
  std::uint64_t wrong = 0;
  std::string failures;
  for (const WorkloadResult& workload : workloads_) {
    replies += workload.commands;
    wrong += workload.wrong;
    if (workload.wrong != 0) failures += "'" + workload.what + "' got wrong replies; ";
  }
  const WriteCounts& writes = failover.writes;
  const bool equal = agree(embedded.hashes) && failover.replicas_agree;
  if (writes.lost != 0) failures += "acknowledged writes were lost; ";
  if (writes.duplicated != 0) failures += "writes were executed twice; ";
  if (!equal) failures += "the replicas' states differ; ";

  say(failures.empty() ? "\nVerified" : "\nFAILED");
  say("  " + with_commas(replies) + " replies were checked: " + with_commas(wrong) + " wrong.");
  say("  " + with_commas(writes.acknowledged) + " writes were acknowledged around the kill: " +
      with_commas(writes.lost) + " lost, " + with_commas(writes.duplicated) + " executed twice.");
  say(equal ? "  The replicas have the same state, including the one that was killed."
            : "  The replicas' states differ.");
  if (!failures.empty()) return Error{failures + "this is a bug, please report it"};
  print_next_steps();
  return {};
}

void DemoReport::print_next_steps() const {
  const std::string program = program_invocation_name;  // It may not be in the user's PATH.
  say("\nTry next (the manual begins at docs/README.md)");
  say("  Start a cluster:       " + program + " dev --port 6379");
  say("  In another terminal:   redis-cli -p 6379 SET k v   (package redis-tools)");
  if (format_ == Format::kSummary) say("  See where time goes:   " + program + " demo --details");
}

void DemoReport::print_details(const EmbeddedResult& embedded) const {
  std::printf("\n%-52s %12s %12s %8s\n", "TRAFFIC", "COMMANDS", "PER SECOND", "WRONG");
  for (const WorkloadResult& workload : workloads_) {
    std::printf("%-52s %12" PRIu64 " %12.0f %8" PRIu64 "\n", workload.what.c_str(),
                workload.commands, workload.per_second(), workload.wrong);
  }
  say("\nreads answered from speculative execution: " + with_commas(embedded.answered_early));
  for (std::size_t i = 0; i < embedded.executed_by_partition.size(); ++i) {
    say("commands executed by partition " + std::to_string(i) + ": " +
        with_commas(embedded.executed_by_partition[i]));
  }
  say("\nThe following tables describe the cluster in one process.\n" + embedded.core_plan);
  for (const auto& line : render_tables({embedded.telemetry_before}, {embedded.telemetry_after})) {
    say(line);
  }
  std::printf("\n%-10s %16s %18s %18s\n", "REPLICA", "INSTANCE", "STATE HASH", "KEPT HASH");
  for (std::size_t i = 0; i < embedded.hashes.size(); ++i) {
    const statemachine::StateHashes& hashes = embedded.hashes[i];
    std::printf("replica%-3zu %16" PRIu64 "   %016" PRIx64 "   %016" PRIx64 "\n", i + 1,
                raw(hashes.executed), hashes.recomputed, hashes.kept);
  }
}

void DemoReport::print_json(const EmbeddedResult& embedded, const FailoverResult& failover) const {
  nlohmann::json report = {
      {"state_hashes_equal", agree(embedded.hashes) && failover.replicas_agree},
      {"answered_early", embedded.answered_early},
      {"executed_by_partition", embedded.executed_by_partition}};
  for (const WorkloadResult& workload : workloads_) {
    report["traffic"].push_back({{"what", workload.what},
                                 {"commands", workload.commands},
                                 {"commands_per_second", workload.per_second()},
                                 {"wrong", workload.wrong}});
  }
  report["failover"] = {{"killed", failover.killed},
                        {"pause_before_ms", failover.pause_before_seconds * 1'000},
                        {"pause_ms", failover.pause_seconds * 1'000},
                        {"acknowledged", failover.writes.acknowledged},
                        {"lost", failover.writes.lost},
                        {"duplicated", failover.writes.duplicated}};
  if (!dataplane::built_with_dpdk()) {
    report["skipped"] = "the run over DPDK is skipped: this program was built without DPDK";
  }
  report["telemetry"] = nlohmann::json::parse(embedded.telemetry_after);
  std::printf("%s\n", report.dump(2).c_str());
}

}  // namespace annulus::tools
