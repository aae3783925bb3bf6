#include "perf/bench/live/server_reports.h"

#include <gtest/gtest.h>

namespace annulus::bench {
namespace {

TEST(ServerReport, HasTheBusiestStageAndNoNotes) {
  const auto report = parse_server_report(R"({"cluster": "c", "process": "server2",
      "stages": [{"node": "a2", "stage": "acceptor", "busy": 0.2},
                 {"node": "r2", "stage": "worker", "busy": 0.9},
                 {"node": "p2", "stage": "proxy", "busy": 0.4}],
      "findings": [{"level": "limit", "cause": "stage", "text": "Busy.", "advice": "Add."},
                   {"level": "note", "cause": "none", "text": "Fine.", "advice": ""}]})");
  ASSERT_TRUE(report);
  EXPECT_EQ(report->process, "server2");
  EXPECT_EQ(report->busiest_stage, "r2.worker");
  ASSERT_EQ(report->findings.size(), 1U);
  EXPECT_EQ(report->findings[0].cause, "stage");
}

TEST(ServerReport, OtherAnswersAreNoReport) {
  for (const char* text : {"", "<html>", "[]", R"({"cluster": 1})", R"({"cluster": "c", "proc)"}) {
    EXPECT_FALSE(parse_server_report(text)) << text;
  }
}

/// Returns the metrics ports of servers at these hosts, with their Redis ports in 10.1.0.0/16.
std::string ports_for(tools::TransportKind transport, const std::vector<std::uint32_t>& hosts) {
  tools::Config config;
  config.cluster.transport = transport;
  config.process.metrics = {0, 9'464};
  for (const std::uint32_t host : hosts) {
    config.cluster.nodes.push_back({.kind = tools::NodeKind::kProxy,
                                    .name = std::to_string(config.cluster.nodes.size()),
                                    .address = {host, 4'000},
                                    .listen = {host + 0x10000, 6'379}});
  }
  std::string text;
  for (const auto& port : metrics_ports_of(config)) text += to_string(port) + " ";
  return text;
}

TEST(MetricsPorts, AreConsecutiveOnOneMachineAndAtTheRedisPortsAddress) {
  EXPECT_EQ(ports_for(tools::TransportKind::kUdp, {0x0a000001, 0x0a000002, 0x0a000001}),
            "10.1.0.1:9464 10.1.0.2:9464 10.1.0.1:9465 ");
  EXPECT_EQ(ports_for(tools::TransportKind::kDpdk, {0x0a000001, 0x0a000002}),
            "10.1.0.1:9464 10.1.0.2:9464 ");
}

}  // namespace
}  // namespace annulus::bench
