// `annulus bench types`: every test of redis-benchmark, pipelined and with random keys, on one
// replica and on three servers in memory, beside Redis or Valkey without persistence.
#include <CLI/CLI.hpp>
#include <memory>

#include "dataplane/dpdk/dpdk.h"
#include "perf/bench/cluster/comparison.h"
#include "perf/bench/cluster/redis_servers.h"
#include "perf/bench/cluster/reference_cluster.h"
#include "perf/bench/experiment.h"
#include "perf/bench/harness/redis_benchmark.h"
#include "tools/cli/demo/redis_link.h"
#include "tools/cli/process/reserved_ports.h"

namespace annulus::bench {
namespace {

constexpr std::uint32_t kTypesPipeline = 50;
constexpr int kTypesTimeoutSeconds = 600;
/// The replies of LRANGE are long, so its tests get this share of the requests.
constexpr std::uint32_t kRangeShare = 20;

struct TypesOptions {
  std::uint32_t rounds = 3;
  std::uint32_t pipelines = 6'000;
  std::uint32_t keys = 100'000;
  std::string transport = dataplane::built_with_dpdk() ? "memif" : "udp";
  std::string server = RedisServers::default_program();
};

annulus::Result<Rates> run_all_tests(std::uint16_t port, const TypesOptions& options) {
  Rates rates;
  const auto run = [&](const char* tests, std::uint32_t requests) -> Status {
    const auto figures =
        run_redis_benchmark(std::to_string(port),
                            {"-t", tests, "-n", std::to_string(requests), "-P",
                             std::to_string(kTypesPipeline), "-r", std::to_string(options.keys)},
                            kTypesTimeoutSeconds);
    if (!figures) return figures.error();
    for (const auto& [test, its] : *figures) rates.emplace(test, its.per_second);
    return {};
  };
  const std::uint32_t ranges = options.pipelines / kRangeShare * kTypesPipeline;
  Status status = run("set,get,incr,lpush,rpush,lpop,rpop,sadd,hset,spop,zadd,zpopmin,mset",
                      options.pipelines * kTypesPipeline);
  if (status) status = run("lrange", ranges);
  if (!status) return status.error();
  // The pops have taken all that was pushed, and then the list was filled for LRANGE.
  auto link = tools::RedisLink::connect({dataplane::kLoopback, port});
  if (!link) return link.error();
  const auto left = link->call({{"LLEN", "mylist"}, {"EXISTS", "myset", "myzset"}});
  if (!left) return left.error();
  if (left->front() == ":" + std::to_string(ranges) && left->back() == ":0") return rates;
  return Error{"these figures are void: the list has the length " + left->front() +
               ", and the number of sets that the pops have left is " + left->back()};
}

annulus::Result<Rates> test_redis(std::uint32_t replicas, const TypesOptions& options) {
  const ScratchDirectory scratch;
  const auto servers = RedisServers::start(options.server, replicas, scratch.path(), false);
  if (!servers) return servers.error();
  return run_all_tests((*servers)->ports().front(), options);
}

annulus::Result<Rates> test_one_replica(const TypesOptions& options) {
  const tools::ReservedPorts reserved;
  const std::uint16_t port = reserved.first();
  Child server({"annulus", "dev", "--replicas", "1", "--port", std::to_string(port)});
  if (Status ready = server.await("\nready\n", kTypesTimeoutSeconds); !ready) return ready.error();
  return run_all_tests(port, options);
}

annulus::Result<Rates> test_three_servers(const TypesOptions& options) {
  const tools::StopSignals signals;
  const ScratchDirectory scratch;
  const auto servers = tools::LocalServers::start({.directory = scratch.path(),
                                                   .memif = options.transport == "memif",
                                                   .mtu = ReferenceCluster::kMtu,
                                                   .replicas = tools::kDevServers},
                                                  signals);
  if (!servers) return servers.error();
  auto rates = run_all_tests((*servers)->redis_ports().front(), options);
  if (!rates) return rates;
  if (Status agree = ReferenceCluster::expect_agreement(**servers); !agree) return agree.error();
  return rates;
}

Status run_types(const TypesOptions& options, Report& report) {
  if (Status found = require_program("redis-benchmark", "redis-tools"); !found) return found;
  const auto redis = RedisServers::name_and_version(options.server);
  if (!redis) return redis.error();
  Comparison comparison{.experiment = "types",
                        .title = "one replica, against " + *redis + " alone",
                        .unit = "requests/s",
                        .config = {{"connections", "50"},
                                   {"pipeline", std::to_string(kTypesPipeline)},
                                   {"keys", std::to_string(options.keys)},
                                   {"value_bytes", "3"},
                                   {"batch", std::to_string(tools::ProcessConfig{}.batch_commands)},
                                   {"durability", "memory"},
                                   {"transport", "local"}},
                        .run_annulus = [&] { return test_one_replica(options); },
                        .run_other = [&] { return test_redis(0, options); }};
  if (Status done = run_comparison(comparison, options.rounds, report); !done) return done;
  comparison.title = "three servers, against " + *redis + " with two asynchronous replicas";
  comparison.config["transport"] = options.transport;
  comparison.config["mtu"] = std::to_string(ReferenceCluster::kMtu);
  comparison.run_annulus = [&] { return test_three_servers(options); };
  comparison.run_other = [&] { return test_redis(2, options); };
  return run_comparison(comparison, options.rounds, report);
}

}  // namespace

Experiment types_experiment() {
  const auto options = std::make_shared<TypesOptions>();
  const auto add_options = [options](CLI::App& app) {
    add_rounds_option(app, options->rounds, "Number of rounds; each starts every system anew");
    app.add_option("--pipelines", options->pipelines, "Pipelines of 50 requests in each test")
        ->check(CLI::Range(kRangeShare, 1'000'000U));
    app.add_option("--keys", options->keys, "Number of keys and members (redis-benchmark's -r)")
        ->check(CLI::Range(1, 10'000'000));
    app.add_option("--transport", options->transport, "memif (DPDK) or udp")
        ->check(CLI::IsMember({"memif", "udp"}));
    app.add_option("--server", options->server, "The Redis or Valkey server to compare with");
  };
  return {
      "types",
      "Run every test of redis-benchmark with pipelines, on one replica and on three servers in "
      "memory, beside Redis or Valkey",
      "4 min", add_options, [options](Report& report) { return run_types(*options, report); }};
}

}  // namespace annulus::bench
