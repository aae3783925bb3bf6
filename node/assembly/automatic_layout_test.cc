#include "node/assembly/automatic_layout.h"

#include <gtest/gtest.h>

#include <numeric>

#include "node/assembly/node.h"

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
    const ProcessConfig process = with_automatic_layout(config_, server, host_);
    plan_ = Cores::plan_nodes(server.nodes, process, host_).value()->text();
    return static_cast<std::size_t>(std::ranges::count(plan_, '\n'));
  }
  bool has(const std::string& stage) const { return plan_.find(stage + "\n") != std::string::npos; }

  Config config_ = parse_config(kOneServer, "c.toml").value();
  dataplane::Host host_;
  std::string plan_;
};

TEST_F(AutomaticLayoutTest, FurtherStagesTakePhysicalCoresAndLeaveOne) {
  EXPECT_EQ(lay_out(4), 4U);
  EXPECT_EQ(lay_out(6), 5U);
  EXPECT_TRUE(has("acceptor1.transport")) << plan_;
  EXPECT_EQ(lay_out(8), 7U);
  EXPECT_TRUE(has("replica1.worker2") && has("replica1.storage")) << plan_;
  EXPECT_EQ(lay_out(32), 9U);
  EXPECT_TRUE(has("replica1.worker4")) << plan_;
}

TEST_F(AutomaticLayoutTest, ProxyThreadsAndAQuotaComeFirst) {
  config_.process.proxy_threads = 3;
  EXPECT_EQ(lay_out(8), 7U);
  EXPECT_FALSE(has("replica1.worker2")) << plan_;
  host_.quota = 7;
  EXPECT_EQ(lay_out(32), 6U);
}

TEST_F(AutomaticLayoutTest, NothingIsAddedBesideACoresTableOrOtherProcesses) {
  host_.processes = 2;
  EXPECT_EQ(lay_out(32), 4U);
  host_.processes = 1;
  config_.process.cores["acceptor"] = "3";
  EXPECT_EQ(lay_out(32), 4U);
}

}  // namespace
}  // namespace annulus::tools
