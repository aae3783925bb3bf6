#include "perf/bench/experiments/workload.h"

#include <algorithm>
#include <bit>
#include <cerrno>
#include <chrono>
#include <csignal>
#include <cstring>
#include <ctime>
#include <filesystem>
#include <map>
#include <thread>

#include "dataplane/core_loop.h"
#include "node/server/process/signals.h"
#include "perf/bench/harness/process_usage.h"
#include "recovery/disk.h"
#include "statemachine/execution/engine_options.h"
#include "tools/cli/dev/local_servers.h"

namespace annulus::bench {
namespace {

using dataplane::Histogram;
using dataplane::Registry;

constexpr std::uint64_t Reading::*kReadingCounts[] = {
    &Reading::commands,       &Reading::scanned,     &Reading::wire_bytes,    &Reading::log_bytes,
    &Reading::log_groups,     &Reading::log_accepts, &Reading::upkeep_cycles, &Reading::executed,
    &Reading::answered_early, &Reading::rolled_back};
constexpr std::uint64_t NodeCounts::*kNodeCounts[] = {
    &NodeCounts::cycles,   &NodeCounts::tx_frames, &NodeCounts::rx_frames,
    &NodeCounts::tx_bytes, &NodeCounts::rx_bytes,  &NodeCounts::proposals};

/// Fills in the useful cycles by role, and the counts by node.
void add_roles_and_nodes(const CounterValues& values, Reading& reading) {
  for (const auto& [node, stage, name, count] : values.all()) {
    if (stage.starts_with("stage.") && name == "useful_cycles") {
      reading.cycles[stage.substr(6)] += count;
      reading.nodes[node].cycles += count;
    }
    if (stage == "coordinator" && name == "proposals") reading.nodes[node].proposals = count;
    if (stage != "transport") continue;
    if (name == "tx_frames") reading.nodes[node].tx_frames = count;
    if (name == "rx_frames") reading.nodes[node].rx_frames = count;
    if (name == "tx_bytes") reading.nodes[node].tx_bytes = count;
    if (name == "rx_bytes") reading.nodes[node].rx_bytes = count;
  }
}

std::uint32_t mtu_of(const WorkloadOptions& options) {
  if (options.mtu != 0) return options.mtu;
  return options.transport == "local" ? dataplane::kMtuMax : 1'500;
}

/// The first option with a value that only an embedded cluster supports, or null.
const char* embedded_only_option(const WorkloadOptions& options) {
  const WorkloadOptions defaults;
  if (options.acceptors != defaults.acceptors) return "--acceptors";
  if (options.replicas != defaults.replicas && options.replicas != tools::kDevServers)
    return "--replicas";
  if (options.partitions != defaults.partitions) return "--partitions";
  if (options.workers != defaults.workers) return "--workers";
  if (options.cores != defaults.cores) return "--cores";
  if (options.mode != defaults.mode) return "--mode";
  return nullptr;
}

std::vector<const dataplane::Counter*> stall_counters(const Registry& registry) {
  std::vector<const dataplane::Counter*> counters;
  for (const Registry::Group& group : registry.groups()) {
    if (group.stage != "core") continue;
    counters.push_back(&group.values[static_cast<std::size_t>(dataplane::LoopCounter::kStalls)]);
  }
  return counters;
}

/// Times in which a core stood still, merged over cores.
Histogram::Snapshot stalls(const Registry& registry) {
  Histogram::Snapshot merged;
  for (const Registry::NamedHistogram& named : registry.histograms()) {
    if (named.name == "stall_ns") merged.merge(named.histogram->snapshot());
  }
  return merged;
}

std::vector<std::uint32_t> cpus_used(const WorkloadOptions& options) {
  std::vector<std::uint32_t> cpus = dataplane::this_host().cpus;
  if (options.cores != 0 && options.cores < cpus.size()) cpus.resize(options.cores);
  return cpus;
}

/// Every worker takes part in every batch, so workers that share a core only add cost.
std::uint32_t workers_of_replica(const WorkloadOptions& options) {
  if (options.workers != 0) return options.workers;
  const std::size_t replicas = std::max(options.replicas * options.partitions, 1U);
  const std::size_t share = cpus_used(options).size() / replicas;
  return static_cast<std::uint32_t>(std::clamp<std::size_t>(share, 1, statemachine::kWorkersMax));
}

/// The load is in this process, so no CPU need be left to anybody: the stages of each role take all
/// of them in turn, so that replicas, which have the most to do, lie apart.
tools::ProcessConfig process_config(const WorkloadOptions& options) {
  const std::string all = dataplane::to_cpu_list(cpus_used(options));
  tools::ProcessConfig process;
  for (const char* role : {"acceptor", "client", "learner", "worker"}) process.cores[role] = all;
  process.idle = "yield";
  process.compress = options.compress;
  process.reads = options.reads;
  process.speculation = options.speculation;
  process.speculate_writes = options.speculate_writes;
  return process;
}

tools::ClusterOptions cluster_options(const WorkloadOptions& options) {
  tools::ClusterOptions cluster;
  cluster.acceptors = options.acceptors;
  cluster.replicas = options.replicas;
  cluster.partitions = options.partitions;
  cluster.workers = workers_of_replica(options);
  cluster.mode = options.mode;
  cluster.dissemination = options.dissemination;
  cluster.durability = options.durability;
  cluster.log_mb = options.log_mb;
  cluster.mtu = mtu_of(options);
  cluster.process = process_config(options);
  cluster.checkpoints = options.checkpoints;
  const std::uint32_t memory = service_memory_mb(options.load);
  const bool kv = options.load.service == ServiceKind::kKv;
  cluster.service_names = {{"kv", kv ? memory : 64}, {"btree", kv ? 64 : memory}};
  for (std::uint32_t i = 1; i < options.partitions; ++i) {
    cluster.service_names[1].partitions_begin.push_back(i * (kBtreeKeysEnd / options.partitions));
  }
  cluster.services = tools::service_factory(cluster.service_names);
  return cluster;
}

}  // namespace

std::map<std::string, std::string> describe(const WorkloadOptions& options, const Mix& mix) {
  std::string shares;
  const auto share = [&](const char* name, std::uint32_t percent) {
    if (percent != 0) shares += (shares.empty() ? "" : " ") + std::to_string(percent) + name;
  };
  share("% read", mix.read);
  share("% update", mix.update);
  share("% insert", mix.insert);
  share("% scan", mix.scan);
  share("% remove", mix.remove);
  return {
      {"service", options.load.service == ServiceKind::kKv ? "kv" : "btree"},
      {"mix", shares},
      {"key_bytes", std::to_string(options.load.key_bytes)},
      {"value_bytes", std::to_string(options.load.value_bytes)},
      {"keys", std::to_string(options.load.keys)},
      {"batch", std::to_string(options.batch)},
      {"clients", std::to_string(options.load.clients)},
      {"window", std::to_string(options.load.window)},
      {"rate", options.load.rate > 0 ? std::to_string(options.load.rate) : "closed loop"},
      {"mode", tools::to_string(options.mode)},
      {"dissemination", tools::to_string(options.dissemination)},
      {"durability", tools::to_string(options.durability)},
      {"transport", options.transport},
      {"secret", !options.secret   ? "none"
                 : options.encrypt ? "with encryption"
                                   : "without encryption"},
      {"mtu", std::to_string(mtu_of(options))},
      {"compress", options.compress ? "true" : "false"},
      {"speculation", options.speculation ? "true" : "false"},
      {"speculate_writes", options.speculate_writes},
      {"reads", options.reads},
      {"acceptors", std::to_string(options.acceptors)},
      {"replicas", std::to_string(options.replicas)},
      {"partitions", std::to_string(options.partitions)},
      {"workers", options.transport == "local" ? std::to_string(workers_of_replica(options)) : "1"},
      {"seconds", std::to_string(options.seconds)},
      {"cores", std::to_string(cpus_used(options).size()) + ", load generator included"}};
}

Reading Reading::since(const Reading& earlier) const {
  Reading counted = *this;
  counted.time -= earlier.time;
  counted.cpu_time -= earlier.cpu_time;
  for (const auto count : kReadingCounts) counted.*count -= earlier.*count;
  counted.latency = latency.since(earlier.latency);
  counted.stalled_latency = stalled_latency.since(earlier.stalled_latency);
  counted.stalls = stalls.since(earlier.stalls);
  for (const auto& [role, before] : earlier.cycles) counted.cycles[role] -= before;
  for (const auto& [node, before] : earlier.nodes) {
    for (const auto count : kNodeCounts) counted.nodes[node].*count -= before.*count;
  }
  return counted;
}

Rig::Rig(const WorkloadOptions& options) : options_(options), load_(options.load) {}
Rig::~Rig() = default;

annulus::Result<std::unique_ptr<Rig>> Rig::create(const WorkloadOptions& options) {
  std::unique_ptr<Rig> rig(new Rig(options));
  const bool embedded = options.transport == "local";
  if (options.durability == tools::Durability::kDisk) {
    if (rig->scratch_.emplace(options.directory).path().empty()) {
      return Error{options.directory + ": no directory for the logs can be made there (" +
                   std::strerror(errno) + "); name one that this user may write to with --dir"};
    }
  } else if (!embedded && rig->scratch_.emplace().path().empty()) {
    return Error{std::string("cannot create a directory in $TMPDIR or /tmp: ") +
                 std::strerror(errno)};
  }
  const Status started = embedded ? rig->start_embedded() : rig->start_servers();
  if (!started) return started.error();
  if (Status loaded = rig->load(); !loaded) return loaded.error();
  return rig;
}

void Rig::adjust_client(statemachine::ClientOptions& client) const {
  adjust_for_load(options_.load, client);
  client.reads =
      options_.reads == "index" ? statemachine::Reads::kIndex : statemachine::Reads::kOrdered;
  client.batch_commands = options_.batch;
  client.batch_bytes = options_.batch_bytes;
  client.deadline = options_.deadline;
}

/// An embedded cluster has one directory, so links lead its replicas to the other device.
Status Rig::link_checkpoint_directories(std::uint32_t replicas) {
  namespace fs = std::filesystem;
  if (options_.checkpoint_directory.empty()) return {};
  const fs::path other =
      checkpoint_scratch_.emplace(fs::absolute(options_.checkpoint_directory)).path();
  std::error_code failure(other.empty() ? errno : 0, std::generic_category());
  for (std::uint32_t number = 1; number <= replicas && !failure; ++number) {
    const std::string name = "replica" + std::to_string(number);
    fs::create_directory(other / name, failure);
    if (!failure)
      fs::create_directory_symlink(other / name, scratch_->path() + "/" + name, failure);
  }
  if (!failure) return {};
  return Error{options_.checkpoint_directory + ": cannot hold the checkpoints (" +
               failure.message() + "); name another --checkpoint-dir"};
}

Status Rig::start_embedded() {
  tools::ClusterOptions wanted = cluster_options(options_);
  if (scratch_) {
    wanted.directory = scratch_->path();
    if (Status linked = link_checkpoint_directories(wanted.replicas * wanted.partitions); !linked)
      return linked;
  }
  auto made = tools::Cluster::create(wanted);
  if (!made) return made.error();
  cluster_ = std::move(made).value();
  statemachine::Client& client =
      cluster_->make_client(load_.sink(), [this](auto& its) { adjust_client(its); });
  client.touch_memory();
  load_.attach(client);
  cluster_->add_stage("load", load_);
  if (Status started = cluster_->start(); !started) return started;
  if (options_.separate_stalls) load_.watch_stalls(stall_counters(cluster_->registry()));
  return {};
}

Status Rig::start_servers() {
  if (const char* option = embedded_only_option(options_)) {
    return Error{std::string(option) + " cannot be changed with --transport " + options_.transport +
                 "; leave it out, or use --transport local"};
  }
  // Starting blocks Ctrl-C, which has to end the measurement afterwards as it ends any other.
  sigset_t blocked_before;
  pthread_sigmask(SIG_SETMASK, nullptr, &blocked_before);
  auto started = tools::LocalServers::start(
      {.directory = scratch_->path(),
       .disk = options_.durability == tools::Durability::kDisk,
       .memif = options_.transport == "memif",
       .log_mb = options_.log_mb,
       .memory_mb = service_memory_mb(options_.load),
       .mtu = mtu_of(options_),
       .speculation = options_.speculation,
       .speculate_writes = options_.speculate_writes,
       .secret = options_.secret,
       .encrypt = options_.encrypt,
       .replicas = options_.replicas,
       .fanout = options_.dissemination == consensus::Dissemination::kFanout},
      tools::StopSignals());
  if (!started) return started.error();
  pthread_sigmask(SIG_SETMASK, &blocked_before, nullptr);
  servers_ = std::move(started).value();
  const auto client =
      servers_->make_client(load_.sink(), [this](auto& its) { adjust_client(its); });
  if (!client) return client.error();
  client.value()->touch_memory();
  load_.attach(*client.value());
  return servers_->run_client(load_);
}

Reading Rig::reading_of(const Registry& registry, const CounterValues& values) const {
  dataplane::TscClock clock;
  Reading now{clock.now(),
              cpu_time_of(0),
              load_.counters()[LoadCounter::kCommands].get(),
              load_.counters()[LoadCounter::kScannedEntries].get(),
              values.sum("transport", "tx_bytes"),
              recovery::kBlockBytes * values.sum("log", "blocks"),
              values.sum("log", "groups"),
              values.sum("log", "accepts"),
              values.sum("node", "upkeep_cycles"),
              values.sum("worker", "executed"),
              values.sum("worker", "answered_early"),
              values.sum("worker", "rolled_back"),
              {},
              load_.latency().snapshot(),
              load_.stalled_latency().snapshot(),
              stalls(registry)};
  add_roles_and_nodes(values, now);
  return now;
}

Reading Rig::reading() const {
  return reading_of(cluster_->registry(), CounterValues(cluster_->registry()));
}

annulus::Result<Reading> Rig::fetch_reading() const {
  if (cluster_) return reading();
  CounterValues values(servers_->client_registry());
  for (const tools::NodeConfig& node : servers_->config().nodes) {
    if (Status fetched = values.fetch(servers_->directory(), node.name); !fetched) {
      return fetched.error();
    }
  }
  Reading now = reading_of(servers_->client_registry(), values);
  for (const pid_t process : servers_->pids()) now.cpu_time += cpu_time_of(process);
  return now;
}

Status Rig::come_to_rest(double seconds) const {
  const auto end = std::chrono::steady_clock::now() + std::chrono::duration<double>(seconds);
  while (!load_.settled()) {
    if (std::chrono::steady_clock::now() > end) {
      return Error{"after " + std::to_string(static_cast<int>(seconds)) +
                   " s there are commands without a reply: 'annulus top' shows what waits"};
    }
    std::this_thread::sleep_for(std::chrono::milliseconds(5));
  }
  const std::uint64_t wrong = load_.counters()[LoadCounter::kWrong].get();
  const std::uint64_t failed = load_.counters()[LoadCounter::kFailed].get();
  if (wrong + failed == 0) return {};
  return Error{std::to_string(wrong) + " replies were wrong and " + std::to_string(failed) +
               " commands failed, with " + options_.reads + " reads: the run is void"};
}

Result Rig::result_of(const Mix& mix, const Reading& counted) const {
  Result result;
  result.experiment = options_.experiment;
  result.label = options_.label;
  result.config = describe(options_, mix);
  const double seconds = static_cast<double>(counted.time) / 1e9;
  const auto commands = static_cast<double>(counted.commands);
  result.per_second = commands / seconds;
  result.extra["process_cpu_ns_per_command"] = static_cast<double>(counted.cpu_time) / commands;
  result.extra["wire_bytes_per_command"] = static_cast<double>(counted.wire_bytes) / commands;
  result.latency = latency_figures(counted.latency.since(counted.stalled_latency));
  if (options_.separate_stalls) {
    const LatencyFigures all = latency_figures(counted.latency);
    result.extra["commands_during_stalls"] = static_cast<double>(counted.stalled_latency.count);
    result.extra["p50_with_stalls_us"] = all.p50_us;
    result.extra["p99_with_stalls_us"] = all.p99_us;
    result.extra["p999_with_stalls_us"] = all.p999_us;
  }
  for (const auto& [role, cycles] : counted.cycles) {
    result.cpu_ns_per_command[role] =
        static_cast<double>(cycles) / dataplane::TscClock::cycles_per_nano() / commands;
  }
  result.extra["machine_stalls"] = static_cast<double>(counted.stalls.count);
  result.extra["machine_stall_max_us"] = static_cast<double>(counted.stalls.at(1.0)) / 1e3;
  if (options_.durability == tools::Durability::kDisk) {
    result.extra["log_bytes_per_second"] = static_cast<double>(counted.log_bytes) / seconds;
  }
  if (counted.log_groups != 0) {
    result.extra["log_batches_a_group"] =
        static_cast<double>(counted.log_accepts) / static_cast<double>(counted.log_groups);
  }
  if (options_.mode == tools::Mode::kSmr) {
    // Of what the cluster itself does; the load generator is none of it.
    double useful = 0;
    for (const auto& [role, cycles] : counted.cycles) {
      if (role == "acceptor" || role == "learner" || role.starts_with("worker")) {
        useful += static_cast<double>(cycles);
      }
    }
    result.extra["upkeep_percent"] = 100 * static_cast<double>(counted.upkeep_cycles) / useful;
  }
  if (counted.scanned != 0) {
    result.extra["entries_scanned_per_second"] = static_cast<double>(counted.scanned) / seconds;
  }
  return result;
}

Status Rig::load() {
  if (Status opened = come_to_rest(30); !opened) return opened;
  load_.set_phase(Load::Phase::kLoading);
  if (Status loaded = come_to_rest(600); !loaded) return loaded;
  load_.set_phase(Load::Phase::kIdle);
  return {};
}

annulus::Result<Reading> Rig::run_and_count() {
  load_.set_phase(Load::Phase::kRunning);
  std::this_thread::sleep_for(std::chrono::duration<double>(options_.warmup));
  const auto before = fetch_reading();
  if (!before) return before;
  std::this_thread::sleep_for(std::chrono::duration<double>(options_.seconds));
  const auto after = fetch_reading();
  if (!after) return after;
  if (Status rested = rest(); !rested) return rested.error();
  return after->since(before.value());
}

annulus::Result<Result> Rig::measure(const Mix& mix) {
  if (Status idle = come_to_rest(30); !idle) return idle.error();
  load_.set_mix(mix);
  const auto counted = run_and_count();
  if (!counted) return counted.error();
  return result_of(mix, counted.value());
}

annulus::Result<Reading> Rig::count(double rate, std::uint32_t outstanding_max) {
  if (Status idle = come_to_rest(30); !idle) return idle.error();
  load_.set_rate(rate);
  load_.set_outstanding_max(outstanding_max);
  return run_and_count();
}

Status Rig::run(double rate) {
  if (Status idle = come_to_rest(30); !idle) return idle;
  load_.set_rate(rate);
  load_.set_phase(Load::Phase::kRunning);
  return {};
}

Status Rig::rest() {
  load_.set_phase(Load::Phase::kIdle);
  return come_to_rest(30);
}

Status Rig::finish(Result& result) {
  if (servers_) {
    const auto equal = servers_->replicas_agree();
    if (!equal) return equal.error();
    result.hashes_compared = true;
    result.state_hashes_equal = equal.value();
    servers_.reset();
    return {};
  }
  if (options_.mode == tools::Mode::kSmr) {
    const auto hashes = cluster_->state_hashes(60 * kSecond);
    if (!hashes) return hashes.error();
    result.hashes_compared = true;
    result.state_hashes_equal = agree(hashes.value());
  }
  cluster_->stop();
  return {};
}

Status Rig::finish() {
  Result verdict;
  if (Status finished = finish(verdict); !finished) return finished;
  if (!verdict.hashes_compared || verdict.state_hashes_equal) return {};
  return Error{"the replicas differ: the figures are void, and this is a bug"};
}

annulus::Result<Result> run_workload(const WorkloadOptions& options) {
  auto made = Rig::create(options);
  if (!made) return made.error();
  Rig& rig = *made.value();
  auto result = rig.measure(options.load.mix);
  if (!result) return result.error();
  if (Status finished = rig.finish(result.value()); !finished) return finished.error();
  return result;
}

annulus::Result<std::vector<Round>> run_rounds(const std::vector<WorkloadOptions>& variants,
                                               std::uint32_t rounds) {
  std::vector<Round> all(rounds, Round(variants.size()));
  for (std::uint32_t round = 0; round < rounds; ++round) {
    for (std::size_t turn = 0; turn < variants.size(); ++turn) {
      const std::size_t variant = (turn + round) % variants.size();
      auto result = run_workload(variants[variant]);
      if (!result) return result.error();
      all[round][variant] = std::move(result).value();
    }
  }
  return all;
}

Result median_result(const std::vector<Round>& rounds, std::size_t variant) {
  const auto median = [&](auto figure) {
    return spread_of(rounds, [&](const Round& round) { return figure(round[variant]); }).median;
  };
  Result result = rounds.back()[variant];
  result.per_second = median([](const Result& r) { return r.per_second; });
  result.latency.p50_us = median([](const Result& r) { return r.latency.p50_us; });
  result.latency.p99_us = median([](const Result& r) { return r.latency.p99_us; });
  return result;
}

}  // namespace annulus::bench
