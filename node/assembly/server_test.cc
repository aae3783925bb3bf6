#include "node/assembly/server.h"

#include <gtest/gtest.h>

#include "dataplane/dpdk/dpdk.h"
#include "node/assembly/node.h"
#include "node/assembly/proxy_threads.h"
#include "node/assembly/transports.h"

namespace annulus::tools {
namespace {

const char* const kTwoServers = R"([cluster]
id = 1
transport = "dpdk"
group = "239.10.0.1:4100"
[[servers]]
nodes = ["acceptor1", "proxy1"]
device = "0000:01:00.0"
link_wait_ms = 20
[[servers]]
name = "second"
nodes = ["replica1", "proxy2"]
device = "0000:01:00.0"
hugepages = false
[[acceptors]]
id = 1
address = "10.0.0.1:4000"
[[replicas]]
id = 2
address = "10.0.0.2:4001"
[[replicas]]
id = 3
address = "10.0.0.3:4001"
device = "net_tap0"
[[proxies]]
id = 4
address = "10.0.0.1:4002"
listen = "127.0.0.1:6379"
command_deadline_ms = 250
[[proxies]]
id = 5
address = "10.0.0.2:4002"
listen = "127.0.0.1:6379"
)";

Config two_servers() { return parse_config(kTwoServers, "c.toml").value(); }

/// What is wrong with kTwoServers once the first `from` is replaced.
std::string mistake_with(const std::string& from, const std::string& to) {
  std::string text = kTwoServers;
  text.replace(text.find(from), from.size(), to);
  return parse_config(text, "c.toml").error().message;
}

#define EXPECT_SAYS(text, part) EXPECT_PRED_FORMAT2(testing::IsSubstring, part, text)

TEST(Server, NodesHaveThePortOfTheirServer) {
  const Result<Server> server = find_server(two_servers(), "server1");
  ASSERT_TRUE(server.ok()) << server.error().message;
  ASSERT_EQ(server->nodes.size(), 2u);
  EXPECT_EQ(server->nodes[1].device, "0000:01:00.0");
  const DpdkOptions options = effective_dpdk_options(server->nodes[1]);
  EXPECT_EQ(options.link_wait_ms, 20u);
  EXPECT_EQ(options.hugepages, true);
  EXPECT_EQ(options.rx_queue_frames, dataplane::DpdkConfig{}.rx_queue_frames);
  EXPECT_EQ(effective_dpdk_options(*two_servers().cluster.find("replica1")).hugepages, false);
}

TEST(Server, SurvivesBeingWrittenAndRead) {
  const std::string text = to_toml(two_servers());
  const Result<Config> again = parse_config(text, "c.toml");
  ASSERT_TRUE(again.ok()) << again.error().message;
  EXPECT_EQ(to_toml(*again), text);
  EXPECT_EQ(again->cluster.find("proxy1")->dpdk.link_wait_ms, 20u);
  EXPECT_EQ(again->cluster.find("proxy1")->command_deadline_ms, 250u);
}

TEST(Server, SentinelKeysAreCheckedAndWritten) {
  const std::string line = "command_deadline_ms = 250";
  const std::string port = "sentinel_listen = \"0.0.0.0:26379\"\n";
  EXPECT_SAYS(mistake_with(line, "announce_host = \"a\""), "no meaning without 'sentinel_listen'");
  EXPECT_SAYS(mistake_with(line, port + "announce_host = \"a:1\""), "without a port");
  EXPECT_SAYS(mistake_with(line, port + "sentinel_password_file = \"\""), "names no file");
  EXPECT_SAYS(mistake_with(line, "sentinel_listen = \"127.0.0.1:6379\""), "the same port");
  EXPECT_SAYS(mistake_with(line, "sentinel_listen = \"10.1.0.1:26379\""), "announce_host");
  std::string text = kTwoServers;
  text.insert(text.find(line),
              port + "announce_host = \"one.example\"\nwait_while_unready = true\n");
  const Config written = parse_config(to_toml(parse_config(text, "c").value()), "c").value();
  const NodeConfig& proxy = *written.cluster.find("proxy1");
  EXPECT_EQ(proxy.sentinel.listen.port, 26'379);
  EXPECT_EQ(proxy.sentinel.announce_host, "one.example");
  EXPECT_TRUE(proxy.wait_while_unready);
  EXPECT_EQ(shared_settings(written.cluster), shared_settings(two_servers().cluster));
}

TEST(Server, SentinelPolicyAndClientLimitsAreCheckedAndWritten) {
  const std::string role = "sentinel_replica_role = true\n";
  const std::string spread = "sentinel_spread = true\n";
  EXPECT_SAYS(mistake_with("group", role + spread + "group"), "remove one of them");
  EXPECT_SAYS(mistake_with("group", role + "group"), "sentinel_listen");
  EXPECT_SAYS(mistake_with("listen", "maxclients = 0\nlisten"), "maxclients");
  std::string text = std::string(kTwoServers) + "maxclients = 7\ntimeout = 9\n";
  text.insert(text.find("group"), spread);
  const Config written = parse_config(to_toml(parse_config(text, "c").value()), "c").value();
  EXPECT_TRUE(written.cluster.sentinel_spread);
  EXPECT_EQ(written.cluster.find("proxy2")->maxclients, 7U);
  EXPECT_EQ(written.cluster.find("proxy2")->timeout_seconds, 9U);
  EXPECT_EQ(shared_settings(written.cluster), shared_settings(two_servers().cluster));
}

TEST(Server, IsNoSettingThatNodesMustShare) {
  ClusterConfig without = two_servers().cluster;
  without.servers.clear();
  EXPECT_EQ(shared_settings(without), shared_settings(two_servers().cluster));
}

TEST(Server, ANodeWithoutAServerIsAProcessOfItsOwn) {
  const std::vector<Server> servers = servers_of(two_servers().cluster);
  ASSERT_EQ(servers.size(), 3u);
  EXPECT_EQ(servers[1].name, "second");
  EXPECT_EQ(servers[2].name, "replica2");
}

TEST(Server, CountsAsOneProcessOfItsMachine) {
  const Config config = two_servers();
  EXPECT_EQ(host_of(config.cluster, find_server(config, "second").value()).processes, 1u);
  EXPECT_EQ(host_of(config.cluster, find_server(config, "proxy1,acceptor1").value()).processes, 1u);
  EXPECT_EQ(host_of(config.cluster, find_server(config, "proxy1").value()).processes, 2u);
}

Config with_threads(int threads) {
  const std::string process = "[process]\nproxy_threads = " + std::to_string(threads);
  return parse_config(kTwoServers + process, "c.toml").value();
}

std::vector<std::uint16_t> ports_of(const Config& config, const std::string& name) {
  std::vector<std::uint16_t> ports;
  const Server server = with_proxy_threads(config, find_server(config, name).value());
  for (const NodeConfig& node : server.nodes) ports.push_back(node.address.port);
  return ports;
}

std::string proxy_cores(const Config& config) {
  dataplane::Host host;
  for (std::uint32_t cpu = 0; cpu < 32; ++cpu) host.cpus.push_back(cpu);
  host.online = host.cpus;
  return core_plan_text(config.process, *config.cluster.find("proxy1"), host).value();
}

/// Further threads need hugepages and open ports, which an upgraded server may not have.
TEST(Server, AProxyHasOneThreadUnlessMoreAreAskedFor) {
  Config config = two_servers();
  EXPECT_EQ(proxy_cores(config).find("proxy2"), std::string::npos);
  config.process.cores["proxy"] = "2-5";
  EXPECT_EQ(ports_of(config, "server1"), (std::vector<std::uint16_t>{4000, 4002}));
  EXPECT_EQ(proxy_cores(config), "cpu 2   spin  proxy1.proxy\n");
  EXPECT_EQ(to_toml(config).find("proxy_threads"), std::string::npos);
}

TEST(Server, ProxyThreadsTakeTheNextPortsAndTheNamedCpus) {
  Config config = with_threads(3);
  EXPECT_EQ(parse_config(to_toml(config), "c.toml").value().process.proxy_threads, 3u);
  config.process.cores["proxy"] = "2-3";
  EXPECT_EQ(ports_of(config, "server1"), (std::vector<std::uint16_t>{4000, 4002, 4003, 4004}));
  EXPECT_EQ(proxy_cores(config),
            "cpu 2   spin  proxy1.proxy proxy1.proxy3\ncpu 3   spin  proxy1.proxy2\n");
}

TEST(Server, ProxiesOfOneAddressShareItsPortsAndItsDevice) {
  Config config = with_threads(3);
  NodeConfig third = *config.cluster.find("proxy1");
  third.name = "proxy3";
  third.address.port = 4'098;
  config.cluster.nodes.push_back(third);
  // 4100 is the port of the multicast group.
  EXPECT_EQ(ports_of(config, "proxy1"), (std::vector<std::uint16_t>{4002, 4099, 4102}));
  EXPECT_EQ(ports_of(config, "proxy3"), (std::vector<std::uint16_t>{4098, 4101, 4103}));
  config.process.proxy_threads = 7;
  EXPECT_TRUE(find_server(config, "proxy1,proxy3").ok());
  EXPECT_SAYS(find_server(config, "server1,proxy3").error().message, "lower 'proxy_threads'");
}

TEST(Server, WrongNamesAreRefused) {
  const auto refusal = [](const char* names) {
    return find_server(two_servers(), names).error().message;
  };
  EXPECT_SAYS(refusal("secnod"), "did you mean 'second'?");
  EXPECT_SAYS(refusal("acceptor1,"), "its servers are: server1, second");
  EXPECT_SAYS(refusal("server1,proxy1"), "includes 'proxy1' twice");
  EXPECT_SAYS(refusal("server1,second"), "have different IP addresses");
  EXPECT_SAYS(refusal("replica1,replica2"), "have different devices");
}

TEST(Server, WrongTablesAreReportedWithTheirLine) {
  EXPECT_SAYS(mistake_with("\"proxy1\"]", "\"proxy1\", \"x\"]"),
              "c.toml:6: server 'server1' lists 'x', which is not a node");
  EXPECT_SAYS(mistake_with("\"proxy2\"]", "\"proxy2\", \"proxy1\"]"),
              "c.toml:11: 'proxy1' is already listed by server 'server1'");
  EXPECT_SAYS(mistake_with("\"second\"", "\"proxy1\""), "c.toml:10: the name 'proxy1' is used");
  EXPECT_SAYS(mistake_with("\"second\"", "\"a/b\""), "c.toml:10: 'a/b' is not a server name");
  EXPECT_SAYS(mistake_with("[\"acceptor1\", \"proxy1\"]", "[]"),
              "c.toml:6: server 'server1' has no nodes");
  EXPECT_SAYS(mistake_with("[\"acceptor1\", \"proxy1\"]", "[1]"), "c.toml:6: 'nodes' in");
  EXPECT_SAYS(mistake_with("device = \"0000:01:00.0\"\n", ""),
              "c.toml:5: [[servers]] has no 'device'");
  EXPECT_SAYS(mistake_with("link_wait_ms = 20", "rx_queue_frames = 1"),
              "c.toml:8: 'rx_queue_frames' in [[servers]] is 1");
  EXPECT_SAYS(mistake_with("\"dpdk\"", "\"udp\""), "c.toml:8: 'link_wait_ms' has no meaning");
}

TEST(Server, APortHasOneAddressAndOneProcess) {
  EXPECT_SAYS(mistake_with("10.0.0.1:4002", "10.0.0.9:4002"),
              "c.toml:26: 'proxy1' has the IP address 10.0.0.9, but 'acceptor1'");
  EXPECT_SAYS(mistake_with("10.0.0.3:4001", "10.0.0.1:4001"),
              "c.toml:22: 'replica2' has the IP address 10.0.0.1, which belongs to the port of");
  EXPECT_SAYS(mistake_with("id = 4\n", "id = 4\nmemory_mib = 64\n"),
              "c.toml:26: 'proxy1' uses the port of server 'server1'; move 'memory_mib'");
}

TEST(Server, OnlyProxiesOfDifferentMachinesShareALoopbackAddress) {
  EXPECT_SAYS(mistake_with("10.0.0.2:4002", "10.0.0.1:4003"), "give each proxy its own");
}

}  // namespace
}  // namespace annulus::tools
