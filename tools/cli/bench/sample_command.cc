// `bench workload` of a program with services of one's own: how fast a cluster within this process
// executes the sample commands that a service gives (services.h).
#include <CLI/CLI.hpp>
#include <cstdio>
#include <cstring>
#include <memory>
#include <nlohmann/json.hpp>
#include <utility>

#include "node/cluster.h"
#include "node/server/process/signals.h"
#include "node/services.h"
#include "tools/cli/commands.h"
#include "tools/cli/demo/traffic.h"

namespace annulus::tools {
namespace {

struct SampleArguments {
  std::string service;
  std::string workers;
  double seconds = 5;
  std::uint32_t memory_mb = ServiceConfig{}.memory_mb;
  bool json = false;
};

/// The service's samples, in turn.
class SampleWorkload final : public Workload {
 public:
  SampleWorkload(const ServiceMaker& maker, std::uint8_t service)
      : maker_(maker), service_(service), body_(maker.sample(0)) {}
  Next next() override {
    return {.service = service_, .body_bytes = static_cast<std::uint32_t>(body_.size())};
  }
  void encode(std::span<std::byte> body) override {
    if (!body_.empty()) std::memcpy(body.data(), body_.data(), body_.size());
    body_ = maker_.sample(++number_);
  }
  /// What the answer must be only the service knows; that it is one of the service's is seen here.
  bool check(const statemachine::Completion& completion) override {
    using statemachine::CommandStatus;
    return completion.status < CommandStatus::kNoSuchSession &&
           completion.status != CommandStatus::kMalformed;
  }

 private:
  const ServiceMaker& maker_;
  const std::uint8_t service_;
  std::uint64_t number_ = 0;
  std::vector<std::byte> body_;  // of the next command
};

struct Measured {
  double per_second = 0;
  dataplane::Histogram::Snapshot latency;
};

void print(const SampleArguments& arguments, const Measured& measured) {
  const auto us = [&](double share) {
    return static_cast<double>(measured.latency.at(share)) / 1e3;
  };
  if (arguments.json) {
    const nlohmann::json report = {{"service", arguments.service},
                                   {"commands_per_second", measured.per_second},
                                   {"p50_us", us(0.5)},
                                   {"p99_us", us(0.99)},
                                   {"states_equal", true}};
    std::printf("%s\n", report.dump().c_str());
    return;
  }
  std::printf("%s: %.0f commands/s; latency %.0f us median, %.0f us 99th percentile\n",
              arguments.service.c_str(), measured.per_second, us(0.5), us(0.99));
  std::printf("the replicas' states are equal, and so are the hashes that the service keeps\n");
}

/// Replicas whose states differ mean that the service is not deterministic.
Status compare(Cluster& cluster) {
  const auto hashes = cluster.state_hashes(60 * kSecond);
  if (!hashes) return hashes.error();
  for (const statemachine::StateHashes& each : *hashes) {
    if (each.recomputed != hashes->front().recomputed) {
      return Error{
          "the replicas' states differ: the outcome of a command depends on more than its "
          "bytes and the state"};
    }
    if (each.kept != each.recomputed) {
      return Error{
          "hashes() differs from recompute_hashes(): the service changed its state without "
          "updating its hash"};
    }
  }
  return {};
}

Status measure(const SampleArguments& arguments, const ServiceMaker& maker) {
  const StopSignals signals;
  ClusterOptions options;
  options.service_names = {{arguments.service, arguments.memory_mb}};
  options.services = service_factory(options.service_names);
  if (!arguments.workers.empty()) options.process.cores["worker"] = arguments.workers;
  SampleWorkload workload(maker, 1);
  Traffic traffic(workload);
  auto made = Cluster::create(options);
  if (!made) return made.error();
  Cluster& cluster = *made.value();
  statemachine::Client& client = cluster.make_client(traffic);
  traffic.set_client(client);
  cluster.add_stage("client", traffic);
  if (Status started = cluster.start(); !started) return started;

  dataplane::TscClock clock;
  const Nanos begun = clock.now();
  traffic.begin();
  const bool interrupted = signals.wait(static_cast<int>(arguments.seconds * 1'000));
  traffic.end();
  const Nanos until = clock.now() + 10 * kSecond;
  while (!traffic.idle() && clock.now() < until) signals.wait(1);
  if (interrupted) return Error{"interrupted"};
  if (!traffic.idle()) return Error{"commands are left unanswered after 10 s"};
  const double seconds = static_cast<double>(clock.now() - begun) / 1e9;
  if (traffic.wrong() != 0) {
    return Error{std::to_string(traffic.wrong()) + " of " + std::to_string(traffic.answered()) +
                 " samples were not valid commands of '" + arguments.service +
                 "', or were not answered"};
  }
  if (Status same = compare(cluster); !same) return same;
  print(arguments,
        {static_cast<double>(traffic.answered()) / seconds, client.latency().snapshot()});
  return {};
}

int run(const SampleArguments& arguments) {
  for (const ServiceMaker& maker : offered_services()) {
    if (maker.name != arguments.service) continue;
    return exit_status(measure(arguments, maker));
  }
  return 1;
}

}  // namespace

void add_sample_command(CLI::App& app, int& status) {
  const auto is_bench = [](const CLI::App* each) { return each->get_name() == "bench"; };
  if (!std::as_const(app).get_subcommands(is_bench).empty()) return;
  CLI::App* bench = app.add_subcommand("bench", "Measure");
  bench->require_subcommand(1);
  CLI::App* load = bench->add_subcommand("load", "Say how to load a running cluster");
  load->set_help_flag();
  load->prefix_command();
  load->callback([&status] {
    status = exit_status(Error{
        "the load generator is part of the program annulus; run `annulus bench load --config FILE "
        "--service NAME --writes FILE`, and see \"Measuring your cluster\" in the manual"});
  });
  std::vector<std::string> names;
  for (const ServiceMaker& maker : offered_services()) {
    if (maker.sample) names.push_back(maker.name);
  }
  if (names.empty()) return;
  auto arguments = std::make_shared<SampleArguments>();
  arguments->service = names.front();
  CLI::App* workload =
      bench->add_subcommand("workload",
                            "Run a service's sample commands on an in-process cluster, print their "
                            "rate and latency, and check that the replicas' states are equal");
  workload->add_option("--service", arguments->service, "Whose samples")
      ->check(CLI::IsMember(names))
      ->capture_default_str();
  workload->add_option("--seconds", arguments->seconds, "Of load")
      ->check(CLI::Range(0.1, 1e6))
      ->capture_default_str();
  workload->add_option("--memory-mb", arguments->memory_mb, "State that the service may hold")
      ->check(CLI::Range(1u, 1u << 20))
      ->capture_default_str();
  workload->add_option("--workers", arguments->workers,
                       "CPUs for each replica's workers, such as 0-3");
  workload->add_flag("--json", arguments->json, "Print JSON");
  workload->callback([arguments, &status] { status = run(*arguments); });
}

}  // namespace annulus::tools
