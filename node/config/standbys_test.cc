// Standbys and routers in the configuration file.
#include "node/config/standbys.h"

#include <gtest/gtest.h>

#include "node/config/exposure.h"

namespace annulus::tools {
namespace {

constexpr const char* kFirstSite =
    "[cluster]\nid = 1\ndissemination = 'fanout'\ndurability = 'disk'\nhash_tags = true\n"
    "[[servers]]\nname = 'server1'\nhost = '10.0.0.1'\n";
constexpr const char* kStandbyTable =
    "[[servers]]\nname = 'standby1'\nhost = '10.0.1.1'\nstandby = true\n";

std::string mistakes_in(const std::string& text) {
  const Result<Config> config = parse_config(text, "c.toml");
  return config ? "" : config.error().message;
}

TEST(Standbys, ChangeNothingThatTheMembersCompare) {
  const Config without = parse_config(kFirstSite, "c.toml").value();
  const Config with = parse_config(std::string(kFirstSite) + kStandbyTable, "c.toml").value();
  EXPECT_EQ(with.cluster.names(), without.cluster.names());
  EXPECT_TRUE(is_standby(with.cluster, "standby1"));
  const Config own = with_standbys(with);
  EXPECT_EQ(own.cluster.names(), "acceptor1, replica1, standby1-replica, proxy1");
  EXPECT_EQ(shared_settings(own.cluster), shared_settings(without.cluster));
  EXPECT_EQ(client_configuration(own.cluster).learners.size(), 1U);
  EXPECT_EQ(to_toml(with_standbys(parse_config(to_toml(own), "c.toml").value())), to_toml(own));
}

TEST(Standbys, MistakesAreNamed) {
  const std::string both = std::string(kFirstSite) + kStandbyTable;
  EXPECT_EQ(mistakes_in(both + "standby_partition = 15\n"), "");
  EXPECT_TRUE(mistakes_in(both + "standby_partition = 16\n").contains("'standby_partition'"));
  EXPECT_TRUE(mistakes_in(both + "joins = true\n").contains("is no member"));
  EXPECT_TRUE(mistakes_in(kFirstSite + std::string("standby_partition = 1\n"))
                  .contains("without standby = true"));
  std::string in_memory = both;
  in_memory.replace(in_memory.find("'disk'"), 6, "'memory'");
  EXPECT_TRUE(mistakes_in(in_memory).contains("durability = \"disk\""));
}

TEST(Standbys, ServeTheirMetricsWhereTheirClientsWillConnect) {
  const auto metrics = [](const std::string& keys) {
    const Config config = with_standbys(
        parse_config("[cluster]\nid = 1\ndissemination = 'fanout'\ndurability = 'disk'\n"
                     "transport = 'dpdk'\n[process]\nmetrics = '0.0.0.0:9464'\n"
                     "[server_defaults]\ndevice = 'net_ring0'\n"
                     "[[servers]]\nname = 'server1'\nhost = '10.0.0.1'\n" +
                         (kStandbyTable + keys),
                     "c.toml")
            .value());
    return to_string(metrics_endpoint(config, {config.cluster.find("standby1-replica"), 1}));
  };
  EXPECT_EQ(metrics("client_host = '10.9.0.1'\n"), "10.9.0.1:9464");
  EXPECT_EQ(metrics("client_host = '10.9.0.1'\nbind = '0.0.0.0'\n"), "0.0.0.0:9464");
  EXPECT_EQ(metrics(""), "0.0.0.0:9464");
}

TEST(Standbys, TooManyTablesAreRefusedBeforeTheyAreCompared) {
  std::string servers = kFirstSite;
  std::string proxies = kFirstSite;
  for (int i = 0; i < 1'025; ++i) {
    if (i < 32) servers += kStandbyTable;
    proxies += "[[proxies]]\n";
  }
  EXPECT_EQ(mistakes_in(servers),
            "c.toml: 33 [[servers]] with a 'host'; at most 16, and 16 standbys");
  EXPECT_EQ(mistakes_in(proxies), "c.toml: 1025 [[proxies]]; at most 1024");
}

TEST(Routers, EachPortNeedsOneInItsSubnet) {
  const auto with_routers = [](const std::string& list) {
    return mistakes_in(
        "[cluster]\nid = 1\ndissemination = 'fanout'\ntransport = 'dpdk'\n"
        "[[servers]]\nname = 'server1'\nhost = '10.0.0.1'\ndevice = 'net_ring0'\nrouters = [" +
        list + "]\n");
  };
  EXPECT_EQ(with_routers("'10.0.1.254/24', '10.0.0.254/24'"), "");
  EXPECT_TRUE(with_routers("'10.0.1.254/24'").contains("no router for the address 10.0.0.1"));
  EXPECT_TRUE(with_routers("'10.0.0.254'").contains("prefix length"));
}

}  // namespace
}  // namespace annulus::tools
