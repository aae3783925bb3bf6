#include "node/server/reporter/node_counters.h"

#include <gtest/gtest.h>

#include "consensus/order_figures.h"
#include "dataplane/link/link_counters.h"
#include "node/assembly/guards/slow_command_watch.h"
#include "node/server/health/node_faults.h"
#include "proxy/state/counters.h"
#include "statemachine/execution/sequencer/replicated_limits.h"

namespace annulus::tools {
namespace {

class NodeCountersTest : public ::testing::Test {
 protected:
  void add_gauge(const char* label, const GaugeName& gauge, std::uint64_t value) {
    registry_.add({label, gauge.stage, gauge.name, [value] { return value; }});
  }
  NodeFigures figures() const { return NodeCounters(registry_, "node1").figures(); }

  dataplane::Registry registry_;
};

TEST_F(NodeCountersTest, AddsUpTheThreadsOfItsOwnNodeOnly) {
  dataplane::Counters<proxy::ProxyCounter> counters;
  counters[proxy::ProxyCounter::kRefusedAtBorder].set(3);
  for (const char* label : {"node1", "node1.thread2", "node10"}) {
    registry_.add(label, "proxy", counters);
    add_gauge(label, kDeliveriesWaitingGauge, 5);
  }
  EXPECT_EQ(figures().proxy.refused_at_border, 6U);
  EXPECT_EQ(figures().execution.deliveries_waiting, 10U);
  EXPECT_EQ(commands_refused_at_border(registry_), 9U);
  EXPECT_EQ(figures().order.decided, 0U);
}

TEST_F(NodeCountersTest, AClockThatIsBehindIsNegative) {
  consensus::OrderFigures order;
  order[consensus::OrderFigure::kClockBehindMs].set(2'500);
  registry_.add("node1", "order", order);
  EXPECT_EQ(figures().order.clock_ahead_ms, -2'500);
}

TEST_F(NodeCountersTest, DoesNotAddUpAddresses) {
  const dataplane::Endpoint peer{0x7f000002, 7000};
  dataplane::Counters<dataplane::LinkCounter> link;
  registry_.add("node1", "link", link);
  registry_.add("node1.thread2", "link", link);
  EXPECT_FALSE(figures().large_packets_lost_to);
  link[dataplane::LinkCounter::kLargePacketsLostTo].set(dataplane::pack_endpoint(peer));
  EXPECT_TRUE(figures().large_packets_lost_to == peer);
}

TEST_F(NodeCountersTest, ASlowCommandTakesAsLongAsItsSlowestPart) {
  EXPECT_FALSE(figures().slow_command);
  const std::string stage(kSlowCommandStage);
  add_gauge("node1.1", {stage.c_str(), "SORT"}, 4'000);
  add_gauge("node1.2", {stage.c_str(), "SORT"}, 3'000);
  const NodeFigures::SlowCommand command = figures().slow_command.value();
  EXPECT_EQ(command.name, "SORT");
  EXPECT_EQ(command.running_ms, 4'000U);
}

TEST_F(NodeCountersTest, NamesAStoreAfterItsService) {
  dataplane::Counters<statemachine::LimitGauge> limits;
  limits[statemachine::LimitGauge::kUsedBytes].set(10);
  limits[statemachine::LimitGauge::kLimitBytes].set(100);
  registry_.add("node1", "service.kv", limits);
  const StoreSize store = figures().execution.stores.at("kv");
  EXPECT_EQ(store.used_bytes, 10U);
  EXPECT_EQ(store.limit_bytes, 100U);
}

TEST_F(NodeCountersTest, FindsFaultsInCountersAndInGauges) {
  consensus::OrderFigures order;
  order[consensus::OrderFigure::kClockSkewSeconds].set(11);
  registry_.add("node1", "order", order);
  add_gauge("node1", kPasswordReloadFailingGauge, 1);
  add_gauge("node1", kDiskHangsGauge, 0);
  add_gauge("node2", kCheckpointFailingGauge, 1);
  const NodeSnapshot::Faults faults = NodeCounters(registry_, "node1").faults();
  EXPECT_EQ(faults.errors, std::set<std::string>{"order.clock_skew_seconds"});
  EXPECT_EQ(faults.warnings, std::set<std::string>{"proxy.password_reload_failing"});
}

// Nodes send these keys to the tools of other releases.
TEST(NodeFaults, KeepTheirKeys) {
  std::string keys;
  for (const NodeFault& fault : node_faults()) keys += fault.key() + " ";
  EXPECT_EQ(keys,
            "cluster.checkpoint_failing worker.unsaved_services order.log_stalled_seconds "
            "cluster.disk_hangs cluster.slow_log_write_ms link.large_packets_lost_to "
            "history.conflicts history.refused checkpoint.other_build comparison.disputed "
            "comparison.differing comparison.outvoted audit.corrupt order.clock_skew_seconds "
            "proxy.clock_skew_seconds device.out_of_service storage.files_missing "
            "proxy.password_reload_failing tls.certificate_invalid tls.certificate_expiring "
            "tls.reload_failing entities.parked_timers entities.waiting_for_memory ");
  EXPECT_EQ(fault_sentence("later.fault"), "the node reports the fault 'later.fault'; see its log");
}

}  // namespace
}  // namespace annulus::tools
