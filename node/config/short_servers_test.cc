// The short form of [[servers]], and the commands' edits of such tables.
#include <gtest/gtest.h>
#include <unistd.h>

#include <fstream>
#include <sstream>

#include "node/assembly/server.h"
#include "node/config.h"
#include "node/config/config_edits.h"

namespace annulus::tools {
namespace {

class ShortServersTest : public testing::Test {
 protected:
  static constexpr const char* kHead =
      "[cluster]\nid = 1\ndissemination = 'fanout'\ndurability = 'disk'\n";

  void TearDown() override { unlink(path_.c_str()); }

  static std::string table(const std::string& name, int host) {
    return "[[servers]]\nname = '" + name + "'\nhost = '10.0.0." + std::to_string(host) + "'\n";
  }
  static Result<Config> parse(const std::string& text) {
    return parse_config(kHead + text, "/etc/c.toml");
  }
  static void expect_one_mistake(const std::string& text, const std::string& wanted) {
    const Result<Config> config = parse(text);
    ASSERT_FALSE(config.ok()) << text;
    const std::string& error = config.error().message;
    EXPECT_TRUE(error.starts_with("/etc/c.toml:" + wanted)) << error;
    EXPECT_EQ(error.find('\n'), std::string::npos) << error;
  }
  std::string stored() const {
    std::stringstream text;
    text << std::ifstream(path_).rdbuf();
    return text.str();
  }

  const std::string path_ = testing::TempDir() + "servers-" + std::to_string(getpid()) + ".toml";
};

TEST_F(ShortServersTest, ATableStandsForThreeNodes) {
  const std::string shown = to_toml(parse(table("server2", 2)).value());
  EXPECT_EQ(shown, to_toml(parse(R"(
[[servers]]
name = "server2"
nodes = ["acceptor2", "replica2", "proxy2"]
[[acceptors]]
name = "acceptor2"
id = 4
address = "10.0.0.2:4000"
directory = "/var/lib/annulus/acceptor2"
[[replicas]]
name = "replica2"
id = 5
address = "10.0.0.2:4001"
directory = "/var/lib/annulus/replica2"
[[proxies]]
name = "proxy2"
id = 6
address = "10.0.0.2:4002"
listen = "10.0.0.2:6379"
sentinel_listen = "10.0.0.2:26379")")
                               .value()));
  EXPECT_EQ(to_toml(parse_config(shown, "long.toml").value()), shown);
}

TEST_F(ShortServersTest, IdsDependOnlyOnTheName) {
  for (const std::string& others : {std::string(), table("b", 2) + table("server01", 3)}) {
    const Config config = parse(others + table("a", 1)).value();
    // The published FNV-1a hash of "a" is 0xe40c292c.
    EXPECT_EQ(raw(config.cluster.find("a-proxy")->id), 3 * (10'000 + 0xe40c292cU % 339'000));
    EXPECT_EQ(config.cluster.find_server("a")->host, "10.0.0.1");
  }
}

TEST_F(ShortServersTest, AServerOverridesTheDefaultsAndPathsAreRelativeToTheFile) {
  const ClusterConfig cluster =
      parse("[server_defaults]\npassword_file = 'p'\nlog_mb = 32\nbind = '0.0.0.0'\n" +
            table("server1", 1) + table("server2", 2) +
            "log_mb = 64\ndirectory = 'd'\nsentinel_port = 0\njoins = true\n")
          .value()
          .cluster;
  EXPECT_EQ(cluster.find("acceptor1")->log_mb, 32U);
  EXPECT_EQ(cluster.find("acceptor2")->log_mb, 64U);
  EXPECT_EQ(cluster.find("replica2")->directory, "/etc/d/replica2");
  EXPECT_TRUE(cluster.find("replica2")->joins && cluster.find("acceptor2")->joins);
  EXPECT_EQ(cluster.find("proxy2")->password_file, "/etc/p");
  EXPECT_EQ(cluster.find("proxy2")->sentinel.listen.port, 0);
  EXPECT_EQ(to_string(cluster.find("proxy1")->listen), "0.0.0.0:6379");
  EXPECT_EQ(cluster.find("proxy1")->sentinel.announce_host, "10.0.0.1");
}

TEST_F(ShortServersTest, TheStateCanHaveADirectoryOfItsOwn) {
  const ClusterConfig cluster =
      parse("[server_defaults]\nstate_directory = '/ssd2'\n" + table("server1", 1)).value().cluster;
  EXPECT_EQ(cluster.find("replica1")->directory, "/ssd2/replica1");
  EXPECT_EQ(cluster.find("acceptor1")->directory, "/var/lib/annulus/acceptor1");
  EXPECT_FALSE(parse(table("server1", 1) + "state_directory = ''\n").ok());
}

TEST_F(ShortServersTest, ClientsDoNotUseTheAddressOfADpdkPort) {
  const ClusterConfig cluster =
      parse("transport = 'dpdk'\n[server_defaults]\ndevice = '0000:01:00.0'\n" +
            table("server1", 1) + table("server2", 2) + "client_host = '10.1.0.2'\n")
          .value()
          .cluster;
  EXPECT_EQ(cluster.find("replica1")->device, "0000:01:00.0");
  EXPECT_EQ(to_string(cluster.find("proxy1")->listen), "0.0.0.0:6379");
  EXPECT_EQ(to_string(cluster.find("proxy2")->sentinel.listen), "10.1.0.2:26379");
}

TEST_F(ShortServersTest, AMistakeIsReportedOnceAtItsLine) {
  const std::string a = table("a", 1);
  expect_one_mistake("[[servers]]\nname = 'a'\n", "5: [[servers]] has no 'host'");
  expect_one_mistake("[[servers]]\nhost = '10.0.0.1'\n", "5: [[servers]] has no 'name'");
  expect_one_mistake("[[servers]]\nname = 'a'\nhost = 'b:4000'\n", "7: 'b:4000' is not the host");
  expect_one_mistake(table("a/b", 1), "6: 'a/b' is not a server name");
  expect_one_mistake(a + table("a", 2), "9: the name 'a' is used twice");
  expect_one_mistake(a + table("b", 1), "10: '10.0.0.1' is also the host of 'a'");
  expect_one_mistake(a + "port = 65534\n", "8: 'port' in [[servers]] is 65534");
  expect_one_mistake(a + "redis_port = 26379\n", "8: 'redis_port' and 'sentinel_port'");
  expect_one_mistake(a + "joins = 1\n", "8: 'joins' in [[servers]] is an integer");
  expect_one_mistake(a + "partitions = [99]\n", "8: 'partitions' in [[servers]] holds 99");
  expect_one_mistake(a + "device = 'net_tap0'\n", "8: 'device' has no meaning");
  expect_one_mistake(a + "pasword_file = 'p'\n", "8: unknown key 'pasword_file'");
  expect_one_mistake("[server_defaults]\nlog_mb = 0\n" + a + table("b", 2), "6: 'log_mb' in");
  expect_one_mistake("[server_defaults]\nbind = 'a b'\n" + a + table("b", 2), "6: 'bind' is");
  expect_one_mistake("transport = 'dpdk'\n" + a, "6: [[servers]] has no 'device'");
}

TEST_F(ShortServersTest, WordsAreAcceptedInAnyCase) {
  const auto shown = [](const char* text) { return to_toml(parse(text + table("a", 1)).value()); };
  EXPECT_EQ(shown("transport = 'UDP'\n[process]\nidle = 'Sleep'\n[cores]\nworker = 'AUTO'\n"),
            shown("transport = 'udp'\n[process]\nidle = 'sleep'\n[cores]\nworker = 'auto'\n"));
}

TEST_F(ShortServersTest, OnlyNodesOfDifferentMachinesShareADirectory) {
  const std::string text =
      table("server1", 1) +
      "[[replicas]]\nname = 'r'\nid = 9\ndirectory = '/var/lib/annulus/replica1'\naddress = ";
  const Config config = parse(text + "'10.0.0.2:5000'").value();
  EXPECT_FALSE(find_server(config, "replica1,r").ok());
  expect_one_mistake(text + "'10.0.0.1:5000'", "6: directory '/var/lib/annulus/replica1' is");
}

TEST_F(ShortServersTest, EditsKeepTheOtherLines) {
  const std::string rest = "\n# A comment.\n" + table("b", 2);
  std::ofstream(path_) << kHead << table("a", 1) << "partitions = [\n0\n]\n" << rest;
  ASSERT_TRUE(delete_server_table(path_, "a").ok());
  ASSERT_TRUE(append_server_table(path_, {.name = "c", .host = "10.0.0.3", .joins = true}).ok());
  EXPECT_EQ(stored(),
            kHead + rest + "[[servers]]\nname = \"c\"\nhost = \"10.0.0.3\"\njoins = true\n");
}

TEST_F(ShortServersTest, ANewServerMustBeProtectedLikeTheOthers) {
  const std::string text = kHead + table("a", 1) + "password_file = 'p'\n";
  std::ofstream(path_) << text;
  EXPECT_FALSE(append_server_table(path_, {"b", "10.0.0.2"}).ok());
  EXPECT_EQ(stored(), text);
}

}  // namespace
}  // namespace annulus::tools
