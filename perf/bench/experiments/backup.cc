// `annulus bench backup`: what a full backup costs the clients of three server processes. Each
// round counts their commands before, during and after a run of `annulus backup`, at the peak load.
#include <CLI/CLI.hpp>
#include <chrono>
#include <cstdio>
#include <filesystem>
#include <thread>

#include "dataplane/dpdk/dpdk.h"
#include "perf/bench/experiment.h"
#include "perf/bench/experiments/workload.h"
#include "perf/bench/harness/child.h"
#include "perf/bench/harness/forked.h"
#include "tools/cli/dev/local_servers.h"

namespace annulus::bench {
namespace {

struct BackupOptions {
  WorkloadOptions workload = {.load = {.value_bytes = 280, .keys = 1'000'000},
                              .transport = dataplane::built_with_dpdk() ? "memif" : "udp",
                              .log_mb = 512,
                              .seconds = 3,
                              .deadline = 30 * kSecond};
  std::string durability = "disk";
  std::uint32_t rounds = 5;
  std::uint32_t megabytes_per_second = 100;
};

/// What the child process leaves for its parent.
struct BackupRound {
  double alone_per_second = 0;
  double during_per_second = 0;
  double backup_seconds = 0;
  double backup_megabytes = 0;

  double cost_percent() const { return 100 * (1 - during_per_second / alone_per_second); }
  double megabytes_per_second() const { return backup_megabytes / backup_seconds; }
};

/// The commands that complete in some stretches of time.
class CommandCount {
 public:
  explicit CommandCount(const Rig& rig) : rig_(rig) {}

  template <typename Action>
  auto during(const Action& action) {
    const std::uint64_t before = rig_.commands_done();
    const auto begun = std::chrono::steady_clock::now();
    auto outcome = action();
    commands_ += rig_.commands_done() - before;
    time_ += std::chrono::steady_clock::now() - begun;
    return outcome;
  }
  double seconds() const { return time_.count(); }
  double per_second() const { return static_cast<double>(commands_) / seconds(); }

 private:
  const Rig& rig_;
  std::uint64_t commands_ = 0;
  std::chrono::duration<double> time_{};
};

Status measure_backup(const BackupOptions& options, BackupRound& round) {
  constexpr int kBackupSecondsMax = 3'600;
  const auto made = Rig::create(options.workload);
  if (!made) return made.error();
  Rig& rig = *made.value();
  if (Status running = rig.run(0); !running) return running;
  const auto wait = [&options] {
    std::this_thread::sleep_for(std::chrono::duration<double>(options.workload.seconds));
    return true;
  };
  const std::string directory = rig.servers().directory() + "/backup";
  CommandCount alone(rig);
  CommandCount during(rig);
  wait();  // warms up
  alone.during(wait);
  const auto output = during.during([&] {
    return Child({"annulus", "backup", "--config", rig.servers().directory() + "/cluster.toml",
                  "--to", directory, "--max-rate", std::to_string(options.megabytes_per_second)})
        .finish(kBackupSecondsMax);
  });
  if (!output) return output.error();
  alone.during(wait);
  if (Status rested = rig.rest(); !rested) return rested;
  round = {alone.per_second(), during.per_second(), during.seconds()};
  for (const auto& file : std::filesystem::directory_iterator(directory)) {
    round.backup_megabytes += static_cast<double>(file.file_size()) / 1e6;
  }
  return rig.finish();
}

Status run_backup(BackupOptions options, Report& report) {
  WorkloadOptions& workload = options.workload;
  workload.durability =
      options.durability == "disk" ? tools::Durability::kDisk : tools::Durability::kMemory;
  std::vector<BackupRound> rounds;
  for (std::uint32_t number = 1; number <= options.rounds; ++number) {
    BackupRound round;
    // A process can start DPDK only once.
    Status measured = run_forked([&] { return measure_backup(options, round); }, &round);
    if (!measured) return measured;
    std::printf("round %u: %.0f commands/s alone, %.0f during a backup of %.0f MB in %.1f s\n",
                number, round.alone_per_second, round.during_per_second, round.backup_megabytes,
                round.backup_seconds);
    rounds.push_back(round);
  }
  Result result{.experiment = "backup",
                .label = "during a backup",
                .config = describe(workload, workload.load.mix),
                .per_second = spread_of(rounds, &BackupRound::during_per_second).median,
                .has_latency = false,
                .hashes_compared = true,
                .state_hashes_equal = true};
  result.config["max_rate"] = std::to_string(options.megabytes_per_second);
  note(result, "cost_percent", spread_of(rounds, &BackupRound::cost_percent));
  note(result, "backup_megabytes_per_second",
       spread_of(rounds, &BackupRound::megabytes_per_second));
  result.targets.push_back({"a backup costs clients at most 10 % of their throughput",
                            "the workers make one more cut; the network stage sends the bytes",
                            spread_of(rounds, &BackupRound::cost_percent).median <= 10});
  return report.add(result);
}

void add_backup_options(CLI::App& app, BackupOptions& options) {
  WorkloadOptions& workload = options.workload;
  add_rounds_option(app, options.rounds, "Number of clusters to measure");
  app.add_option("--transport", workload.transport, "memif (DPDK) or udp")
      ->check(CLI::IsMember({"memif", "udp"}));
  app.add_option("--durability", options.durability, "disk or memory")
      ->check(CLI::IsMember({"disk", "memory"}));
  app.add_option("--keys", workload.load.keys, "Number of keys")
      ->check(CLI::Range(2, 1'000'000'000));
  app.add_option("--max-rate", options.megabytes_per_second,
                 "The backup's limit in MB per second; 0 is no limit");
  app.add_option("--dir", workload.directory, "Where the logs and the backup are while it runs");
  app.add_option("--log-mb", workload.log_mb, "Size of each acceptor's log in MiB")
      ->check(CLI::Range(16, 1'000'000));
  app.add_option("--seconds", workload.seconds, "Seconds to measure before and after the backup")
      ->check(CLI::Range(0.01, 3'600.0));
}

}  // namespace

Experiment backup_experiment() {
  const auto options = std::make_shared<BackupOptions>();
  return {"backup", "Measure what a backup costs the clients of three server processes", "120 s",
          [options](CLI::App& app) { add_backup_options(app, *options); },
          [options](Report& report) { return run_backup(*options, report); }};
}

}  // namespace annulus::bench
