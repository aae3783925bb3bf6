// Stock redis-benchmark against the proxy, beside Debian's redis-server in the same run: the two
// take turns, so that what the machine does to one it does to the other.
#include <CLI/CLI.hpp>
#include <algorithm>
#include <chrono>
#include <cstdlib>
#include <functional>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "perf/bench/experiment.h"
#include "perf/bench/harness/child.h"
#include "perf/bench/harness/redis_benchmark.h"
#include "tools/cli/demo/redis_link.h"
#include "tools/cli/process/reserved_ports.h"

namespace annulus::bench {
namespace {

constexpr int kServerPatienceSeconds = 60;  // for a server to serve, and for one run
/// No round of a duel begins later than this, so that all of it takes less than three minutes even
/// where starting servers and finding out the requests takes long.
constexpr std::chrono::seconds kDuelMax{72};

/// These are redis-benchmark's own default, and the time that all of its tests may take with it.
constexpr std::uint64_t kRequestsOfEachTest = 100'000;
constexpr int kAllTestsPatienceSeconds = 600;

struct RedisOptions {
  std::uint32_t rounds = 5;
  double seconds = 1.2;  // of SET and GET together, each run
  std::vector<std::uint32_t> pipelines = {1, 50};
  std::vector<std::uint32_t> value_bytes = {8, 1'024};
  bool embedded = true;
  bool processes = true;
  std::uint32_t neighbours = 0;
  bool all_tests = false;
};

/// What redis-benchmark is told, and the requests that fill a run with a given server.
struct Setting {
  std::uint32_t pipeline;
  std::uint32_t value_bytes;
  std::uint64_t requests = 0;
  bool all_tests = false;  // of redis-benchmark, instead of SET and GET
};

using Tests = RedisTests;

struct Contestant {
  std::string name;
  std::function<std::vector<std::string>(const std::string& port)> command;
  std::string ready;  // what it prints when it serves
  std::vector<Setting> settings;
};

annulus::Result<Tests> run_benchmark(const std::string& port, const Setting& setting) {
  std::vector<std::string> options{"-P", std::to_string(setting.pipeline),
                                   "-d", std::to_string(setting.value_bytes),
                                   "-n", std::to_string(setting.requests)};
  if (!setting.all_tests) options.insert(options.end(), {"-t", "set,get"});
  auto tests =
      run_redis_benchmark(port, std::move(options),
                          setting.all_tests ? kAllTestsPatienceSeconds : kServerPatienceSeconds);
  if (!tests || (tests.value()["SET"].per_second > 0 && tests.value()["GET"].per_second > 0))
    return tests;
  return Error{"redis-benchmark printed no figures for SET and GET"};
}

/// redis-benchmark counts replies and gives up at an error; this says that what it wrote is there.
Status check_value(const std::string& port, const Setting& setting) {
  auto link = tools::RedisLink::connect(
      {dataplane::kLoopback, static_cast<std::uint16_t>(std::strtoul(port.c_str(), nullptr, 10))});
  if (!link) return link.error();
  const auto replies = std::move(link).value().call({{"STRLEN", "key:__rand_int__"},
                                                     {"INCRBY", "counter:__rand_int__", "0"},
                                                     {"LLEN", "mylist"}});
  if (!replies) return replies.error();
  const std::string requests = ":" + std::to_string(setting.requests);
  if (setting.all_tests && (replies.value()[1] != requests || replies.value()[2] != requests)) {
    return Error{"the benchmark's counter is " + replies.value()[1] + " and its list has " +
                 replies.value()[2] + " elements, not " + requests};
  }
  const std::string wanted = ":" + std::to_string(setting.value_bytes);
  if (replies.value()[0] == wanted) return {};
  return Error{"the benchmark's key has a value of " + replies.value()[0] + " bytes, not " +
               wanted};
}

/// The tests of one round against one server, setting by setting.
annulus::Result<std::vector<Tests>> run_round(Contestant& contestant, const RedisOptions& options) {
  const tools::ReservedPorts reserved;
  const std::string port = std::to_string(reserved.first());
  Child server(contestant.command(port));
  if (Status serves = server.await(contestant.ready, kServerPatienceSeconds); !serves) {
    return serves.error();
  }
  std::vector<Tests> round;
  for (Setting& setting : contestant.settings) {
    if (setting.requests == 0) {
      setting.requests = 4'000 * std::min(setting.pipeline, 25u);
      auto trial = run_benchmark(port, setting);
      if (!trial) return trial.error();
      const double rate =
          1 / (1 / trial.value()["SET"].per_second + 1 / trial.value()["GET"].per_second);
      // The minimum grows with the pipeline, because redis-benchmark counts whole milliseconds.
      setting.requests =
          std::max(setting.requests / 4, static_cast<std::uint64_t>(options.seconds * rate));
    }
    auto tests = run_benchmark(port, setting);
    if (!tests) return tests.error();
    if (Status kept = check_value(port, setting); !kept) return kept.error();
    round.push_back(std::move(tests).value());
  }
  return round;
}

double median_of(std::vector<double> values) {
  std::sort(values.begin(), values.end());
  const std::size_t half = values.size() / 2;
  return values.size() % 2 == 1 ? values[half] : (values[half - 1] + values[half]) / 2;
}

std::vector<double> collect(const std::vector<std::vector<Tests>>& rounds, std::size_t setting,
                            const std::string& test, double RedisFigures::*figure) {
  std::vector<double> values;
  for (const std::vector<Tests>& round : rounds) values.push_back(round[setting].at(test).*figure);
  return values;
}

Target target_of(bool processes, const Setting& setting, std::uint32_t neighbours, double ratio) {
  if (setting.all_tests) {
    return {"ratio at least 1.0", "without a pipeline, system calls cost both the most",
            ratio >= 1};
  }
  if (neighbours != 0 && !processes) {
    return {"ratio at least 0.7",
            "both wait for a core as often as they wake; ours works a little longer each time: 0.9",
            ratio >= 0.7};
  }
  if (processes) {
    return {"ratio at least 0.4",
            "six processes on two cores: 2-5 us a hop and switch, shared by a batch: 0.4-0.6",
            ratio >= 0.4};
  }
  if (setting.pipeline == 1) {
    return {"ratio at least 0.85",
            "system calls cost both 8-10 us a request, order and execution add 1: 0.9",
            ratio >= 0.85};
  }
  return {"ratio at least 0.8",
          "the client's core limits Redis; ours asks 1.3 us a request of two cores: 0.9",
          ratio >= 0.8};
}

/// `redis` and `ours` take turns.
Status run_duel(Contestant& redis, Contestant& ours, bool processes, const RedisOptions& options,
                Report& report) {
  std::vector<std::vector<Tests>> theirs_rounds;
  std::vector<std::vector<Tests>> our_rounds;
  const auto end = std::chrono::steady_clock::now() + kDuelMax;
  for (std::uint32_t i = 0; i < options.rounds; ++i) {
    if (i > 0 && !options.all_tests && std::chrono::steady_clock::now() > end) break;
    auto theirs = run_round(redis, options);
    if (!theirs) return theirs.error();
    auto own = run_round(ours, options);
    if (!own) return own.error();
    theirs_rounds.push_back(std::move(theirs).value());
    our_rounds.push_back(std::move(own).value());
  }
  for (std::size_t i = 0; i < ours.settings.size(); ++i) {
    for (const auto& figures : our_rounds[0][i]) {
      const std::string& test = figures.first;
      const Setting& setting = ours.settings[i];
      const std::vector<double> rates = collect(our_rounds, i, test, &RedisFigures::per_second);
      const std::vector<double> others = collect(theirs_rounds, i, test, &RedisFigures::per_second);
      std::vector<double> ratios;
      for (std::size_t r = 0; r < rates.size(); ++r) ratios.push_back(rates[r] / others[r]);
      Result result;
      result.experiment = "redis";
      result.label = ours.name + " " + test + " -P " + std::to_string(setting.pipeline) + " -d " +
                     std::to_string(setting.value_bytes);
      result.unit = "requests/s";
      result.has_latency = false;
      result.config = {{"server", ours.name},
                       {"test", test},
                       {"pipeline", std::to_string(setting.pipeline)},
                       {"value_bytes", std::to_string(setting.value_bytes)},
                       {"connections", "50"},
                       {"neighbours", std::to_string(options.neighbours)},
                       {"rounds", std::to_string(rates.size())},
                       {"requests", std::to_string(setting.requests)},
                       {"acceptors", "3"},
                       {"replicas", "2"},
                       {"durability", "memory"},
                       {"transport", processes ? "udp" : "local"}};
      result.per_second = median_of(rates);
      const double ratio = median_of(ratios);
      result.extra["ratio"] = ratio;
      result.extra["ratio_least"] = *std::min_element(ratios.begin(), ratios.end());
      result.extra["ratio_most"] = *std::max_element(ratios.begin(), ratios.end());
      result.extra["redis_requests_per_second"] = median_of(others);
      for (const auto& [name, rounds] : {std::pair{"", &our_rounds}, {"redis_", &theirs_rounds}}) {
        const std::string prefix = name;
        result.extra[prefix + "p50_us"] =
            median_of(collect(*rounds, i, test, &RedisFigures::p50_us));
        result.extra[prefix + "p99_us"] =
            median_of(collect(*rounds, i, test, &RedisFigures::p99_us));
      }
      result.targets.push_back(target_of(processes, setting, options.neighbours, ratio));
      if (Status added = report.add(result); !added) return added;
    }
  }
  return {};
}

Status run_redis(const RedisOptions& options, Report& report) {
  for (const auto& [program, package] :
       {std::pair{"redis-server", "redis-server"}, {"redis-benchmark", "redis-tools"}}) {
    if (Status found = require_program(program, package); !found) return found;
  }
  std::vector<std::unique_ptr<Child>> neighbours;
  while (neighbours.size() < options.neighbours) {
    neighbours.push_back(
        std::make_unique<Child>(std::vector<std::string>{"sh", "-c", "while :; do :; done"}));
  }
  const ScratchDirectory directory;
  if (directory.path().empty()) return Error{"cannot create a directory in $TMPDIR or /tmp"};
  std::vector<Setting> settings;
  for (const std::uint32_t pipeline : options.pipelines) {
    for (const std::uint32_t bytes : options.value_bytes) settings.push_back({pipeline, bytes});
  }
  // These are redis-benchmark's defaults.
  if (options.all_tests) settings = {{1, 3, kRequestsOfEachTest, true}};
  Contestant redis{"redis-server",
                   [](const std::string& port) -> std::vector<std::string> {
                     return {"redis-server", "--port", port,    "--bind", "127.0.0.1", "--save", "",
                             "--appendonly", "no",     "--dir", "/"};
                   },
                   "Ready to accept connections", settings};
  if (options.embedded) {
    Contestant ours{"embedded",
                    [](const std::string& port) -> std::vector<std::string> {
                      return {"annulus", "dev", "--port", port};
                    },
                    "\nready\n", settings};
    if (Status done = run_duel(redis, ours, false, options, report); !done) return done;
  }
  if (!options.processes) return {};
  Contestant ours{"processes",
                  [&](const std::string& port) -> std::vector<std::string> {
                    return {"annulus", "dev",   "--port",        port, "--processes", "--transport",
                            "udp",     "--dir", directory.path()};
                  },
                  "ready\n", settings};
  return run_duel(redis, ours, true, options, report);
}

}  // namespace

Experiment redis_experiment() {
  const auto options = std::make_shared<RedisOptions>();
  return {
      "redis",
      "Run redis-benchmark against the proxy (embedded, and with one process per node) and against "
      "redis-server without persistence",
      "150 s",
      [options](CLI::App& app) {
        app.footer(
            "Takes less than 3 minutes with its defaults: rounds end early on a slow machine.");
        add_rounds_option(app, options->rounds, "Number of rounds; each runs both servers");
        app.add_option(
               "--run-seconds", options->seconds,
               "Target duration in seconds of one SET and GET run; it sets the number of requests")
            ->check(CLI::Range(0.01, 60.0));
        app.add_option("--pipeline", options->pipelines, "Pipeline depths (redis-benchmark's -P)");
        app.add_option("--value-bytes", options->value_bytes,
                       "Value sizes in bytes (redis-benchmark's -d)");
        app.add_option("--neighbours", options->neighbours,
                       "Number of busy processes that compete with the servers and clients for CPU")
            ->check(CLI::Range(0, 1'000));
        app.add_flag("--all-tests", options->all_tests,
                     "Run all of redis-benchmark's default tests, with its default settings; a "
                     "round then takes about 3 minutes");
        app.add_flag("!--no-embedded", options->embedded, "Skip the embedded cluster");
        app.add_flag("!--no-processes", options->processes,
                     "Skip the cluster with one process per node");
      },
      [options](Report& report) { return run_redis(*options, report); }};
}

}  // namespace annulus::bench
