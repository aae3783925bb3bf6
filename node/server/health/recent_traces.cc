#include "node/server/health/recent_traces.h"

#include <algorithm>

#include "consensus/proposer/reader.h"

namespace annulus::tools {
namespace {

using TraceEntry = consensus::RecentTraces::Entry;

static_assert(kTracePartNames.size() == consensus::kTraceParts);

const char* cause_name(dataplane::StallCause cause) {
  return std::array{"worked", "faulted", "off_cpu"}[static_cast<std::size_t>(cause)];
}

bool is_unordered(const TraceEntry& entry) {
  return consensus::Reader::reads(entry.event.value.sequence);
}

BatchTrace describe_trace(const ClusterView& view, const TraceEntry& entry, Nanos now) {
  const consensus::Trace& trace = entry.event;
  const auto name = [&](std::uint32_t id, const std::string& otherwise = "") {
    if (id == 0) return otherwise;
    const auto node = std::ranges::find(view.nodes, consensus::NodeId{id}, &NodeView::id);
    return node != view.nodes.end() ? node->name : "member " + std::to_string(id);
  };
  const dataplane::Endpoint client{trace.client_address, trace.client_port};
  BatchTrace batch{.age_seconds = static_cast<double>(now - entry.ended) / kSecond,
                   .is_unordered = is_unordered(entry),
                   .commands = trace.commands,
                   .client = name(trace.value.proposer, dataplane::to_string(client)),
                   .coordinator = name(trace.coordinator),
                   .replica = name(trace.replica),
                   .late_replica = name(trace.late_replica),
                   .total_ns = trace.total_ns};
  std::ranges::copy(trace.parts_ns, batch.parts_ns.begin());
  if (trace.stall.ns != 0) {
    batch.stall = {name(trace.stall.node, batch.client), trace.stall.stage.data(),
                   cause_name(trace.stall.cause), trace.stall.ns, batch.age_seconds};
    if (const std::string_view reason = trace.hold(); !reason.empty()) {
      batch.stall->stage = "";
      batch.stall->cause = "held_for_" + std::string(reason);
    }
  }
  return batch;
}

/// Each sample counts for the commands that it stands for, so idle clients hardly matter.
const TraceEntry* weighted_median(std::vector<TraceEntry>& samples) {
  std::ranges::sort(samples, {}, &TraceEntry::length);
  std::uint64_t all = 0;
  for (const TraceEntry& sample : samples) all += sample.event.weight;
  std::uint64_t below = 0;
  for (const TraceEntry& sample : samples) {
    below += sample.event.weight;
    if (2 * below >= all) return &sample;
  }
  return nullptr;
}

}  // namespace

TraceReport trace_report(const ClusterView& view, const consensus::RecentTraces& traces,
                         const dataplane::RecentStalls& stalls, Nanos since, Nanos now) {
  TraceReport report{view.cluster, view.process};
  for (const bool wants_unordered : {false, true}) {
    std::vector<TraceEntry> samples = traces.latest(since);
    std::erase_if(samples,
                  [&](const TraceEntry& each) { return is_unordered(each) != wants_unordered; });
    if (const TraceEntry* const median = weighted_median(samples)) {
      report.typical.push_back(describe_trace(view, *median, now));
    }
  }
  for (const TraceEntry& entry : traces.longest(since)) {
    report.slowest.push_back(describe_trace(view, entry, now));
  }
  for (const auto& [ended, length, stall] : stalls.longest(since)) {
    report.stalls.push_back({"CPU " + std::to_string(stall.cpu) + " of " + view.process,
                             stall.stage.data(), cause_name(stall.cause),
                             static_cast<std::uint64_t>(length),
                             static_cast<double>(now - ended) / kSecond});
  }
  std::ranges::sort(report.slowest, std::greater{}, &BatchTrace::total_ns);
  std::ranges::sort(report.stalls, std::greater{}, &StallReport::ns);
  return report;
}

}  // namespace annulus::tools
