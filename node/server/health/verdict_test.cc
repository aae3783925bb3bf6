#include "node/server/health/verdict.h"

#include <gtest/gtest.h>

#include "node/assembly/guards/slow_command_watch.h"
#include "node/server/health/network_load.h"
#include "statemachine/execution/wait_gauge_names.h"

namespace annulus::tools {
namespace {

/// One second of server1, in a healthy and idle cluster of three.
class VerdictTest : public ::testing::Test {
 protected:
  VerdictTest() {
    for (const NodeKind kind : {NodeKind::kAcceptor, NodeKind::kReplica}) {
      for (const std::uint32_t i : {1U, 2U, 3U}) {
        view_.nodes.push_back({to_string(kind) + std::to_string(i), "server" + std::to_string(i),
                               kind, consensus::NodeId{i}, consensus::kAllPartitions,
                               Presence::kUp});
      }
    }
    set("acceptor1", "order", "coordinator", 2);
    set("replica1", "stage.worker", "cpu", 0);
  }
  void set(const char* node, std::string_view stage, const char* name, std::uint64_t value) {
    now_.values[{node, std::string(stage), name}] = value;
  }
  static void write_log(Figures& figures, int writes, Nanos each) {
    dataplane::Histogram times;
    for (int i = 0; i < writes; ++i) times.record(static_cast<std::uint64_t>(each));
    figures.histograms[{"acceptor1", "log_write_ns"}].merge(times.snapshot());
  }
  Finding worst() const { return judge(view_, {before_, now_}).at(0); }
  std::string causes() const {
    std::string all;
    for (const Finding& each : judge(view_, {before_, now_})) {
      all += (all.empty() ? "" : " ") + each.cause;
    }
    return all;
  }

  ClusterView view_{"cluster", "server1", {}, 3, 3};
  Figures before_{0, 100};
  Figures now_{1, 100};
};

TEST_F(VerdictTest, NamesOnlyTheFirstCauseOfAnOutage) {
  EXPECT_EQ(causes(), "none");
  set("proxy1", "client", "outcome_unknown", 1);
  EXPECT_EQ(causes(), "timeouts");
  set("proxy1", "proxy", "ready", 0);
  EXPECT_EQ(causes(), "proxy");
  set("acceptor1", "order", "coordinator", 0);
  EXPECT_EQ(causes(), "coordinator");
  view_.acceptors_heard = 1;
  EXPECT_EQ(causes(), "majority");
  set("acceptor1", "order", "coordinator", 1);
  EXPECT_EQ(coordinator_name(view_, now_), "");
  set("replica1.1", kSlowCommandStage, "SORT", 4'000);
  EXPECT_EQ(causes(), "slow_command");
}

TEST_F(VerdictTest, NamesAServerIfAllOfItsNodesAreSilent) {
  view_.nodes[5].presence = Presence::kDown;
  EXPECT_EQ(worst().text, "replica3 does not answer.");
  view_.nodes[2].presence = Presence::kDown;
  EXPECT_EQ(worst().text, "server3 does not answer.");
  view_.nodes[3].partitions = view_.nodes[4].partitions = consensus::PartitionMask{1};
  EXPECT_EQ(causes(), "replica silent");
}

TEST_F(VerdictTest, JudgesADiskByItsRecentWrites) {
  write_log(before_, 1'000, 50 * kMicrosecond);
  now_.histograms = before_.histograms;
  write_log(now_, 3, 300 * kMillisecond);
  EXPECT_EQ(worst().text, "The disk of acceptor1 is slow: a write takes 300 ms.");
  set("replica1", "stage.worker", "useful_cycles", 60);
  set("replica1", "stage.worker", "useful_turns", 2);
  set("replica1", "stage.worker", "turns", 100);
  EXPECT_EQ(causes(), "stage") << "long turns on the acceptor's CPU explain the slow writes";
  set("acceptor1", "stage.acceptor", "cpu", 1);
  EXPECT_EQ(causes(), "disk stage");
}

TEST_F(VerdictTest, ANodeThatHasStartedAgainCountsFromZero) {
  write_log(before_, 2, kSecond);
  write_log(now_, 5, kMillisecond);
  before_.values[{"replica1", "stage.worker", "useful_cycles"}] = 1'000;
  EXPECT_EQ(causes(), "none");
  EXPECT_EQ((Period{before_, now_}.recorded("log_write_ns").count), 5U);
}

TEST_F(VerdictTest, AWorkerThatEndsNoTurnIsBusy) {
  set("replica1", "stage.worker", "turns", 70);
  before_.values = now_.values;
  EXPECT_EQ(worst().text, "The limit is replica1.worker, which is busy 100 % on CPU 0.");
}

TEST_F(VerdictTest, AFullStoreIsNoProblemWhileItCanEvict) {
  const std::string healthy = causes();
  set("replica1", "service.kv", "limit_bytes", 100);
  set("replica1", "service.kv", "used_bytes", 94);
  EXPECT_EQ(worst().cause, "memory");
  set("replica1", "service.kv", "can_free_space", 1);
  EXPECT_EQ(causes(), healthy);
}

TEST_F(VerdictTest, AFullStoreNamesTheSplitIfTheClusterAllowsIt) {
  set("replica1", "service.kv", "limit_bytes", 100);
  set("replica1", "service.kv", "used_bytes", 94);
  EXPECT_EQ(worst().advice.find("cluster split"), std::string::npos);
  view_.can_split = true;
  EXPECT_NE(worst().advice.find("cluster split"), std::string::npos);
}

TEST_F(VerdictTest, ALimitHidesThoseThatItCauses) {
  set("acceptor1", "coordinator", "link_full", 1'000);
  EXPECT_EQ(causes(), "network");
  write_log(now_, 100, 10 * kMillisecond);
  EXPECT_EQ(causes(), "disk");
  set("replica1", "stage.worker", "useful_cycles", 95);
  EXPECT_EQ(causes(), "stage");
  now_.throttling = {0.5, 10, 1};
  EXPECT_EQ(causes(), "stage");
  now_.throttling = {0.5, 10, 9};
  EXPECT_EQ(causes(), "cpu_quota");
}

TEST_F(VerdictTest, TheDiskIsNotBlamedWhileItsAcceptorWaitsForTheCpu) {
  write_log(now_, 100, 10 * kMillisecond);
  set("acceptor1", "stage.acceptor", "cpu", 1);
  set("cpu0", "core", "waited_nanos", kSecond / 2);
  EXPECT_EQ(causes(), "disk");
  set("cpu1", "core", "waited_nanos", kSecond / 2);
  EXPECT_EQ(worst().text,
            "The CPUs are oversubscribed: acceptor1 waits for its CPU 50 % of the time.");
  set("cpu1", "core", "waited_nanos", 0);
  set("cpu1", "core", "stalled_nanos", kSecond / 2);
  EXPECT_EQ(causes(), "cpu");
}

TEST_F(VerdictTest, TimeoutsOfNativeClientsAreAProblemButNoOutage) {
  set("replica1", "native", "clients", 1);
  EXPECT_EQ(causes(), "none");
  set("replica1", "native", "timeouts", 3);
  EXPECT_EQ(causes(), "native_timeouts");
  EXPECT_EQ(worst().level, Finding::Level::kProblem);
}

TEST_F(VerdictTest, NamesTheCommandForWhichAllWorkersWaitNow) {
  set("replica1.wait1", statemachine::kWaitNanosStage, "FLUSHALL", 90 * kSecond);
  before_.values = now_.values;
  set("replica1.wait2", statemachine::kWaitNanosStage, "KEYS", kSecond / 2);
  set("replica1", "worker", "all_waited_ns", kSecond / 2);
  EXPECT_EQ(causes(), "none") << "a single worker waits for nobody";
  set("replica1", "stage.worker2", "turns", 1);
  EXPECT_EQ(worst().text, "All workers of replica1 wait 50 % of the time, mostly for KEYS.");
}

TEST_F(VerdictTest, NamesWhoOverloadsANodeNow) {
  set("proxy1", statemachine::kOverloadCauseStage, "KEYS from 10.0.0.8", 90 * kSecond);
  set("proxy1", statemachine::kOverloadStage, "nanos", 90 * kSecond);
  before_.values = now_.values;
  EXPECT_EQ(causes(), "none");
  set("proxy1", statemachine::kOverloadCauseStage, "EVAL from 10.0.0.9", kSecond);
  set("proxy1", statemachine::kOverloadStage, "nanos", 91 * kSecond);
  EXPECT_EQ(worst().text, "Costly commands queue at proxy1, mostly EVAL from 10.0.0.9.");
  EXPECT_EQ(worst().level, Finding::Level::kLimit);
  set("proxy1", "proxy", "refused_overload", 30);
  EXPECT_EQ(worst().level, Finding::Level::kProblem);
}

TEST_F(VerdictTest, APortThatRefusesPacketsIsAProblem) {
  set("acceptor1", "device", "rx_errors", 2);
  EXPECT_EQ(causes(), "none");
  set("acceptor1", "device", "rx_errors", 500);
  EXPECT_EQ(causes(), "network");
  EXPECT_EQ(worst().level, Finding::Level::kProblem);
}

TEST_F(VerdictTest, TheLoadOfAPortLeavesOutWhatItsRolesSendEachOther) {
  EXPECT_FALSE(network_load(view_, {before_, now_}));
  view_.transport = "some";
  set("acceptor1", "transport", "rx_frames", 30);
  set("replica1", "transport", "rx_frames", 40);
  set("replica1", "transport", "tx_drop_full", 3);
  set("acceptor1", "device", "rx_errors", 2);
  set("acceptor1", "device", "link_mbps", 25'000);
  NetworkLoad load = network_load(view_, {before_, now_}).value();
  EXPECT_EQ(load.received.packets, 70);
  EXPECT_EQ(load.overflows, 3);
  EXPECT_EQ(load.errors, 2);
  EXPECT_EQ(load.link_mbps, 25'000U);
  EXPECT_FALSE(load.receive_queue_fill);

  set("acceptor1", "receive_queue", "capacity", 100);
  set("acceptor1", "shared_port", "rx_packets", 50);
  set("replica1", "transmit_queue", "bytes", 900);
  set("replica1", "sender_stages", "tx_drop_full", 4);
  set("acceptor1", "transport_stage", "tx_drop_full", 10);
  dataplane::Histogram backlogs;
  for (const std::uint64_t frames : {1, 25, 2}) backlogs.record(frames);
  now_.histograms[{"acceptor1", "rx_queue_frames"}] = backlogs.snapshot();
  load = network_load(view_, {before_, now_}).value();
  EXPECT_EQ(load.received.packets, 50);
  EXPECT_EQ(load.sent.bytes, 900);
  EXPECT_EQ(load.overflows, 17);
  EXPECT_EQ(load.receive_queue_fill, 0.25);
  EXPECT_EQ(load.frames_waiting_to_send, 0U);
}

}  // namespace
}  // namespace annulus::tools
