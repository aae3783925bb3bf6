#include "tools/cli/trace/trace.h"

#include <algorithm>
#include <map>

#include "node/server/health/units.h"

namespace annulus::tools {
namespace {

constexpr std::size_t kSlowestShown = 4;

std::string nanos_text(std::uint64_t nanos) {
  return nanos == 0 ? "-" : duration_text(static_cast<double>(nanos));
}

std::string age_text(double seconds) { return std::to_string(std::lround(seconds)) + " s ago"; }

const char* hold_text(std::string_view cause) {
  if (cause == "held_for_burst") return "it had far more such commands under way than usual";
  if (cause == "held_for_cost") return "its commands are costly, and had to wait for their turn";
  if (cause == "held_for_order") return "it had to follow earlier commands";
  return "its earlier batches had left no room";
}

std::string stall_text(const StallReport& stall) {
  if (stall.cause.starts_with("held_for_")) {
    return "The client held it for " + nanos_text(stall.ns) + ", because " +
           hold_text(stall.cause) + ".";
  }
  const char* const verb = stall.cause == "worked"    ? " worked"
                           : stall.cause == "faulted" ? " was in page faults"
                                                      : " was off its CPU";
  return "On " + stall.place + ", the " + (stall.stage.empty() ? "thread" : "stage ") +
         stall.stage + verb + " for " + nanos_text(stall.ns) + ".";
}

std::string batch_text(const BatchTrace& batch) {
  const auto largest = std::ranges::max_element(batch.parts_ns) - batch.parts_ns.begin();
  std::string text = std::string("mostly ") + kTracePartNames[static_cast<std::size_t>(largest)] +
                     ", " + age_text(batch.age_seconds) + ". " + batch.client + " sent it, ";
  if (!batch.coordinator.empty()) text += batch.coordinator + " ordered it, ";
  text += "and " + batch.replica + " answered";
  if (!batch.late_replica.empty()) text += ", because " + batch.late_replica + " was late";
  return text + "." + (batch.stall ? " " + stall_text(*batch.stall) : "");
}

void add_batches(const TraceReport& report, Screen& screen) {
  std::vector<Screen> rows = {{""}, {"commands"}};
  for (const char* const part : kTracePartNames) rows.push_back({part});
  rows.push_back({"total"});
  const auto add_column = [&](const std::string& title, const BatchTrace& batch) {
    rows[0].push_back(title);
    rows[1].push_back(std::to_string(batch.commands));
    for (std::size_t i = 0; i < batch.parts_ns.size(); ++i) {
      rows[2 + i].push_back(nanos_text(batch.parts_ns[i]));
    }
    rows.back().push_back(nanos_text(batch.total_ns));
  };
  for (const BatchTrace& batch : report.typical) {
    add_column(batch.is_unordered ? "TYPICAL READ" : "TYPICAL", batch);
  }
  Screen notes = {""};
  for (std::size_t i = 0; i < std::min(report.slowest.size(), kSlowestShown); ++i) {
    const std::string title = "SLOW " + std::to_string(i + 1);
    add_column(title, report.slowest[i]);
    add_wrapped(notes, title + ": " + batch_text(report.slowest[i]));
  }
  add_table(screen, 1, rows);
  screen.append_range(notes);
}

}  // namespace

Screen render_traces(const std::vector<TraceReport>& reports, int seconds,
                     const std::string& place) {
  // Every replica gets the same traces, but one that has just started has fewer.
  std::map<std::string, const TraceReport*> clusters;
  std::vector<StallReport> stalls;
  for (const TraceReport& report : reports) {
    const TraceReport*& fullest = clusters[report.cluster];
    if (fullest == nullptr || fullest->slowest.size() < report.slowest.size()) fullest = &report;
    stalls.append_range(report.stalls);
  }
  const std::string period = " the last " + std::to_string(seconds) + " s";
  Screen screen;
  for (const auto& [cluster, report] : clusters) {
    if (!screen.empty()) screen.emplace_back();
    if (clusters.size() > 1) add_wrapped(screen, "Cluster " + cluster);
    if (report->slowest.empty()) {
      add_wrapped(screen, "No batch was traced in" + period + ". Traces need a replica on " +
                              place + " and a client that sends commands.");
    } else {
      screen.push_back("Batches of" + period + ", from the first command to the last reply:");
      add_batches(*report, screen);
    }
  }
  if (stalls.empty()) return screen;
  screen.insert(screen.end(), {"", "The longest stalls on " + place + ":"});
  std::ranges::sort(stalls, std::greater{}, &StallReport::ns);
  stalls.resize(std::min(stalls.size(), kSlowestShown));
  for (const StallReport& stall : stalls) {
    add_wrapped(screen, age_text(stall.age_seconds) + ": " + stall_text(stall));
  }
  return screen;
}

}  // namespace annulus::tools
