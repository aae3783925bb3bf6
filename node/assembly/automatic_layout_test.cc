#include "node/assembly/automatic_layout.h"

#include <gtest/gtest.h>

#include <numeric>

#include "node/assembly/node.h"
#include "node/assembly/transports.h"

namespace annulus::tools {
namespace {

const char* const kOneServer = R"([cluster]
id = 1
transport = "dpdk"
durability = "disk"
group = "239.10.0.1:4100"
[[servers]]
nodes = ["acceptor1", "replica1", "proxy1"]
device = "0000:01:00.0"
[[acceptors]]
id = 1
address = "10.0.0.1:4000"
directory = "/a"
[[replicas]]
id = 2
address = "10.0.0.1:4001"
directory = "/r"
[[proxies]]
id = 3
address = "10.0.0.1:4002"
listen = "127.0.0.1:6379"
)";

class AutomaticLayoutTest : public testing::Test {
 protected:
  /// Returns the number of cores that the server would use.
  std::size_t lay_out(std::uint32_t physical_cores) {
    host_.cpus.resize(std::size_t{2} * physical_cores);
    std::iota(host_.cpus.begin(), host_.cpus.end(), 0U);
    host_.online = host_.cpus;
    host_.best_cpus = physical_cores;
    const Server server = find_server(config_, "server1").value();
    process_ = with_automatic_layout(config_, server, host_);
    plan_ = Cores::plan_nodes(server.nodes, process_, host_).value()->text();
    return static_cast<std::size_t>(std::ranges::count(plan_, '\n'));
  }
  static Result<Config> with_proxy_threads_of(const std::string& value) {
    return parse_config(std::string(kOneServer) + "[process]\nproxy_threads = " + value, "c.toml");
  }
  bool has(const std::string& stage) const { return plan_.find(stage + "\n") != std::string::npos; }

  Config config_ = parse_config(kOneServer, "c.toml").value();
  dataplane::Host host_;
  ProcessConfig process_;
  std::string plan_;
};

TEST_F(AutomaticLayoutTest, ProxyThreadsLeaveTheCoordinatorRoomForOtherProposers) {
  config_ = with_proxy_threads_of("\"auto\"").value();
  config_.cluster.partitions = 16;
  lay_out(64);
  EXPECT_EQ(process_.proxy_threads, 12U) << "each is one proposer for all partitions";
  for (NodeConfig proxy = config_.cluster.nodes.back(); config_.cluster.nodes.size() < 19;) {
    proxy.name += "+";
    ++proxy.address.address;
    config_.cluster.nodes.push_back(proxy);
  }
  lay_out(64);
  EXPECT_EQ(process_.proxy_threads, 11U) << "17 proxies share the coordinator";
}

// This is the table of docs/operating/cores.md.
TEST_F(AutomaticLayoutTest, CoresAreDividedByTheCostsOfTheStages) {
  struct Row {
    TransportKind network;
    std::uint32_t cores, proxy_threads, workers, senders;
    bool transport, storage;
  };
  config_ = with_proxy_threads_of("\"Auto\"").value();
  using enum TransportKind;
  for (const Row& row :
       {Row{kDpdk, 1, 1, 1, 0, false, false}, Row{kDpdk, 4, 1, 1, 0, false, false},
        Row{kDpdk, 6, 2, 1, 0, false, false}, Row{kDpdk, 8, 2, 2, 0, true, false},
        Row{kDpdk, 16, 5, 3, 2, true, true}, Row{kDpdk, 32, 11, 7, 5, true, true},
        Row{kDpdk, 64, 12, 32, 6, true, true}, Row{kUdp, 1, 1, 1, 0, false, false},
        Row{kUdp, 4, 1, 1, 0, false, false}, Row{kUdp, 6, 2, 1, 0, false, false},
        Row{kUdp, 8, 2, 2, 0, true, false}, Row{kUdp, 16, 6, 4, 0, true, true},
        Row{kUdp, 32, 12, 12, 0, true, true}, Row{kUdp, 64, 12, 32, 0, true, true}}) {
    config_.cluster.transport = row.network;
    EXPECT_LE(lay_out(row.cores), row.cores);
    EXPECT_EQ(process_.proxy_threads, row.proxy_threads) << plan_;
    EXPECT_EQ(process_.automatic_workers, row.workers) << plan_;
    EXPECT_EQ(sender_stages_of(process_, config_.cluster.nodes.front()), row.senders) << plan_;
    EXPECT_EQ(has("acceptor1.sender2"), row.senders >= 2) << plan_;
    EXPECT_EQ(has("acceptor1.transport"), row.transport) << plan_;
    EXPECT_EQ(has("replica1.transport"), row.senders > 4) << plan_;
    EXPECT_EQ(has("replica1.storage"), row.storage) << plan_;
  }
}

TEST_F(AutomaticLayoutTest, AServerRacesWhereEachStageHasACpuUnlessItsFileDecides) {
  const auto races_on = [this](std::uint32_t cores) {
    lay_out(cores);
    return process_.races();
  };
  EXPECT_FALSE(races_on(1));
  EXPECT_TRUE(races_on(8));
  config_.process.cores = {{"learner", "1"}, {"worker", "1"}};
  EXPECT_FALSE(races_on(8));
  for (const std::string race : {"on", "off"}) {
    const Config read = with_proxy_threads_of("1\nrace = '" + race + "'").value();
    config_ = parse_config(to_toml(read), "c.toml").value();
    EXPECT_EQ(races_on(1), race == "on");
    EXPECT_EQ(races_on(8), race == "on");
  }
}

TEST_F(AutomaticLayoutTest, AFileWithoutAutoKeepsItsProxyThreads) {
  for (const std::uint32_t threads : {1U, 3U}) {
    config_.process.proxy_threads = threads;
    EXPECT_EQ(lay_out(8), 7U);
    EXPECT_EQ(lay_out(32), 28U);
    EXPECT_EQ(process_.proxy_threads, threads);
  }
}

TEST_F(AutomaticLayoutTest, StagesWithCoresOfTheirOwnGetReceiveQueuesUnlessTheFileNamesANumber) {
  const auto port = [this] {
    return port_config(config_.cluster, process_, config_.cluster.nodes, 0);
  };
  config_.process.automatic_proxy_threads = true;
  config_.cluster.transport = TransportKind::kDpdk;
  lay_out(4);
  EXPECT_EQ(port().rx_queues, 1U);
  lay_out(16);
  EXPECT_EQ(port().rx_queues, 2 + process_.proxy_threads);
  EXPECT_FALSE(port().expects_rx_queues);
  config_.cluster.nodes.front().dpdk.rx_queues = 2;
  EXPECT_EQ(port().rx_queues, 2U);
  EXPECT_TRUE(port().expects_rx_queues);
}

TEST_F(AutomaticLayoutTest, AQuotaCountsAsTheNumberOfCores) {
  config_.process.automatic_proxy_threads = true;
  host_.quota = 7;
  EXPECT_EQ(lay_out(32), 6U);
  host_.quota = 0.5;
  EXPECT_EQ(lay_out(32), 1U);
  EXPECT_EQ(process_.proxy_threads, 1U);
}

TEST_F(AutomaticLayoutTest, AutoFollowsTheNamedCpusAndFitsTheDpdkPort) {
  config_.process.automatic_proxy_threads = true;
  config_.process.cores["proxy"] = "4-6";
  EXPECT_EQ(lay_out(32), 6U);
  EXPECT_EQ(process_.proxy_threads, 3U);
  config_.process.cores.clear();
  Server server = find_server(config_, "server1").value();
  server.nodes.push_back(server.nodes.back());
  EXPECT_EQ(with_automatic_layout(config_, server, host_).proxy_threads, 6U);
}

TEST_F(AutomaticLayoutTest, EachCpuThatIsNamedForSenderGetsOne) {
  config_.process.cores["sender"] = "auto";
  EXPECT_EQ(lay_out(32), 5U);
  config_.process.cores["sender"] = "4-6";
  EXPECT_EQ(lay_out(32), 7U);
  EXPECT_TRUE(has("acceptor1.sender3"));
  config_.process.cores["sender"] = "4-30";
  EXPECT_EQ(lay_out(32), 4U + kSenderStagesMax);
}

TEST_F(AutomaticLayoutTest, AutoIsWrittenBackAndOtherWordsAreRefused) {
  const std::string written = to_toml(with_proxy_threads_of("\"auto\"").value());
  EXPECT_TRUE(parse_config(written, "c.toml").value().process.automatic_proxy_threads);
  EXPECT_NE(with_proxy_threads_of("\"4\"").error().message.find("without quotes"),
            std::string::npos);
}

TEST_F(AutomaticLayoutTest, NothingIsAddedBesideACoresTableOrOtherProcesses) {
  config_.process.automatic_proxy_threads = true;
  host_.processes = 2;
  EXPECT_EQ(lay_out(32), 4U);
  host_.processes = 1;
  config_.process.cores["acceptor"] = "3";
  EXPECT_EQ(lay_out(32), 4U);
}

}  // namespace
}  // namespace annulus::tools
