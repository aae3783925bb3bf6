#include "node/config/exposure.h"

#include <gtest/gtest.h>

#include <cstdlib>

namespace annulus::tools {
namespace {

/// The keys of a file with one server.
struct ExposedFile {
  std::string host = "10.0.0.1";
  std::string cluster = "durability = 'disk'\nsecret_file = 'k'";
  std::string server = "password_file = 'p'";
  std::string process = {};

  Config parse() const {
    return parse_config("[cluster]\nid = 1\ndissemination = 'fanout'\n" + cluster +
                            "\n[process]\n" + process +
                            "\n[[servers]]\nname = 'server1'\nhost = '" + host + "'\n" + server,
                        "c.toml")
        .value();
  }
  /// Returns the first line that each fault tells the operator to write.
  std::string wanted_keys() const {
    const Config config = parse();
    std::string keys;
    for (const std::string& fault : exposure_faults(config, config.cluster.nodes)) {
      const std::size_t end = fault.find(" = ");
      const std::size_t begin = fault.rfind(' ', end - 1);
      keys += fault.substr(begin, end - begin);
    }
    return keys;
  }
};

class ExposureTest : public ::testing::Test {
 protected:
  ExposureTest() { unsetenv("ANNULUS_PASSWORD"); }
  ~ExposureTest() override { unsetenv("ANNULUS_PASSWORD"); }
};

TEST_F(ExposureTest, AServerOnANetworkNeedsASecretAPasswordAndItsDurability) {
  EXPECT_EQ(ExposedFile{}.wanted_keys(), "");
  for (const char* host : {"10.0.0.1", "db1"}) {
    EXPECT_EQ((ExposedFile{.host = host, .cluster = "", .server = ""}.wanted_keys()),
              " secret_file password_file durability");
  }
  EXPECT_EQ(ExposedFile{.cluster = "secret_file = 'k'"}.wanted_keys(), " durability");
  EXPECT_EQ(ExposedFile{.cluster = "durability = 'memory'"}.wanted_keys(), " secret_file");
}

TEST_F(ExposureTest, OnlyASingleServerWithLocalClientsMayOmitItsDurability) {
  ExposedFile file{.cluster = "secret_file = 'k'", .server = "client_host = '127.0.0.1'\n"};
  EXPECT_EQ(file.wanted_keys(), "");
  file.server += "[[servers]]\nname = 'server2'\nhost = '10.0.0.2'\nclient_host = '127.0.0.2'";
  EXPECT_EQ(file.wanted_keys(), " durability");
}

TEST_F(ExposureTest, LoopbackAndMemifNeedNothing) {
  for (const char* host : {"127.0.0.2", "localhost"}) {
    EXPECT_EQ((ExposedFile{.host = host, .cluster = "", .server = ""}.wanted_keys()), "");
  }
  ExposedFile memif{.cluster = "transport = 'dpdk'", .server = "device = 'net_memif0'\n"};
  EXPECT_EQ(memif.wanted_keys(), " password_file durability");  // It listens on all addresses.
  memif.server += "bind = '127.0.0.1'";
  EXPECT_EQ(memif.wanted_keys(), "");
}

TEST_F(ExposureTest, ClientCertificatesOrTheEnvironmentReplaceThePasswordFile) {
  ExposedFile file{.server = "tls_cert_file = 'c'\ntls_key_file = 'k'\n"};
  EXPECT_EQ(file.wanted_keys(), " password_file");
  setenv("ANNULUS_PASSWORD", "", 1);
  EXPECT_EQ(file.wanted_keys(), " password_file");
  setenv("ANNULUS_PASSWORD", "p", 1);
  EXPECT_EQ(file.wanted_keys(), "");
  unsetenv("ANNULUS_PASSWORD");
  file.server += "tls_client_ca_file = 'ca'";
  EXPECT_EQ(file.wanted_keys(), "");
}

TEST_F(ExposureTest, ASentinelPortOnANetworkNeedsAPasswordToo) {
  NodeConfig proxy;
  proxy.listen = {dataplane::kLoopback, 6'379};
  proxy.sentinel.listen = {0, 26'379};
  EXPECT_EQ(unprotected_port(proxy), proxy.sentinel.listen);
  proxy.sentinel.password_file = "p";
  EXPECT_EQ(unprotected_port(proxy).port, 0);
}

TEST_F(ExposureTest, ATrustedNetworkIsLocalAndStillNeedsTheDurability) {
  ExposedFile file{.cluster = "", .server = "", .process = "trusted_network = true"};
  EXPECT_EQ(file.wanted_keys(), " durability");
  file.cluster = "durability = 'memory'";
  EXPECT_EQ(file.wanted_keys(), "");
  EXPECT_TRUE(parse_config(to_toml(file.parse()), "c.toml")->process.trusted_network);
  const Config before = ExposedFile{.cluster = "", .server = ""}.parse();
  EXPECT_EQ(fingerprint(file.parse().cluster), fingerprint(before.cluster));
  EXPECT_EQ(to_toml(before).find("trusted_network"), std::string::npos);
}

TEST_F(ExposureTest, MetricsListenWhereTheRedisPortDoes) {
  const auto address = [](const std::string& metrics, const std::string& server,
                          std::size_t nodes = 3) {
    const Config config =
        ExposedFile{.server = server, .process = "metrics = '" + metrics + ":9464'"}.parse();
    return to_string(metrics_endpoint(config, std::span(config.cluster.nodes).first(nodes)));
  };
  EXPECT_EQ(address("0.0.0.0", ""), "10.0.0.1:9464");
  EXPECT_EQ(address("[::]", "client_host = '10.1.0.1'"), "10.1.0.1:9464");
  EXPECT_EQ(address("0.0.0.0", "bind = '0.0.0.0'"), "0.0.0.0:9464");
  EXPECT_EQ(address("0.0.0.0", "bind = '0.0.0.0'", 1), "10.0.0.1:9464");
  EXPECT_EQ(address("10.2.0.1", ""), "10.2.0.1:9464");
}

}  // namespace
}  // namespace annulus::tools
