// The client with which perf/race.py loads Annulus, and any Redis port. It takes one step from each
// line of its input, and prints one line for it. contest/client.py describes these lines.
#include <sys/prctl.h>

#include <CLI/CLI.hpp>
#include <algorithm>
#include <cmath>
#include <cstdio>
#include <iostream>
#include <memory>
#include <print>
#include <string>

#include "perf/bench/live/native_target.h"
#include "perf/bench/load/redis_load.h"

namespace annulus::bench {
namespace {

constexpr int kSweepAttempts = 3;
constexpr std::uint32_t kRedisConnections = 64;
/// A connection may have so many in flight that --outstanding is the only limit.
constexpr std::uint32_t kRedisPipelinesMax = 512;
/// At a higher rate, commands share pipelines, as in a client that multiplexes. Otherwise the
/// client's system calls would take most of a core.
constexpr double kPipelinesPerSecondMax = 10'000;

struct ClientOptions {
  std::string config_file;
  std::uint16_t redis_port = 0;
  NativeTargetOptions native;
  LoadShape shape{.ttl_seconds = 0};
};

/// Both methods fail at a wrong reply.
class Steps {
 public:
  virtual ~Steps() = default;
  /// Writes or reads every key once.
  virtual Status sweep(Sweep sweep) = 0;
  virtual annulus::Result<LoadStep> run(std::uint64_t per_second, std::uint32_t outstanding,
                                        double seconds) = 0;
};

class NativeSteps final : public Steps {
 public:
  explicit NativeSteps(NativeLoadTarget& target) : target_(target) {}

  Status sweep(Sweep sweep) override {
    target_.set_outstanding_max(target_.facts().outstanding_max);
    for (int attempt = 0; attempt < kSweepAttempts; ++attempt) {
      const auto is_complete = target_.sweep(sweep);
      if (!is_complete) return is_complete.error();
      if (*is_complete) return {};
    }
    return Error{"commands keep timing out in a pass over all keys; use an idle machine"};
  }

  annulus::Result<LoadStep> run(std::uint64_t per_second, std::uint32_t outstanding,
                                double seconds) override {
    target_.set_outstanding_max(outstanding);
    return target_.run(per_second, seconds);
  }

 private:
  NativeLoadTarget& target_;
};

/// Each step has new connections, because the server may have restarted.
class RedisSteps final : public Steps {
 public:
  explicit RedisSteps(const ClientOptions& options)
      : port_(options.redis_port),
        load_(CheckedCommands(
                  {.connections = kRedisConnections,
                   .pipeline = std::max(options.native.outstanding / kRedisConnections, 1U),
                   .value_bytes = options.shape.value_bytes},
                  options.shape.keys, "", {.prefix = ""}),
              {.pipelines_max = kRedisPipelinesMax, .retries_errors = true}) {}

  Status sweep(Sweep sweep) override {
    if (Status connected = load_.connect({port_}); !connected) return connected;
    const auto noticed = sweep == Sweep::kWrite ? load_.write_all() : load_.read_all();
    return noticed ? Status{} : noticed.error();
  }

  annulus::Result<LoadStep> run(std::uint64_t per_second, std::uint32_t outstanding,
                                double seconds) override {
    if (Status connected = load_.connect({port_}); !connected) return connected.error();
    const auto rate = static_cast<double>(per_second);
    const std::uint32_t pipeline =
        per_second == 0 ? std::max(outstanding / kRedisConnections, 1U)
                        : static_cast<std::uint32_t>(std::ceil(rate / kPipelinesPerSecondMax));
    const auto noticed = load_.run({.rate = rate,
                                    .pipeline = pipeline,
                                    .outstanding_max = std::max(outstanding / pipeline, 1U),
                                    .seconds = seconds});
    if (!noticed) return noticed.error();
    return LoadStep{.commands = noticed->commands,
                    .failed = noticed->errors,
                    .seconds = noticed->seconds,
                    .latency = noticed->latency()};
  }

 private:
  const std::uint16_t port_;
  RedisLoad load_;
};

Status take_step(const std::string& name, Steps& steps) {
  if (name == "fill" || name == "verify") {
    Status swept = steps.sweep(name == "fill" ? Sweep::kWrite : Sweep::kRead);
    if (swept) std::println("done");
    return swept;
  }
  std::uint64_t per_second = 0;
  std::uint32_t outstanding = 0;
  double seconds = 0;
  if (name != "run" || !(std::cin >> per_second >> outstanding >> seconds) || outstanding == 0) {
    return Error{"'" + name + "' is not understood; give fill, verify, or run with three numbers"};
  }
  const auto step = steps.run(per_second, outstanding, seconds);
  if (!step) return step.error();
  const LatencyFigures& latency = step->latency;
  std::println("done {} {} {} {} {} {} {}", step->commands, step->failed, step->seconds,
               latency.p50_us, latency.p99_us, latency.p999_us, latency.max_us);
  return {};
}

Status take_steps(Steps&& steps) {
  std::println("done");
  for (std::string name; std::fflush(stdout) == 0 && std::cin >> name;) {
    if (Status taken = take_step(name, steps); !taken) return taken;
  }
  return {};
}

Status run_client(const ClientOptions& options) {
  // Timers are up to 50 us late by default, which would count as latency.
  prctl(PR_SET_TIMERSLACK, 1);
  if (options.redis_port != 0) return take_steps(RedisSteps(options));
  const auto config = tools::load_config(options.config_file, tools::ServiceNames::kAny);
  if (!config) return config.error();
  const tools::StopSignals signals;
  const auto target = open_native_target(*config, options.native, options.shape, signals);
  if (!target) return target.error();
  return take_steps(NativeSteps(**target));
}

}  // namespace
}  // namespace annulus::bench

int main(int argc, char** argv) {
  annulus::bench::ClientOptions options;
  CLI::App app("The client of perf/race.py");
  app.add_option("--keys", options.shape.keys)->check(CLI::Range(64, 100'000'000));
  app.add_option("--value-bytes", options.shape.value_bytes)->check(CLI::Range(16, 4'096));
  app.add_option("--outstanding", options.native.outstanding)->check(CLI::Range(1, 32'768));
  app.add_option("--config", options.config_file, "The cluster's file, for the native client");
  app.add_option("--device", options.native.device, "The native client's DPDK port");
  app.add_option("--address", options.native.address, "The IP:PORT of that port");
  app.add_option("--redis-port", options.redis_port, "Load this port of 127.0.0.1 instead");
  CLI11_PARSE(app, argc, argv);
  const annulus::Status done = annulus::bench::run_client(options);
  if (!done) std::println(stderr, "error: {}", done.error().message);
  return done ? 0 : 1;
}
