#include "tools/cli/trace/trace.h"

#include <gtest/gtest.h>

#include "node/server/health/recent_traces.h"
#include "node/server/status/status_json.h"

namespace annulus::tools {
namespace {

TEST(Trace, ShowsTheBatchOfMostCommandsAndTheSlowestOfEachSecond) {
  consensus::RecentTraces traces;
  const auto add = [&](Nanos ended, Nanos total, std::uint32_t weight) {
    consensus::Trace trace{.total_ns = static_cast<std::uint64_t>(total),
                           .weight = weight,
                           .client_address = dataplane::kLoopback,
                           .client_port = 9,
                           .replica = 4};
    trace.set(consensus::TracePart::kQueue, total - kMicrosecond);
    if (weight == 0) trace.stall = {trace.total_ns, 4, dataplane::StallCause::kFaulted, {"worker"}};
    trace.settle();
    traces.add({ended, total, trace}, weight != 0);
  };
  add(50 * kSecond, 900 * kMillisecond, 0);
  add(95 * kSecond, 30 * kMillisecond, 0);
  add(95 * kSecond, 20 * kMillisecond, 0);
  for (int i = 0; i < 5; ++i) add(98 * kSecond, 500 * kMicrosecond, 1);
  add(99 * kSecond, 81 * kMicrosecond, 1'000);
  const ClusterView view{"c", "server1", {{"replica1", "", {}, consensus::NodeId{4}}}};
  const auto report = read_status<TraceReport>(
      write_status(trace_report(view, traces, {}, 90 * kSecond, 100 * kSecond)));
  ASSERT_TRUE(report);
  std::string text;
  for (const std::string& line : render_traces({*report}, 10)) text += line + "\n";
  for (const char* const expected : {
           "network     1.0 us   1.0 us  1.0 us   1.0 us\n",
           "total      81.0 us  30.0 ms  500 us  81.0 us\n",
           "SLOW 1: mostly queue, 5 s ago. 127.0.0.1:9 sent it, and replica1 answered.",
           "replica1, the stage worker was in page faults for 30.0 ms.",
       }) {
    EXPECT_TRUE(text.contains(expected)) << text;
  }
}

TEST(Trace, SaysWhyAClientHasHeldABatch) {
  consensus::Trace trace{.total_ns = 31 * kMillisecond, .replica = 4};
  trace.set(consensus::TracePart::kBatching, 30 * kMillisecond);
  trace.note_hold("cost");
  trace.settle();
  consensus::RecentTraces traces;
  traces.add({95 * kSecond, trace.total(), trace}, false);
  const ClusterView view{"c", "server1", {{"replica1", "", {}, consensus::NodeId{4}}}};
  std::string text;
  for (const std::string& line :
       render_traces({trace_report(view, traces, {}, 90 * kSecond, 100 * kSecond)}, 10)) {
    text += line.substr(std::min(line.find_first_not_of(' '), line.size())) + " ";
  }
  EXPECT_TRUE(text.contains("The client held it for 30.0 ms, because its commands are costly"))
      << text;
}

}  // namespace
}  // namespace annulus::tools
