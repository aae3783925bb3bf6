#include "node/config.h"

#include <gtest/gtest.h>

#include "consensus/membership/membership.h"
#include "consensus/wire/greeting_messages.h"
#include "node/assembly/transports.h"
#include "node/config/initial_members.h"
#include "node/services.h"
#include "tools/cli/config/config_here.h"

namespace annulus::tools {
namespace {

const char* const kThree = R"(
[cluster]
id = 0x1234
transport = "udp"
group = "239.10.0.1:4100"

[[acceptors]]
name = "a1"
id = 1
address = "127.0.0.1:4101"
[[acceptors]]
name = "a2"
id = 2
address = "127.0.0.1:4102"
[[acceptors]]
name = "a3"
id = 3
address = "127.0.0.1:4103"
[[replicas]]
name = "r1"
id = 11
address = "127.0.0.1:4111"
partitions = [0, 5]
[[proxies]]
name = "p1"
id = 21
address = "127.0.0.1:4121"
listen = "127.0.0.1:6379"
)";

/// kThree with the first `from` replaced.
std::string with(const std::string& from, const std::string& to) {
  std::string text = kThree;
  const std::size_t at = text.find(from);
  EXPECT_NE(at, std::string::npos) << from;
  return text.replace(at, from.size(), to);
}

std::string error_of(const std::string& text) {
  const Result<Config> config = parse_config(text, "c.toml");
  EXPECT_FALSE(config.ok());
  return config.ok() ? "" : config.error().message;
}

void expect_error(const std::string& text, const std::string& start, const std::string& part) {
  const std::string error = error_of(text);
  EXPECT_EQ(error.rfind(start, 0), 0u) << error;
  EXPECT_NE(error.find(part), std::string::npos) << error;
  EXPECT_EQ(error.find('\n'), std::string::npos) << "one mistake, one line: " << error;
}

TEST(Config, ReadsEveryPart) {
  const Result<Config> config = parse_config(kThree, "c.toml");
  ASSERT_TRUE(config.ok()) << config.error().message;
  const ClusterConfig& cluster = config->cluster;
  EXPECT_EQ(cluster.id, 0x1234u);
  EXPECT_EQ(cluster.nodes.size(), 5u);
  EXPECT_EQ(cluster.count(NodeKind::kAcceptor), 3u);
  ASSERT_NE(cluster.find("r1"), nullptr);
  EXPECT_EQ(raw(cluster.find("r1")->partitions), 0b100001u);
  EXPECT_EQ(cluster.find("p1")->listen.port, 6379);
  EXPECT_EQ(cluster.services.size(), service_names().size());
  EXPECT_TRUE(config->warnings.empty());
  const consensus::Configuration ring = ring_configuration(cluster);
  EXPECT_EQ(ring.acceptors.size(), 3u);
  EXPECT_EQ(ring.majority(), 2);
  EXPECT_EQ(ring.learners.at(0).id, consensus::NodeId{11});
  EXPECT_EQ(ring.group.port, 4100);
}

TEST(Config, EffectiveTextReadsBackTheSame) {
  const Result<Config> config =
      parse_config(with("transport = \"udp\"", "transport = \"udp\"\nmtu = 9000\nmode = \"smr\"") +
                       "[cores]\nworker = \"0\"\n\"r1.learner\" = \"0\"\n[process]\nruntime = "
                       "'/tmp/a\"b\\c'\nidle = \"yield\"\nexecution = \"graph\"\ncompress = true\n"
                       "recovery = \"classic\"\nspeculation = false\n"
                       "reads = \"ordered\"\n",
                   "c.toml");
  ASSERT_TRUE(config.ok()) << config.error().message;
  const std::string text = to_toml(*config);
  const Result<Config> again = parse_config(text, "c.toml");
  ASSERT_TRUE(again.ok()) << again.error().message;
  EXPECT_EQ(to_toml(*again), text);
  EXPECT_EQ(again->process.runtime, "/tmp/a\"b\\c");
  EXPECT_EQ(again->process.execution, "graph");
  EXPECT_EQ(again->process.recovery, "classic");
  EXPECT_FALSE(again->process.speculation);
  EXPECT_TRUE(again->process.compress);
  EXPECT_EQ(again->process.reads, "ordered");
  EXPECT_TRUE(std::ranges::any_of(again->warnings, [](const std::string& warning) {
    return warning.find("every read goes to all servers") != std::string::npos;
  }));
  EXPECT_EQ(again->process.cores.at("worker"), "0");
  EXPECT_EQ(again->process.cores.at("r1.learner"), "0");
  EXPECT_EQ(fingerprint(again->cluster), fingerprint(config->cluster));
}

TEST(Config, FingerprintCoversWhatMustBeEqualAndNothingElse) {
  const auto of = [](const std::string& text) {
    const Result<Config> config = parse_config(text, "c.toml");
    EXPECT_TRUE(config.ok()) << config.error().message;
    // The members that it starts with are covered as well, where acceptors compare.
    return consensus::fingerprint(ring_configuration(config->cluster),
                                  fingerprint(config->cluster));
  };
  const std::uint64_t base = of(kThree);
  EXPECT_NE(of(with("id = 0x1234", "id = 0x1235")), base);
  EXPECT_NE(of(with("id = 0x1234", "id = 0x1234\nmtu = 9000")), base);
  EXPECT_NE(of(with("127.0.0.1:4102", "127.0.0.1:4105")), base);
  EXPECT_NE(of(with("[0, 5]", "[0, 6]")), base);
  EXPECT_EQ(of(with("127.0.0.1:6379", "127.0.0.1:6380")), base);
  EXPECT_EQ(of(std::string(kThree) + "[cores]\nworker = \"0\"\n"), base);
}

TEST(Config, FingerprintWithoutMemoryStillCoversMemoryThatDecidesResults) {
  ClusterConfig cluster = parse_config(kThree, "c.toml").value().cluster;
  const auto with_sizes = [&](std::uint32_t strict_mb, std::uint32_t tolerant_mb) {
    cluster.services = {{.name = "strict", .memory_mb = strict_mb},
                        {.name = "tolerant", .memory_mb = tolerant_mb}};
    return fingerprint(cluster);
  };
  std::vector<ServiceMaker> offered = offered_services();
  ASSERT_TRUE(offer_services({ServiceMaker{.name = "strict"},
                              ServiceMaker{.name = "tolerant", .memory_decides_results = false}}));
  const consensus::SettingsFingerprint usual = with_sizes(64, 64);
  EXPECT_NE(with_sizes(64, 128).with_memory, usual.with_memory);
  EXPECT_EQ(with_sizes(64, 128).without_memory, usual.without_memory);
  EXPECT_NE(with_sizes(128, 64).with_memory, usual.with_memory);
  EXPECT_NE(with_sizes(128, 64).without_memory, usual.without_memory);
  ASSERT_TRUE(offer_services(std::move(offered)));
}

TEST(Config, WhoJoinsIsNoInitialMember) {
  const std::string fourth = "[[acceptors]]\nname = \"a4\"\nid = 4\naddress = \"127.0.0.1:4199\"\n";
  const Result<Config> config =
      parse_config(std::string(kThree) + fourth + "joins = true\n", "c.toml");
  ASSERT_TRUE(config.ok()) << config.error().message;
  EXPECT_EQ(ring_configuration(config->cluster).acceptors.size(), 3u);
  EXPECT_TRUE(config->cluster.find("a4")->joins);
  const Result<Config> again = parse_config(to_toml(*config), "c.toml");
  ASSERT_TRUE(again.ok()) << again.error().message;
  EXPECT_TRUE(again->cluster.find("a4")->joins);
  EXPECT_TRUE(check_initial_members(config->cluster).ok());
  const Result<Config> four = parse_config(std::string(kThree) + fourth, "c.toml");
  EXPECT_FALSE(check_initial_members(four->cluster).ok());
}

TEST(Config, AReplicaThatJoinsIsNoInitialMember) {
  const std::string third = "[[replicas]]\nname = \"r9\"\nid = 9\naddress = \"127.0.0.1:4199\"\n";
  const Result<Config> config =
      parse_config(std::string(kThree) + third + "joins = true\n", "c.toml");
  ASSERT_TRUE(config.ok()) << config.error().message;
  const std::size_t initial_members =
      parse_config(kThree, "c.toml")->cluster.count(NodeKind::kReplica);
  EXPECT_EQ(ring_configuration(config->cluster).learners.size(), initial_members);
  EXPECT_EQ(config->cluster.count(NodeKind::kReplica), initial_members + 1);
}

TEST(Config, InitialMembersMayHaveLeftButThenCreateNoCluster) {
  for (const char* name : {"name = \"a1\"", "name = \"r1\""}) {
    const auto config = parse_config(with(name, std::string("joins = true\n") + name), "c.toml");
    ASSERT_TRUE(config.ok()) << config.error().message;
    EXPECT_TRUE(config->warnings.empty());
    EXPECT_FALSE(check_initial_members(config->cluster).ok());
  }
}

TEST(Config, UnnamedTablesAreAWarningOnceMembersChange) {
  const std::string unnamed = "[[replicas]]\nid = 9\naddress = \"127.0.0.1:4199\"\n";
  EXPECT_TRUE(parse_config(kThree + unnamed, "c.toml")->warnings.empty());
  const Result<Config> config = parse_config(kThree + unnamed + "joins = true\n", "c.toml");
  ASSERT_EQ(config->warnings.size(), 1u);
  EXPECT_NE(config->warnings[0].find("name = \"replica2\""), std::string::npos);
}

TEST(ConfigMistakes, KernelInterfaceAsDpdkDevice) {
  const std::string text = with("\"udp\"", "\"dpdk\"") + "device = \"eth0\"\n";
  EXPECT_NE(error_of(text).find("'eth0' is not a DPDK device"), std::string::npos);
}

TEST(ConfigMistakes, WrongKeyNamesTheNearest) {
  expect_error(with("name = \"r1\"", "nmae = \"r1\""), "c.toml:20: ", "did you mean 'name'?");
  expect_error(with("[cluster]", "[cluster]\ndisemination = \"ring\""),
               "c.toml:3: ", "did you mean 'dissemination'?");
  expect_error(std::string(kThree) + "[limts]\nwindow = 3\n",
               "c.toml:29: ", "did you mean 'limits'?");
  expect_error(std::string(kThree) + "[cores]\nwroker = \"0\"\n",
               "c.toml:30: ", "did you mean 'worker'?");
  for (const auto& [key, why] : {std::pair{"receiver", "needs transport = \"dpdk\""},
                                 {"sender", "needs transport = \"dpdk\""},
                                 {"\"p1.transport\"", "only acceptors and replicas"},
                                 {"\"a1.storage\"", "only replicas"}}) {
    expect_error(std::string(kThree) + "[cores]\n" + key + " = \"0\"\n", "c.toml:30: ", why);
  }
}

TEST(ConfigMistakes, KeyNearToNothingListsTheKnown) {
  expect_error(with("[cluster]", "[cluster]\nzzzzzzzz = 1"), "c.toml:3: ", "known keys: ");
}

TEST(ConfigMistakes, WrongType) {
  expect_error(with("id = 0x1234", "id = \"x\""), "c.toml:3: ", "is a string; it must be an int");
  expect_error(with("name = \"a2\"", "name = 7"), "c.toml:12: ", "is an integer; it must be a str");
  expect_error(with("[0, 5]", "[\"x\"]"), "c.toml:23: ", "an array of integers");
  expect_error(with("[[proxies]]", "[proxies]"), "c.toml:24: ", "[[proxies]]");
}

TEST(ConfigMistakes, WrongChoice) {
  expect_error(with("\"udp\"", "\"udq\""), "c.toml:4: ", "did you mean 'udp'?");
}

TEST(ConfigMistakes, ExecutionModeThatDoesNotExist) {
  expect_error(std::string(kThree) + "[process]\nexecution = \"parallel\"\n",
               "c.toml:30: ", "must be one of: ranges, sequential, graph, bitmap");
}

TEST(ConfigMistakes, StaleReadsAreChosenByConnections) {
  expect_error(std::string(kThree) + "[process]\nreads = \"stale\"\n",
               "c.toml:30: ", "with the command READONLY");
}

TEST(ConfigMistakes, BadAddress) {
  expect_error(with("127.0.0.1:4102", "127.0.0.1"), "c.toml:14: ", "for example 10.0.0.1:4000");
  expect_error(with("127.0.0.1:4102", "127.0.0.256:1"), "c.toml:14: ", "not an endpoint");
  expect_error(with("127.0.0.1:4102", "[::1]:4102"), "c.toml:14: ", "is an IPv6 address");
  expect_error(with("127.0.0.1:4102", "0.1.2.3:4102"), "c.toml:14: ", "no machine has");
  expect_error(with("127.0.0.1:4102", "239.1.1.1:7"), "c.toml:14: ", "multicast");
  expect_error(with("127.0.0.1:4102", "0.0.0.0:7"),
               "c.toml:14: ", "at which the other nodes reach");
  expect_error(with("127.0.0.1:4102", "255.255.255.255:7"), "c.toml:14: ", "broadcast");
  expect_error(with("239.10.0.1:4100", "10.0.0.1:4100"), "c.toml:5: ", "239.0.0.0/8");
}

TEST(ConfigMistakes, Duplicates) {
  expect_error(with("\"a2\"", "\"a1\""), "c.toml:12: ", "'a1' is used twice");
  expect_error(with("id = 2", "id = 1"), "c.toml:13: ", "already used by 'a1'");
  expect_error(with("127.0.0.1:4102", "127.0.0.1:4101"), "c.toml:14: ", "already used by 'a1'");
}

/// kThree in two partitions, of which the only replica and perhaps a second one hold these.
std::string divided(const std::string& held, const std::string& others = "") {
  std::string text = with("[0, 5]", held);
  text.replace(text.find("id = 0x1234"), 11, "id = 0x1234\npartitions = 2");
  if (others.empty()) return text;
  return text + "[[replicas]]\nid = 12\naddress = \"127.0.0.1:4112\"\npartitions = " + others +
         "\n";
}

TEST(Config, PartitionsAreHeldByGroupsOfReplicas) {
  EXPECT_TRUE(parse_config(divided("[0, 1]"), "c.toml").ok());
  EXPECT_TRUE(parse_config(divided("[0]", "[1]"), "c.toml").ok());
  const std::string tree = "[[services]]\nname = \"btree\"\npartitions_begin = ";
  EXPECT_TRUE(parse_config(divided("[0, 1]") + tree + "[7]\n", "c.toml").ok());
}

TEST(ConfigMistakes, PartitionsThatNobodyOrTooManyHold) {
  const auto expect = [](const std::string& text, const std::string& part) {
    EXPECT_NE(error_of(text).find(part), std::string::npos) << error_of(text);
  };
  expect(divided("[0]"), "no replica holds partition 1");
  expect(divided("[0, 5]"), "lists a partition that does not exist");
  expect(divided("[]", "[0, 1]"), "is empty");
  expect(divided("[0, 1]", "[1]"), "partly overlap those of 'r1'");
  const std::string tree = "[[services]]\nname = \"btree\"\npartitions_begin = ";
  expect(divided("[0, 1]") + tree + "[7, 9]\n", "lists 2 keys; it must be 1");
  expect(divided("[0, 1]") + "[[services]]\nname = \"kv\"\npartitions_begin = [7]\n",
         "its keys are not ordered");
}

TEST(ConfigMistakes, NodeNameThatIsNoFileName) {
  expect_error(with("\"a2\"", "\"../a2\""), "c.toml:12: ", "letters, digits");
}

TEST(ConfigMistakes, MissingCoreMattersOnlyWhereItsStageRuns) {
  const auto config = parse_config(std::string(kThree) + "[cores]\nworker = \"4000\"\n", "c.toml");
  ASSERT_TRUE(config) << config.error().message;
  for (const NodeConfig& node : config->cluster.nodes) {
    const bool is_reported =
        std::ranges::any_of(faults_here(*config, node.name), [](const std::string& fault) {
          return fault.find("[cores] worker: there is no CPU 4000") != std::string::npos;
        });
    EXPECT_EQ(is_reported, node.kind == NodeKind::kReplica) << node.name;
  }
}

TEST(ConfigMistakes, ListOfCoresThatCannotBeRead) {
  expect_error(std::string(kThree) + "[cores]\nworker = \"1-\"\n",
               "c.toml:30: ", "not a list of CPUs");
}

TEST(ConfigMistakes, MoreMemoryThanTheServiceCanHave) {
  expect_error(std::string(kThree) + "[[services]]\nname = \"kv\"\nmemory_mb = 131073\n",
               "c.toml:31: ", "131072");
}

TEST(ConfigMistakes, RingWithoutMajority) {
  const std::string text = kThree;
  const std::size_t third = text.find("[[acceptors]]\nname = \"a3\"");
  const std::size_t replicas = text.find("[[replicas]]");
  // Two are left of a cluster of three after `cluster remove`, but cannot create one.
  const Result<Config> two = parse_config(text.substr(0, third) + text.substr(replicas), "c.toml");
  ASSERT_TRUE(two.ok()) << two.error().message;
  EXPECT_NE(check_initial_members(two->cluster).error().message.find("list 2f+1"),
            std::string::npos);
  ASSERT_EQ(two->warnings.size(), 1u);
  EXPECT_NE(two->warnings[0].find("--bootstrap will be refused"), std::string::npos);
  const std::size_t first = text.find("[[acceptors]]");
  expect_error(text.substr(0, first) + text.substr(replicas), "c.toml: ", "majority");
}

TEST(ConfigMistakes, SingleAcceptorIsAWarning) {
  const std::string text = kThree;
  const std::size_t second = text.find("[[acceptors]]\nname = \"a2\"");
  const Result<Config> config =
      parse_config(text.substr(0, second) + text.substr(text.find("[[replicas]]")), "c.toml");
  ASSERT_TRUE(config.ok()) << config.error().message;
  EXPECT_EQ(config->warnings.size(), 1u);
}

TEST(ConfigMistakes, OutOfRange) {
  expect_error(with("id = 0x1234", "id = 1\nmtu = 1000"), "c.toml:4: ", "1280 to 65535");
  expect_error(with("id = 11", "id = 16777216"), "c.toml:21: ", "1 to 1048575");
  expect_error(with("[0, 5]", "[64]"), "c.toml:23: ", "0 to 63");
  expect_error(std::string(kThree) + "[limits]\nvalue_bytes = 1000000\n", "c.toml:30: ", "to 8");
  expect_error(std::string(kThree) + "[limits]\nwindow = 100\n", "c.toml:30: ", "such as 128");
  expect_error(std::string(kThree) + "[limits]\nretain = 64\n", "c.toml:30: ", "1024 to ");
  expect_error(std::string(kThree) + "[limits]\nwindow = 1024\n", "c.toml:30: ", "1 to 512");
  expect_error(std::string(kThree) + "[limits]\nretain_mb = 31\n",
               "c.toml:30: ", "at least 32, twice what 'window' values of 'value_bytes' take");
}

TEST(ConfigMistakes, DiskNeedsADirectoryForEachAcceptor) {
  const std::string error = error_of(with("id = 0x1234", "id = 1\ndurability = \"disk\""));
  for (const char* line : {"c.toml:8: ", "c.toml:12: ", "c.toml:16: "}) {
    EXPECT_NE(error.find(line + std::string("[[acceptors]] has no 'directory'")), std::string::npos)
        << error;
  }
  expect_error(with("id = 1\n", "id = 1\ndirectory = \"/a\"\n"), "c.toml:10: ", "durability");
  expect_error(with("id = 1\n", "id = 1\nlog_mb = 5\n"), "c.toml:10: ", "durability");
}

TEST(ConfigTest, DirectoriesOfADiskClusterAreKept) {
  std::string text = with("id = 0x1234", "id = 1\ndurability = \"disk\"");
  std::string::size_type at = 0;
  for (int i = 0; (at = text.find("[[acceptors]]\n", at)) != std::string::npos; ++i) {
    at += std::string("[[acceptors]]\n").size();
    text.insert(at, "directory = \"/a" + std::to_string(i) + "\"\nlog_mb = 64\n");
  }
  const auto config = parse_config(text, "c.toml");
  ASSERT_TRUE(config.ok()) << config.error().message;
  const auto again = parse_config(to_toml(*config), "again.toml");
  ASSERT_TRUE(again.ok()) << again.error().message;
  EXPECT_EQ(again->cluster.durability, Durability::kDisk);
  EXPECT_EQ(again->cluster.nodes[0].directory, "/a0");
  EXPECT_EQ(again->cluster.nodes[0].log_mb, 64u);
  EXPECT_EQ(fingerprint(again->cluster), fingerprint(config->cluster));
}

TEST(ConfigTest, ReplicasMayDifferInHowMuchTheyReplay) {
  const auto with_replay = [](const std::string& mebibytes) {
    std::string text = with("id = 0x1234", "id = 1\ndurability = \"disk\"");
    for (std::size_t at = 0; (at = text.find("[[acceptors]]\n", at)) != std::string::npos;) {
      at = text.find('\n', at) + 1;
      text.insert(at, "directory = \"/a" + std::to_string(at) + "\"\n");
    }
    return text.insert(text.find("id = 11\n"),
                       "directory = \"/r\"\nreplay_mb = " + mebibytes + "\n");
  };
  const Config usual = parse_config(with_replay("64"), "c.toml").value();
  EXPECT_EQ(to_toml(usual).find("replay_mb"), std::string::npos);
  const Config shorter = parse_config(with_replay("8"), "c.toml").value();
  EXPECT_NE(to_toml(shorter).find("replay_mb = 8\n"), std::string::npos);
  EXPECT_EQ(fingerprint(shorter.cluster), fingerprint(usual.cluster));
  for (const char* wrong : {"0", "8193"}) {
    EXPECT_NE(error_of(with_replay(wrong)).find("'replay_mb'"), std::string::npos) << wrong;
  }
  expect_error(with("id = 11\n", "id = 11\nreplay_mb = 8\n"), "c.toml:", "durability");
}

TEST(ConfigTest, TheRateOfATransferIsASettingOfEachReplica) {
  const auto with_rate = [](const std::string& rate) {
    return with("id = 11\n", "id = 11\ntransfer_mb_per_second = " + rate + "\n");
  };
  const Config usual = parse_config(with_rate("250"), "c.toml").value();
  EXPECT_EQ(to_toml(usual).find("transfer_mb_per_second"), std::string::npos);
  const Config faster = parse_config(with_rate("2000"), "c.toml").value();
  EXPECT_NE(to_toml(faster).find("transfer_mb_per_second = 2000\n"), std::string::npos);
  EXPECT_EQ(fingerprint(faster.cluster), fingerprint(usual.cluster));
  EXPECT_NE(error_of(with_rate("0")).find("'transfer_mb_per_second'"), std::string::npos);
}

TEST(ConfigTest, OnlyNodesThatEverythingWakesMaySleep) {
  ClusterConfig cluster = parse_config(kThree, "c.toml").value().cluster;
  for (const NodeConfig& node : cluster.nodes) EXPECT_TRUE(host_of(cluster, node).wakes);
  EXPECT_EQ(host_of(cluster, cluster.nodes[2]).processes, 5u);
  EXPECT_EQ(host_of(cluster, cluster.nodes[2]).process, 2u);
  // Nobody of a cluster with logs: a node that yields gets little beside one that never does.
  cluster.durability = Durability::kDisk;
  for (const NodeConfig& node : cluster.nodes) EXPECT_FALSE(host_of(cluster, node).wakes);
  cluster.durability = Durability::kMemory;
  cluster.transport = TransportKind::kDpdk;
  EXPECT_FALSE(host_of(cluster, cluster.nodes[0]).wakes);
}

TEST(ConfigMistakes, MissingKeys) {
  expect_error(with("id = 0x1234\n", ""), "c.toml:2: ", "has no 'id'");
  expect_error(with("group = \"239.10.0.1:4100\"\n", ""), "c.toml:2: ", "has no 'group'");
  const std::string error = error_of(with("\"udp\"", "\"dpdk\""));
  EXPECT_EQ(error.rfind("c.toml:7: [[acceptors]] has no 'device'", 0), 0u) << error;
}

TEST(ConfigMistakes, AllAreReportedAtOnceInFileOrder) {
  const std::string error =
      error_of("[cluster]\nid = 1\nmtu = 3\n[[replicas]]\nid = 0\naddress = \"x\"\n");
  EXPECT_NE(error.find("c.toml:3: 'mtu'"), std::string::npos) << error;
  EXPECT_NE(error.find("c.toml:5: 'id'"), std::string::npos) << error;
  EXPECT_NE(error.find("c.toml:6:"), std::string::npos) << error;
  EXPECT_LT(error.find("c.toml:3:"), error.find("c.toml:6:")) << error;
}

TEST(ConfigMistakes, NotToml) { expect_error("[cluster\nid = 1\n", "c.toml:1: ", "TOML"); }

TEST(ConfigMistakes, NoSuchFile) {
  const Result<Config> config = load_config("/nonexistent/c.toml");
  ASSERT_FALSE(config.ok());
  EXPECT_NE(config.error().message.find("/nonexistent/c.toml"), std::string::npos);
}

TEST(SharedSettings, TellWhichTableDiffersAndHow) {
  const ClusterConfig here = parse_config(kThree, "c.toml")->cluster;
  const std::string ours = shared_settings(here);
  const auto apart = [&](const std::string& text, bool members = true) {
    return settings_apart(ours, shared_settings(parse_config(text, "c.toml")->cluster), members);
  };
  EXPECT_EQ(apart(kThree), "");
  EXPECT_EQ(apart(std::string(kThree) + "[limits]\nwindow = 512\nretain = 4096\n"),
            "[limits] retain is 4096 there, and 2048 here; [limits] window is 512 there, and 256 "
            "here");
  EXPECT_EQ(apart(std::string(kThree) + "[[services]]\nname = \"kv\"\nmemory_mb = 8\n"),
            "[[services]] \"btree\" position is absent there, and 2 here");
  const std::string moved = with("127.0.0.1:4102", "127.0.0.1:4109");
  EXPECT_NE(apart(moved).find("2 at 127.0.0.1:4109, 3 at 127.0.0.1:4103 there"), std::string::npos);
  EXPECT_EQ(apart(moved, false), "");
  EXPECT_EQ(apart(kThree + std::string("[process]\nidle = \"sleep\"\n")), "");
}

TEST(SharedSettings, FitAFrameHoweverManyMembersThereAre) {
  ClusterConfig large = parse_config(kThree, "c.toml")->cluster;
  while (large.count(NodeKind::kReplica) < consensus::kLearnersMax) {
    large.nodes.push_back(*large.find("r1"));
    large.nodes.back().id = consensus::NodeId{1'000'000};
    large.nodes.push_back(*large.find("a1"));
    large.nodes.back().address = {0xfffffffe, 60'000};
  }
  ClusterConfig other = large;
  other.nodes.back().address.port = 60'001;
  const std::string text = shared_settings(large);
  EXPECT_LE(text.size(), consensus::kSettingsBytesMax);
  EXPECT_NE(settings_apart(text, shared_settings(other), true), "");
}

TEST(ConfigMistakes, DirectoryInThePlaceOfTheFile) {
  const Result<Config> config = load_config("/tmp");
  ASSERT_FALSE(config.ok());
  EXPECT_EQ(config.error().message, "/tmp: is a directory; name the configuration file in it");
}

TEST(ConfigTest, PasswordFileIsNamedAndNotRead) {
  const Result<Config> config = parse_config(
      with("127.0.0.1:6379\"", "127.0.0.1:6379\"\npassword_file = \"/etc/pass word\""), "c.toml");
  ASSERT_TRUE(config.ok()) << config.error().message;
  const Result<Config> again = parse_config(to_toml(*config), "again.toml");
  ASSERT_TRUE(again.ok()) << again.error().message;
  EXPECT_EQ(again->cluster.nodes.back().password_file, "/etc/pass word");
  expect_error(with("[[proxies]]", "[[proxies]]\npassword = \"hush\""),
               "c.toml:25: ", "password_file");
}

/// What `annulus config check` finds wrong with this machine, for nodes that are to run on it.
std::vector<std::string> faults_of(const std::string& text, const std::string& name = "") {
  const Result<Config> config = parse_config(text, "c.toml");
  EXPECT_TRUE(config.ok()) << config.error().message;
  return config.ok() ? faults_here(*config, name) : std::vector<std::string>{};
}

TEST(ConfigHere, FindsWhatWouldKeepANodeFromStarting) {
  const std::string runtime = "[process]\nruntime = \"/tmp\"\n";
  EXPECT_EQ(faults_of(kThree + runtime), std::vector<std::string>{});
  struct Case {
    std::string text;
    const char* names;
  };
  const std::string file = "/proc/self/status";  // a file, wherever this runs
  std::string disk = with("id = 0x1234", "id = 1\ndurability = \"disk\"") + runtime;
  for (const char* id : {"id = 1\na", "id = 2\na", "id = 3\na"}) {
    const std::string own = id[5] == '2' ? file + "/a2" : std::string("/tmp/a") + id[5];
    disk.insert(disk.find(id), "directory = \"" + own + "\"\n");
  }
  for (const Case& each :
       {Case{disk, "a2: 'directory': '/proc/self/status' is a file"},
        Case{std::string(kThree) + "[process]\nruntime = \"" + file + "\"\n", "is a file"},
        Case{std::string(kThree) + "[process]\nruntime = \"/tmp/" + std::string(100, 'x') + "\"\n",
             "too long for a unix socket"},
        Case{with("127.0.0.1:6379\"", "127.0.0.1:6379\"\npassword_file = \"/none\"") + runtime,
             "'password_file': /none: "},
        Case{with("\"udp\"", "\"local\"") + runtime, "transport 'local'"}}) {
    const auto found = faults_of(each.text);
    ASSERT_FALSE(found.empty()) << each.names;
    EXPECT_NE(found.front().find(each.names), std::string::npos) << found.front();
  }
}

TEST(ConfigHere, NodesOfOtherMachinesAreNotMeantUnlessNamed) {
  // 192.0.2.0/24 is for documentation: no machine has an address of it.
  const std::string text =
      with("127.0.0.1:4102", "192.0.2.1:4102") + "[process]\nruntime = \"/tmp\"\n";
  EXPECT_TRUE(faults_of(text).empty());
  EXPECT_TRUE(faults_of(text, "a1").empty());
  const auto found = faults_of(text, "a2");
  ASSERT_EQ(found.size(), 3u);
  EXPECT_NE(found[0].find("192.0.2.1 is not an address of this machine"), std::string::npos);
  EXPECT_NE(found[1].find("a2 at 192.0.2.1:4102 has no secret"), std::string::npos);
  EXPECT_NE(found[2].find("must name its durability"), std::string::npos);
}

TEST(NearestName, SwapsCountOnce) {
  EXPECT_EQ(nearest_name("wroker", {"worker", "proxy"}), "worker");
  EXPECT_EQ(nearest_name("quux", {"worker", "proxy"}), "");
}

}  // namespace
}  // namespace annulus::tools
