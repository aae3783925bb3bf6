#include "tests/chaos/report.h"

#include <algorithm>
#include <cinttypes>
#include <cstdio>
#include <fstream>
#include <nlohmann/json.hpp>

namespace annulus::chaos {
namespace {

double milliseconds(Nanos time) { return static_cast<double>(time) / kMillisecond; }

/// What the native client, or all Redis connections together, have seen.
struct ClientTotals {
  ClientTotals(const History& history, bool is_native) {
    for (const Transaction& each : history) {
      if ((each.client == kNativeClient) != is_native) continue;
      ++sent;
      answered += each.outcome == Outcome::kAnswered;
      reply_lost += each.outcome == Outcome::kReplyLost;
      unknown += each.outcome == Outcome::kUnknown;
      not_executed += each.outcome == Outcome::kNotExecuted;
      if (each.is_complete() && each.writes()) write_times.push_back(each.ended);
    }
    std::ranges::sort(write_times);
  }

  double longest_gap_ms(const InjectedFault& fault) const {
    Nanos longest = 0;
    Nanos last = fault.begun;
    for (auto at = std::ranges::lower_bound(write_times, last); last < fault.recovered;) {
      const Nanos next = at == write_times.end() ? fault.recovered : *at++;
      longest = std::max(longest, next - last);
      last = next;
    }
    return milliseconds(longest);
  }

  void print(const char* name) const {
    std::printf("%-20s %9zu %9zu %11zu %9zu %13zu\n", name, sent, answered, reply_lost, unknown,
                not_executed);
  }

  nlohmann::json to_json() const {
    return {{"sent", sent},
            {"answered", answered},
            {"reply_lost", reply_lost},
            {"unknown", unknown},
            {"not_executed", not_executed}};
  }

  std::size_t sent = 0;
  std::size_t answered = 0;
  std::size_t reply_lost = 0;
  std::size_t unknown = 0;
  std::size_t not_executed = 0;
  std::vector<Nanos> write_times;
};

double longest_stall_ms(const RunReport& report, Nanos begin = 0, Nanos end = kNever) {
  Nanos longest = 0;
  for (const auto& [at, length] : report.stalls) {
    if (at + length > begin && at < end) longest = std::max(longest, length);
  }
  return milliseconds(longest);
}

struct FaultRow {
  std::uint32_t times = 0;
  double native_gap_ms = 0;
  double proxy_gap_ms = 0;
  double stall_ms = 0;
  double return_ms = 0;
};

struct Summary {
  explicit Summary(const RunReport& report)
      : native(report.history, true), proxy(report.history, false) {
    for (const InjectedFault& fault : report.faults) {
      FaultRow& row = rows[fault.type->name];
      ++row.times;
      row.native_gap_ms = std::max(row.native_gap_ms, native.longest_gap_ms(fault));
      row.proxy_gap_ms = std::max(row.proxy_gap_ms, proxy.longest_gap_ms(fault));
      row.stall_ms = std::max(row.stall_ms, longest_stall_ms(report, fault.begun, fault.recovered));
      row.return_ms = std::max(row.return_ms, milliseconds(fault.recovered - fault.removed));
    }
    for (const Transaction& each : report.history) {
      if (!each.error.empty() && each.outcome != Outcome::kUnexpected) ++errors[each.error];
    }
  }

  ClientTotals native;
  ClientTotals proxy;
  std::map<std::string, FaultRow> rows;
  std::map<std::string, std::size_t> errors;
};

std::string failure_text(const RunReport& report) {
  std::string text;
  for (const std::string& failure : report.failures) text += "FAILED: " + failure + "\n";
  for (const auto& [anomaly, example] : report.verdict.anomalies) {
    text += std::string("FAILED: ") + describe(anomaly) + "\n";
    for (const std::string& line : example) text += "  " + line + "\n";
  }
  return text;
}

}  // namespace

void print_report(const RunOptions& options, const RunReport& report) {
  const Summary summary(report);
  std::printf("\n%-20s %6s %9s %9s %9s %9s\n", "fault", "times", "native", "proxy", "stall",
              "return");
  for (const auto& [name, row] : summary.rows) {
    std::printf("%-20s %6u %9.0f %9.0f %9.0f %9.0f\n", name.c_str(), row.times, row.native_gap_ms,
                row.proxy_gap_ms, row.stall_ms, row.return_ms);
  }
  std::printf(
      "These are the longest times in ms: without an acknowledged write (native, proxy), without\n"
      "a CPU for this process (stall), and from the fault's end to full health (return).\n\n");
  std::printf("%-20s %9s %9s %11s %9s %13s\n", "transactions", "sent", "answered", "reply lost",
              "unknown", "not executed");
  summary.native.print("native client");
  summary.proxy.print("Redis ports");
  for (const auto& [error, count] : summary.errors) {
    std::printf("%9zu times: %.80s\n", count, error.c_str());
  }
  if (report.settings.caching) {
    std::printf("%9" PRIu64 " times a cached value was confirmed\n",
                report.cached_values_confirmed);
  }
  if (report.settings.users) {
    std::printf("%9" PRIu64 " times a user's loss of rights held at once\n", report.users_refused);
  }
  if (report.settings.entities) {
    std::printf("%9" PRIu64 " timers fired once, and not early\n", report.timers_fired);
    std::printf("%9" PRIu64 " events of orders were consumed once, through %" PRIu64
                " deaths of gateways\n",
                report.gateway_events, report.gateway_deaths);
  }
  if (report.settings.backup) {
    std::printf("%9u restored moments matched the history, and %u unwitnessed ones were refused\n",
                report.moments_restored, report.moments_refused);
  }
  if (!report.rare_paths.empty()) std::printf("\nrare paths\n");
  for (const auto& [what, count] : report.rare_paths) {
    std::printf("  %-48s %" PRIu64 "%s\n", what.c_str(), count, count == 0 ? "  NEVER" : "");
  }
  std::printf("\nelections %" PRIu64 ", lost connections %" PRIu64 ", notifications %" PRIu64
              ", replicas with equal states %u\n%s",
              report.elections, report.connections_lost, report.notifications,
              report.replicas_equal, failure_text(report).c_str());
  if (report.interrupted) {
    std::printf("interrupted: nothing was verified\n");
  } else if (report.failed()) {
    std::printf("seed %" PRIu64 " failed; logs, faults and history are in %s\n", options.seed,
                options.directory.c_str());
  } else {
    std::printf("passed: %zu transactions are strictly serializable, in each connection's order\n",
                report.history.size());
  }
}

Status write_report(const RunOptions& options, const RunReport& report, const std::string& path) {
  using nlohmann::json;
  const Summary summary(report);
  json all = {{"transport", options.transport},
              {"durability", options.durability},
              {"seed", options.seed},
              {"settings", describe(report.settings)},
              {"skipped", report.skipped},
              {"rate_per_second", options.rate},
              {"seconds", milliseconds(report.duration) / 1'000},
              {"native", summary.native.to_json()},
              {"proxy", summary.proxy.to_json()},
              {"errors", summary.errors},
              {"elections_won", report.elections},
              {"connections_lost", report.connections_lost},
              {"notifications", report.notifications},
              {"users_refused", report.users_refused},
              {"cached_values_confirmed", report.cached_values_confirmed},
              {"timers_fired", report.timers_fired},
              {"gateway_deaths", report.gateway_deaths},
              {"gateway_events", report.gateway_events},
              {"moments_restored", report.moments_restored},
              {"moments_refused", report.moments_refused},
              {"longest_stall_ms", longest_stall_ms(report)},
              {"replicas_equal", report.replicas_equal},
              {"operations_judged", report.interrupted ? 0 : report.history.size()},
              {"objects", report.verdict.keys},
              {"failures", report.failures},
              {"violations", json::array()},
              {"interrupted", report.interrupted},
              {"passed", !report.failed()},
              {"faults", json::array()}};
  for (const auto& [what, count] : report.rare_paths) all["rare_paths"][what] = count;
  for (const auto& [anomaly, example] : report.verdict.anomalies) {
    all["violations"].push_back(describe(anomaly));
  }
  for (const auto& [name, row] : summary.rows) {
    all["faults"].push_back({{"fault", name},
                             {"times", row.times},
                             {"native_gap_ms", row.native_gap_ms},
                             {"proxy_gap_ms", row.proxy_gap_ms},
                             {"stall_ms", row.stall_ms},
                             {"return_ms", row.return_ms}});
  }
  const std::string text = all.dump(1, ' ', false, json::error_handler_t::replace);
  if (std::ofstream(path) << text << std::endl) return {};
  return Error{path + ": cannot be written; name another file with --json"};
}

void keep_evidence(const RunOptions& options, const RunReport& report) {
  std::ofstream(options.directory + "/violation.txt") << failure_text(report);
  std::ofstream history(options.directory + "/history.txt");
  for (const Transaction& each : report.history) history << describe(each) << '\n';
}

}  // namespace annulus::chaos
