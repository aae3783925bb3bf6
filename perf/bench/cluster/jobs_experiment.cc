// `annulus bench jobs`: BullMQ on the reference cluster, beside one Redis or Valkey with
// `appendfsync always`.
#include <CLI/CLI.hpp>
#include <cstdlib>
#include <filesystem>
#include <memory>

#include "dataplane/dpdk/dpdk.h"
#include "perf/bench/cluster/comparison.h"
#include "perf/bench/cluster/redis_servers.h"
#include "perf/bench/cluster/reference_cluster.h"
#include "perf/bench/experiment.h"

namespace annulus::bench {
namespace {

constexpr int kJobsTimeoutSeconds = 600;

/// One process adds the jobs and works them off at the same time. It prints the jobs a second,
/// unless one was lost, was done twice or has a wrong result.
constexpr const char* kJobsProgram = R"js(
const assert = require('node:assert/strict')
const [directory, ...numbers] = process.argv.slice(1)
const [port, jobs, concurrency] = numbers.map(Number)
const {Queue, Worker} = require(require.resolve('bullmq', {paths: [directory]}))
const connection = {host: '127.0.0.1', port}
const text = 'x'.repeat(200)

async function run(name, count) {
  const queue = new Queue(name, {connection})
  const worker = new Worker(name, async (job) => 2 * job.data.number, {connection, concurrency})
  await worker.waitUntilReady()
  const results = []
  const finished = new Promise((resolve, reject) => {
    worker.on('completed', (job, result) => results.push(result) === count && resolve())
    worker.on('failed', (job, error) => reject(error)).on('error', reject)
  })
  const began = performance.now()
  let next = 0
  const produce = async () => {
    while (next < count) await queue.add('double', {number: next++, text})
  }
  await Promise.all([finished, ...Array.from({length: concurrency}, produce)])
  const seconds = (performance.now() - began) / 1000
  results.sort((a, b) => a - b).forEach((result, number) => assert.equal(result, 2 * number))
  assert.equal(await queue.getCompletedCount(), count)
  await Promise.all([worker.close(), queue.close()])
  return count / seconds
}

run('warm-up', Math.ceil(jobs / 5)).then(() => run('measured', jobs))
  .then((rate) => console.log(`rate ${rate}`))
)js";

struct JobsOptions {
  std::uint32_t rounds = 3;
  std::uint32_t jobs = 20'000;
  std::uint32_t concurrency = 100;
  std::string packages;
  std::string directory;
  std::string transport = dataplane::built_with_dpdk() ? "memif" : "udp";
  std::string server = RedisServers::default_program();
};

annulus::Result<Rates> work_off_jobs(const MeasuredSystem& system, const JobsOptions& options) {
  Child node({"node", "-e", kJobsProgram, std::filesystem::absolute(options.packages),
              std::to_string(system.ports().front()), std::to_string(options.jobs),
              std::to_string(options.concurrency)});
  const auto output = node.finish(kJobsTimeoutSeconds);
  if (!output) return output.error();
  constexpr std::string_view kLabel = "rate ";
  const std::size_t at = output->rfind(kLabel);
  if (at == std::string::npos) return Error{"BullMQ has not finished its jobs: " + *output};
  return Rates{{"completed", std::strtod(output->c_str() + at + kLabel.size(), nullptr)}};
}

annulus::Result<Rates> jobs_on_annulus(const JobsOptions& options) {
  const tools::StopSignals signals;
  const ScratchDirectory scratch(options.directory);
  const auto cluster = ReferenceCluster::start(
      {.directory = scratch.path(), .memif = options.transport == "memif"}, signals);
  if (!cluster) return cluster.error();
  auto rates = work_off_jobs(**cluster, options);
  if (!rates) return rates;
  if (Status agree = ReferenceCluster::expect_agreement((*cluster)->servers()); !agree)
    return agree.error();
  return rates;
}

annulus::Result<Rates> jobs_on_redis(const JobsOptions& options) {
  const ScratchDirectory scratch(options.directory);
  const auto server = RedisServers::start(options.server, 0, scratch.path());
  if (!server) return server.error();
  return work_off_jobs(**server, options);
}

Status run_jobs(const JobsOptions& options, Report& report) {
  if (!require_program("node", "nodejs")) return Error{"node is missing; install Node.js 26"};
  std::error_code ignored;  // A directory that cannot be read counts as missing.
  if (!std::filesystem::exists(options.packages + "/node_modules/bullmq", ignored)) {
    return Error{"BullMQ is missing in " + options.packages +
                 "; run 'npm install bullmq ioredis' there"};
  }
  const auto redis = RedisServers::name_and_version(options.server);
  if (!redis) return redis.error();
  return run_comparison(
      {.experiment = "jobs",
       .title = "the reference cluster, against " + *redis + " alone with appendfsync always",
       .unit = "jobs/s",
       .config = {{"jobs", std::to_string(options.jobs)},
                  {"concurrency", std::to_string(options.concurrency)},
                  {"value_bytes", "200"},
                  {"batch", std::to_string(tools::ProcessConfig{}.batch_commands)},
                  {"durability", "disk"},
                  {"transport", options.transport},
                  {"mtu", std::to_string(ReferenceCluster::kMtu)}},
       .run_annulus = [&] { return jobs_on_annulus(options); },
       .run_other = [&] { return jobs_on_redis(options); }},
      options.rounds, report);
}

}  // namespace

Experiment jobs_experiment() {
  const auto options = std::make_shared<JobsOptions>();
  const auto add_options = [options](CLI::App& app) {
    app.add_option("--packages", options->packages,
                   "A directory in which 'npm install bullmq ioredis' was run")
        ->required()
        ->check(CLI::ExistingDirectory);
    add_rounds_option(app, options->rounds, "Number of rounds; each starts both systems anew");
    app.add_option("--jobs", options->jobs, "Number of jobs in each round")
        ->check(CLI::Range(1, 200'000));
    app.add_option("--concurrency", options->concurrency,
                   "Number of jobs that are being added at a time, and of those being worked on")
        ->check(CLI::Range(1, 10'000));
    app.add_option("--transport", options->transport, "memif (DPDK) or udp")
        ->check(CLI::IsMember({"memif", "udp"}));
    app.add_option("--dir", options->directory,
                   "A directory on the disk to measure. The default is $TMPDIR or /tmp")
        ->check(CLI::ExistingDirectory);
    app.add_option("--server", options->server, "The Redis or Valkey server to compare with");
  };
  return {"jobs",
          "Run BullMQ on three servers with logs on disk and a secret, beside one Redis or Valkey "
          "with appendfsync always",
          "1 min", add_options, [options](Report& report) { return run_jobs(*options, report); }};
}

}  // namespace annulus::bench
