#include "tools/cli/top/top.h"

#include <gtest/gtest.h>

#include <thread>

#include "dataplane/stage.h"
#include "node/server/health/status_page.h"
#include "node/server/telemetry/telemetry.h"

namespace annulus::tools {
namespace {

using dataplane::StageCounter;

bool any_line_has(const std::vector<std::string>& lines, const std::vector<std::string>& parts) {
  for (const std::string& line : lines) {
    bool all = true;
    for (const std::string& part : parts) all = all && line.find(part) != std::string::npos;
    if (all) return true;
  }
  return false;
}

TEST(Top, ShowsWhatHappenedBetweenTwoSnapshots) {
  dataplane::Registry registry;
  dataplane::Counters<StageCounter> stage;
  dataplane::Counters<dataplane::TransportCounter> transport;
  dataplane::Histogram hop;
  registry.add("replica1", "stage.worker", stage);
  registry.add("replica1", "learner", transport);
  registry.add("replica1", "executed_ns", hop);
  registry.add({"replica1", "stage.worker", "cpu", [] { return std::uint64_t{1}; }});
  registry.add({"replica1", "stage.worker", "deliveries_waiting", [] { return std::uint64_t{9}; }});
  stage[StageCounter::kItems].add(1'000'000);
  hop.record(50'000'000);
  const std::string before = snapshot_json(registry, "replica1");

  stage[StageCounter::kItems].add(400);
  stage[StageCounter::kUsefulTurns].add(100);
  hop.record(2'000);
  transport[dataplane::TransportCounter::kTxDropFull].add(3);
  const std::vector<std::string> lines =
      render_tables({before}, {snapshot_json(registry, "replica1")});
  EXPECT_TRUE(any_line_has(lines, {"replica1", "worker", "  1  ", "  4.0 ", "  9  "}));
  EXPECT_TRUE(any_line_has(lines, {"replica1", "executed", " 1 ", " 2.0 us"}));
  EXPECT_FALSE(any_line_has(lines, {" ms"})) << "the earlier record is not of this interval";
  EXPECT_TRUE(any_line_has(lines, {"replica1", "tx_drop_full", "3    3"}));
}

TEST(Top, SumsUpTheDropsOfAHealthyClusterByTheirReason) {
  dataplane::Registry registry;
  const auto add = [&registry](const char* node, const char* stage, const char* name) {
    registry.add({node, stage, name, [] { return std::uint64_t{4}; }});
  };
  add("acceptor1", "auth", "drop_stale");
  add("replica1", "transport", "tx_drop_no_route");
  add("acceptor1", "packet", "rx_drop_foreign_address");
  add("acceptor1", "packet", "rx_drop_foreign_vlan");
  add("acceptor1", "auth", "drop_bad_tag");
  add("replica1", "node", "drop_unconfirmed_reply");
  const auto lines = render_tables({}, {snapshot_json(registry, "acceptor1,replica1")});
  EXPECT_TRUE(any_line_has(lines, {"not yet known", " 8 "}));
  EXPECT_TRUE(any_line_has(lines, {"replica was starting", " 4 "}));
  EXPECT_FALSE(any_line_has(lines, {"drop_stale"}));
  EXPECT_FALSE(any_line_has(lines, {"rx_drop_foreign_address"}));
  EXPECT_TRUE(any_line_has(lines, {"acceptor1", "rx_drop_foreign_vlan"}));
  EXPECT_TRUE(any_line_has(lines, {"acceptor1", "drop_bad_tag"}));
}

TEST(Top, FitsLongNamesAndGivesCountsNoUnit) {
  dataplane::Registry registry;
  dataplane::Histogram records;
  records.record(12);
  const std::string name = std::string(100, 'n') + "7";
  registry.add(name, "log_group_records", records);
  std::vector<std::string> lines = render_tables({}, {snapshot_json(registry, name)});
  EXPECT_TRUE(any_line_has(lines, {"n~n", "n7", "log_group_records", " 12 "}));
  EXPECT_FALSE(any_line_has(lines, {" us"}));
  const StatusPage page(registry, [&] { return ClusterView{"c", name, {}, 3, 1}; });
  for (const std::string& text : render_verdict({page.report(false)})) lines.push_back(text);
  for (const std::string& text : lines) EXPECT_LE(text.size(), kTopColumns) << text;
}

TEST(Top, TellsAProcessThatIsCutOffFromAnOutage) {
  const dataplane::Registry registry;
  const StatusPage alone(registry, [] { return ClusterView{"c", "server1", {}, 3, 1}; });
  const StatusPage other(registry, [] { return ClusterView{"c", "server2", {}, 3, 2}; });
  EXPECT_TRUE(render_verdict({alone.report(false)})[0].starts_with("Not serving"));
  EXPECT_TRUE(render_verdict({alone.report(false), other.report(false)})[0].starts_with(
      "Serving, but not on server1"));
}

TEST(Top, TheProgressOfARecoveryLeavesOutEmptyClasses) {
  dataplane::Registry registry;
  std::uint64_t missing = 200;
  registry.add({"replica1", "loader", "classes", [] { return std::uint64_t{4'000}; }});
  registry.add({"replica1", "loader", "classes_missing", [&] { return missing; }});
  StatusPage page(registry, [] {
    return ClusterView{"c", "server1", {{"replica1", "server1", NodeKind::kReplica}}};
  });
  std::this_thread::sleep_for(std::chrono::seconds(1));
  page.poll();
  missing = 150;
  const std::string report = page.report(false);
  EXPECT_NE(report.find("\"done\":0.25"), std::string::npos) << report;
  EXPECT_TRUE(any_line_has(render_verdict({report}), {"replica1 has 150 key classes left"}));
}

TEST(Top, ShowsACheckpoint) {
  dataplane::Registry registry;
  registry.add({"replica1", "checkpoint", "held_instance", [] { return std::uint64_t{70}; }});
  registry.add({"replica1", "checkpoint_file", "room_used", [] { return std::uint64_t{3} << 20; }});
  const std::vector<std::string> lines = render_tables({}, {snapshot_json(registry, "replica1")});
  EXPECT_TRUE(any_line_has(lines, {"replica1", "instance 70", "3.0 MiB"}));
}

TEST(Top, ShowsCheckpointsThatFail) {
  dataplane::Registry registry;
  registry.add({"replica1", "checkpoint", "held_instance", [] { return std::uint64_t{0}; }});
  registry.add({"replica1", "checkpoint", "failed", [] { return std::uint64_t{3}; }});
  const std::vector<std::string> lines = render_tables({}, {snapshot_json(registry, "replica1")});
  EXPECT_TRUE(any_line_has(lines, {"replica1", "no checkpoint; 3 could not be written"}));
}

TEST(Top, ShowsFaultsAndHowFullTheStoreIs) {
  dataplane::Registry registry;
  registry.add({"replica1", "service.kv", "used_bytes", [] { return std::uint64_t{8} << 20; }});
  registry.add({"replica1", "service.kv", "limit_bytes", [] { return std::uint64_t{32} << 20; }});
  registry.add({"replica1", "cluster", "checkpoint_failing", [] { return std::uint64_t{1}; }});
  registry.add({"replica2", "cluster", "checkpoint_failing", [] { return std::uint64_t{0}; }});
  const StatusPage page(registry, [] { return ClusterView{}; });
  const std::vector<std::string> lines = render_verdict({page.report(false)});
  EXPECT_TRUE(any_line_has(lines, {"Memory", "kv 25 % full (8 of 32 MiB)"}));
  EXPECT_TRUE(any_line_has(lines, {"replica1", "cannot write its checkpoint"}));
  EXPECT_FALSE(any_line_has(lines, {"replica2"}));
}

TEST(Top, ShowsTheLongTurnsOfAStage) {
  dataplane::Registry registry;
  dataplane::Counters<StageCounter> stage;
  registry.add("acceptor1", "stage.acceptor", stage);
  registry.add({"acceptor1", "stage.acceptor", "cpu", [] { return std::uint64_t{1}; }});
  const std::string before = snapshot_json(registry, "acceptor1");
  const auto stage_lines = [&] {
    return render_tables({before}, {snapshot_json(registry, "acceptor1")});
  };
  const std::vector<std::string> calm = stage_lines();
  stage[StageCounter::kLongTurns].add(3);
  EXPECT_TRUE(any_line_has(calm, {"STAGE", "LONG/S"}));
  EXPECT_NE(stage_lines(), calm);
}

TEST(Top, AProcessStartedAgainCountsFromZero) {
  dataplane::Registry registry;
  dataplane::Counters<StageCounter> stage;
  registry.add("acceptor1", "stage.acceptor", stage);
  registry.add({"acceptor1", "stage.acceptor", "cpu", [] { return std::uint64_t{1}; }});
  stage[StageCounter::kItems].add(5);
  std::string before = snapshot_json(registry, "acceptor1");
  const std::size_t pid = before.find("\"pid\":");
  before.insert(pid + 6, "1");  // another process
  stage[StageCounter::kItems].set(20);
  const std::vector<std::string> lines =
      render_tables({before}, {snapshot_json(registry, "acceptor1")});
  EXPECT_TRUE(any_line_has(lines, {"acceptor1", "acceptor", " 20.0 "}));
}

}  // namespace
}  // namespace annulus::tools
