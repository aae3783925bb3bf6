// `annulus bench load`: raises an open-loop load on a running cluster in steps, and reports the
// latency of each step and what the limit was. This file has the options and the order of a run.
#include <sys/prctl.h>

#include <CLI/CLI.hpp>
#include <cmath>
#include <csignal>
#include <cstdio>
#include <ctime>
#include <filesystem>
#include <fstream>
#include <future>
#include <nlohmann/json.hpp>
#include <optional>
#include <set>
#include <thread>

#include "dataplane/stall_watch.h"
#include "node/assembly/server.h"
#include "node/server/telemetry/telemetry.h"
#include "perf/bench/experiment.h"
#include "perf/bench/live/load_page.h"
#include "perf/bench/live/load_plan.h"
#include "perf/bench/live/load_summary.h"
#include "perf/bench/live/native_target.h"
#include "perf/bench/live/own_service.h"
#include "perf/bench/live/redis_target.h"
#include "perf/bench/plot.h"
#include "perf/bench/result_text.h"
#include "statemachine/batch.h"
#include "tools/cli/command_line.h"
#include "tools/cli/doctor/examination.h"
#include "tools/cli/process/stopwatch.h"

namespace annulus::bench {
namespace {

constexpr std::uint32_t kLiveRateMax = 100'000'000;
constexpr int kSweepAttempts = 3;
/// A server judges by its last one to two seconds.
constexpr double kVerdictSeconds = 2;
/// The servers are asked after this share of a step, while they are still under load.
constexpr double kVerdictAt = 0.9;

struct LiveOptions {
  const CLI::App* command = nullptr;
  std::string config_file;
  std::string directory;
  std::vector<std::string> metrics;
  NativeTargetOptions native;
  RedisTargetOptions redis;
  OwnServiceOptions own;
  LoadShape shape;
  std::uint32_t rate = 1'000;
  std::uint32_t rate_max = kLiveRateMax;
  std::vector<std::uint64_t> rates;
  double seconds = 3;
  std::string page;

  bool has(const char* option) const { return command->count(option) != 0; }
  bool uses_redis() const { return has("--host") || has("--port"); }
  /// The traces must not reach back to the sweep before a step, which runs at full speed.
  int trace_seconds() const {
    return std::clamp(static_cast<int>(seconds), 1, dataplane::kRecentSecondsMax);
  }
};

void print_now(const std::string& text) {
  std::fputs(text.c_str(), stdout);
  std::fflush(stdout);
}

std::string cluster_settings_text(const tools::Config& config) {
  const tools::ClusterConfig& cluster = config.cluster;
  const char* const protection = cluster.secret_file.empty() ? "no secret"
                                 : cluster.encrypt           ? "encrypted"
                                                             : "authenticated, but not encrypted";
  return "acceptors " + std::to_string(cluster.count(tools::NodeKind::kAcceptor)) + ", replicas " +
         std::to_string(cluster.count(tools::NodeKind::kReplica)) + ", " +
         tools::to_string(cluster.dissemination) + ", reads " + config.process.reads + ", " +
         protection;
}

/// Returns the conditions that a reader of the page does not know, because it was made elsewhere.
LoadConditions circumstances_of(const std::vector<ObservedStep>& steps) {
  const std::time_t now = std::time(nullptr);
  std::tm parts{};
  std::array<char, 32> date{};
  std::strftime(date.data(), date.size(), "%F %R UTC", gmtime_r(&now, &parts));
  std::set<std::string> releases;
  for (const ObservedStep& step : steps) {
    for (const ServerReport& server : step.servers) releases.insert(server.release);
  }
  const nlohmann::json host = machine();
  return {{"date", date.data()},
          {"release",
           releases.empty() ? "unknown" : comma_separated({releases.begin(), releases.end()})},
          {"generator", "version " + host.value("commit", "") + ", on " + host["cores"].dump() +
                            " CPUs of " + host.value("cpu", "") + ", Linux " +
                            host.value("kernel", "")}};
}

/// One run on a target that is connected and has room for the keys.
class LiveRun {
 public:
  /// `config` is null if only a Redis port was named.
  LiveRun(const LiveOptions& options, const tools::Config* config, LoadTarget& target,
          FoundServers servers);

  void print_conditions() const;
  Status run(Report& report, std::vector<Panel>& panels);

 private:
  bool has_keys() const { return options_.shape.own == nullptr; }
  LoadConditions described_conditions() const;
  Status sweep(Sweep sweep);
  annulus::Result<ObservedStep> measure_step(std::uint64_t rate);
  Status measure_steps(Report& report);
  Status remove_keys();
  Result result_of(const ObservedStep& step) const;
  Status conclude(const LoadConclusion& conclusion, Report& report,
                  std::vector<Panel>& panels) const;
  Status write_page(const std::string& outcome) const;

  const LiveOptions& options_;
  const tools::Config* const config_;
  LoadTarget& target_;
  const FoundServers servers_;
  std::map<std::string, std::string> conditions_;
  std::optional<tools::Stopwatch> since_written_;  // since the last sweep of writes began
  std::vector<ObservedStep> steps_;
};

LiveRun::LiveRun(const LiveOptions& options, const tools::Config* config, LoadTarget& target,
                 FoundServers servers)
    : options_(options), config_(config), target_(target), servers_(std::move(servers)) {
  const LoadShape& shape = options.shape;
  const TargetFacts& facts = target.facts();
  conditions_ = {
      {"client", options.uses_redis() ? "redis" : "native"},
      {"transport", config != nullptr ? to_string(config->cluster.transport) : "unknown"},
      {"mtu", config != nullptr ? std::to_string(config->cluster.mtu) : "unknown"},
      {"durability", config != nullptr ? to_string(config->cluster.durability) : facts.durability},
      {"batch", std::to_string(facts.batch_max)},
      {"outstanding", std::to_string(facts.outstanding_max)},
      {"read_percent", std::to_string(shape.read_percent)}};
  if (has_keys()) {
    conditions_.insert({{"keys", std::to_string(shape.keys)},
                        {"key_bytes", std::to_string(shape.key_prefix.size() + kKeyDigits)},
                        {"value_bytes", std::to_string(shape.value_bytes)}});
  } else {
    conditions_["service"] = shape.service;
  }
}

LoadConditions LiveRun::described_conditions() const {
  const LoadShape& shape = options_.shape;
  LoadConditions lines;
  const auto add = [&](const char* subject, const std::string& text) {
    lines.emplace_back(subject, text);
  };
  add("cluster", "transport " + conditions_.at("transport") + ", MTU " + conditions_.at("mtu") +
                     ", durability " + conditions_.at("durability") +
                     (config_ == nullptr ? "; --config would tell the first two" : ""));
  if (config_ != nullptr) add("settings", cluster_settings_text(*config_));
  add("client", target_.facts().client);
  const std::string commands = has_keys() ? "values of " + std::to_string(shape.value_bytes) + " B"
                                          : "commands of '" + shape.service + "'";
  std::array<char, 32> seconds{};
  std::snprintf(seconds.data(), seconds.size(), "%g", options_.seconds);
  add("load", conditions_.at("read_percent") + " % reads, " + commands + ", up to " +
                  grouped_text(target_.facts().outstanding_max) + " commands in flight, " +
                  seconds.data() + " s a step");
  if (has_keys()) {
    add("keys", grouped_text(shape.keys) + " of " + conditions_.at("key_bytes") + " B, named " +
                    shape.key_prefix + "*, with a TTL of " + std::to_string(shape.ttl_seconds) +
                    " s");
  }
  add("counters", servers_.names.empty()
                      ? "none; name the servers with --config, --metrics or --dir"
                      : comma_separated(servers_.names));
  add("latency", "from each command's scheduled time to its reply");
  add("verified",
      has_keys() ? "every reply, and all keys after each step" : "the status of every reply");
  if (!servers_.silent.empty()) {
    add("note", "No counters came from " + comma_separated(servers_.silent) +
                    "; check the metrics ports, or use --metrics.");
  }
  const std::size_t asked = servers_.names.size() + servers_.silent.size();
  const std::size_t all = config_ != nullptr ? tools::servers_of(config_->cluster).size() : 0;
  if (asked < all) {
    add("note", "This run asks only " + std::to_string(asked) + " of the " + std::to_string(all) +
                    " servers for counters; add the others to --metrics.");
  }
  if (!servers_.local.empty() || target_.facts().local_process != 0) {
    add("note", "The generator shares this machine with a server, which slows both.");
  }
  if (options_.seconds * kVerdictAt < kVerdictSeconds && !servers_.names.empty()) {
    add("note", "The servers' figures cover up to 2 s, which is more than a step.");
  }
  if (has_keys() && config_ != nullptr && config_->cluster.count(tools::NodeKind::kProxy) == 0) {
    add("note", "Keys do not expire without a proxy, so they stay if this is killed.");
  }
  return lines;
}

void LiveRun::print_conditions() const {
  for (const auto& [subject, text] : described_conditions()) {
    std::printf("%-9s %s\n", subject.c_str(), text.c_str());
  }
  print_now("\n");
}

Status LiveRun::sweep(Sweep sweep) {
  if (!has_keys()) return {};
  for (int attempt = 1;; ++attempt) {
    const auto is_complete = target_.sweep(sweep);
    if (!is_complete) return is_complete.error();
    if (*is_complete) return {};
    if (attempt == kSweepAttempts) {
      return Error{"commands keep timing out or being refused; see 'annulus cluster status'"};
    }
    std::this_thread::sleep_for(std::chrono::seconds(1));
  }
}

annulus::Result<ObservedStep> LiveRun::measure_step(std::uint64_t rate) {
  // A step need not write every key, so all get a new TTL before half of the old one has passed.
  if (!since_written_ ||
      since_written_->seconds() + options_.seconds > options_.shape.ttl_seconds / 2.0) {
    since_written_.emplace();
    if (Status written = sweep(Sweep::kWrite); !written) return written.error();
  }
  if (Status prepared = target_.prepare(rate, options_.seconds); !prepared) return prepared.error();
  std::promise<bool> succeeded;
  auto reports = std::async(std::launch::async, [this, outcome = succeeded.get_future()]() mutable {
    const auto wait = std::chrono::duration<double>(kVerdictAt * options_.seconds);
    const bool has_failed = outcome.wait_for(wait) == std::future_status::ready && !outcome.get();
    return has_failed ? std::vector<ServerReport>{} : fetch_reports(servers_.sources);
  });
  const auto load = target_.run(rate, options_.seconds);
  succeeded.set_value(load.ok());
  if (!load) return load.error();
  ObservedStep step{*load};
  if (!options_.page.empty()) {
    step.traces = fetch_traces(servers_.sources, options_.trace_seconds());
  }
  step.servers = reports.get();
  if (Status verified = sweep(Sweep::kRead); !verified) return verified.error();
  return step;
}

Status LiveRun::measure_steps(Report& report) {
  RateSearch search = options_.rates.empty() ? RateSearch(options_.rate, options_.rate_max)
                                             : RateSearch(options_.rates);
  for (; search.rate() != 0; search.advance(steps_.back().load.kept_up())) {
    const auto step = measure_step(search.rate());
    if (!step && step.error().message == load_key_gone().message && since_written_ &&
        since_written_->seconds() >= options_.shape.ttl_seconds) {
      return Error{"the keys expired before the step was verified; raise --ttl, or lower --keys"};
    }
    if (!step) return step.error();
    print_now((steps_.empty() ? step_table_heading() : "") + step_table_row(*step));
    steps_.push_back(*step);
    if (Status recorded = report.record(result_of(*step)); !recorded) return recorded;
  }
  return {};
}

Status LiveRun::remove_keys() {
  const Status removed = sweep(Sweep::kRemove);
  if (removed) {
    print_now(has_keys() ? "The keys of this run have been removed.\n"
                         : options_.shape.own->summary());
    return {};
  }
  return Error{"the keys " + options_.shape.key_prefix + "* could not be removed (" +
               removed.error().message + "); they expire within " +
               std::to_string(options_.shape.ttl_seconds) + " s"};
}

Result LiveRun::result_of(const ObservedStep& step) const {
  const LoadStep& load = step.load;
  Result result{.experiment = "load",
                .label = std::to_string(load.offered_per_second) + " commands/s offered",
                .config = conditions_,
                .per_second = load.per_second(),
                .latency = load.latency};
  result.extra = {{"offered_per_second", static_cast<double>(load.offered_per_second)},
                  {"failed_commands", static_cast<double>(load.failed)},
                  {"kept_up", load.kept_up() ? 1 : 0},
                  {"generator_busy_percent", 100 * load.generator_busy}};
  if (const ServerReport* const busiest = step.busiest()) {
    result.config["busiest_stage"] = busiest->busiest_stage;
    result.extra["busiest_stage_percent"] = 100 * busiest->busy;
  }
  return result;
}

Status LiveRun::write_page(const std::string& outcome) const {
  if (options_.page.empty()) return {};
  LoadPage page{outcome, described_conditions(), steps_, options_.trace_seconds(), servers_.names};
  page.conditions.append_range(circumstances_of(steps_));
  page.servers.append_range(servers_.silent);
  page.at_end = fetch_reports(servers_.sources);
  for (const std::string& name : servers_.local) {
    if (config_ != nullptr && tools::find_server(*config_, name)) {
      page.local_servers.push_back(name);
    }
  }
  // Without a name, the doctor would take every server of a DPDK cluster for one of this machine.
  const std::vector<std::string>& local = page.local_servers;
  page.findings =
      doctor::examine(local.empty() ? nullptr : config_, local.size() == 1 ? local[0] : "");
  std::ofstream file(options_.page);
  if (!(file << to_html(page) << std::flush)) {
    return Error{"cannot write '" + options_.page + "': check the directory and its space"};
  }
  print_now("Open " + options_.page + " for the curve, the traces and the doctor's findings.\n");
  return {};
}

Status LiveRun::conclude(const LoadConclusion& conclusion, Report& report,
                         std::vector<Panel>& panels) const {
  print_now("\n" + latency_chart(steps_) + "\n" + conclusion.text);

  // The latency of a step that fell behind depends on its length, and would flatten the others.
  const Panel panel{"Latency against throughput", "commands/s", "latency, ms"};
  for (const ObservedStep& step : steps_) {
    if (!step.load.kept_up() && conclusion.best != nullptr) continue;
    add_point(panels, panel, "median", step.load.per_second(), step.load.latency.p50_us / 1e3);
    add_point(panels, panel, "p99", step.load.per_second(), step.load.latency.p99_us / 1e3);
  }
  Result summary{.experiment = "load", .config = conditions_, .has_latency = false};
  if (conclusion.best != nullptr) summary = result_of(*conclusion.best);
  summary.label = "limit";
  summary.config["limit"] = conclusion.limit;
  return report.record(summary);
}

Status LiveRun::run(Report& report, std::vector<Panel>& panels) {
  std::string failures;
  const auto note_failure = [&](const Status& status) {
    if (!status) failures += (failures.empty() ? "" : "\n") + status.error().message;
  };
  const Status measured = measure_steps(report);
  note_failure(measured);
  if (!steps_.empty()) print_now("\n");
  note_failure(remove_keys());
  if (measured) {
    const LoadConclusion conclusion =
        conclude_load(steps_, options_.uses_redis() ? "--connections" : "--outstanding");
    note_failure(conclude(conclusion, report, panels));
    note_failure(write_page(conclusion.text + failures));
  } else {
    // The failure of a user's command quotes it and its reply, which must not be on the page.
    note_failure(write_page("The run has ended early: " +
                            (has_keys() ? failures : "its terminal has the reason")));
  }
  return failures.empty() ? Status() : Error{failures};
}

/// The manual runs the command as root beside the cluster's secret, which a slip must not replace.
Status expect_page_file(const std::string& path) {
  std::error_code failure;
  if (std::string line; std::filesystem::is_regular_file(path, failure) &&
                        std::getline(std::ifstream(path), line) && line != "<!doctype html>") {
    return Error{path + ": this file is not a page; remove it, or name another file with --page"};
  }
  return tools::expect_writable(path, "--page");
}

Status check_live_options(const LiveOptions& options) {
  for (const char* name : {"--user", "--password-file", "--tls", "--connections", "--pipeline"}) {
    if (options.uses_redis() || !options.has(name)) continue;
    return Error{std::string(name) + " is for a Redis port; name one with --host or --port"};
  }
  for (const char* name : {"--device", "--address", "--eal", "--outstanding", "--batch"}) {
    if (!options.uses_redis() || !options.has(name)) continue;
    return Error{std::string(name) + " is for the native client; omit it, or --host and --port"};
  }
  for (const char* name : {"--host", "--port", "--keys", "--value-bytes", "--ttl"}) {
    if (!options.has("--service") || !options.has(name)) continue;
    return Error{std::string(name) + " is for the key-value store; omit it, or --service"};
  }
  if (options.rate > options.rate_max) return Error{"--rate must not exceed --max-rate"};
  // NaN passes the range check of the option.
  if (std::isnan(options.seconds)) return Error{"--seconds must be a number"};
  if (!options.has("--service") && options.shape.ttl_seconds < 4 * options.seconds) {
    return Error{"the keys must outlive a step; make --ttl at least four times --seconds"};
  }
  return expect_page_file(options.page);
}

annulus::Result<std::unique_ptr<LoadTarget>> open_live_target(const LiveOptions& options,
                                                              const tools::Config* config,
                                                              const tools::StopSignals& signals) {
  if (options.uses_redis()) return open_redis_target(options.redis, options.shape, signals);
  auto target = open_native_target(*config, options.native, options.shape, signals);
  if (!target) return target.error();
  return std::unique_ptr<LoadTarget>(std::move(target).value());
}

Status run_live_load(LiveOptions options, Report& report, std::vector<Panel>& panels) {
  if (!options.has("--rate")) options.rate = std::min(options.rate, options.rate_max);
  if (Status valid = check_live_options(options); !valid) return valid;
  ReportSearch search{.directory = options.directory};
  for (const std::string& text : options.metrics) {
    const auto port = dataplane::parse_endpoint(text);
    if (!port) return Error{"--metrics: " + port.error().message};
    search.metrics.push_back(*port);
  }
  std::optional<tools::Config> config;
  if (!options.uses_redis() || options.has("--config")) {
    auto loaded = tools::load_config(options.config_file, tools::ServiceNames::kAny);
    if (!loaded) {
      return Error{loaded.error().message +
                   (options.has("--config") ? ""
                                            : "\nName the cluster's file with --config, or a Redis "
                                              "port with --host and --port.")};
    }
    search.config = &config.emplace(std::move(loaded).value());
    if (search.directory.empty()) search.directory = search.config->process.runtime;
  }
  if (search.directory.empty()) search.directory = tools::default_runtime_directory();

  std::optional<OwnCommands> own;
  if (options.has("--service")) {
    auto opened = open_own_commands(options.own, options.shape);
    if (!opened) return opened.error();
    options.shape.own = &own.emplace(std::move(opened).value());
  }
  if (!options.uses_redis()) {
    const Status routed = offer_routing(options.own, options.shape.service, search.config->cluster);
    if (!routed) return Error{options.config_file + ": " + routed.error().message};
  }

  // Neither Ctrl-C nor a closed pipe may end the process before it has removed its keys.
  const tools::StopSignals signals;
  (void)std::signal(SIGPIPE, SIG_IGN);
  // Timers are up to 50 us late by default, which would count as latency.
  prctl(PR_SET_TIMERSLACK, 1);
  options.shape.key_prefix = random_key_prefix();
  const auto target = open_live_target(options, search.config, signals);
  if (!target) return target.error();
  const TargetFacts& facts = target.value()->facts();
  if (Status fits = own ? Status() : expect_room(options.shape, facts); !fits) return fits;
  search.local_process = facts.local_process;
  LiveRun run(options, search.config, **target, find_servers(search));
  run.print_conditions();
  return run.run(report, panels);
}

void add_step_options(CLI::App& app, LiveOptions& options) {
  const auto add = [&](const char* name, auto& value, const char* help, const CLI::Range& range) {
    return app.add_option(name, value, help)->check(range)->group("The load");
  };
  add("--rate", options.rate, "Commands a second of the first step; the next steps double it",
      {1U, kLiveRateMax});
  add("--max-rate", options.rate_max, "Stop at this rate, even if the cluster keeps up",
      {1U, kLiveRateMax})
      ->default_str("");
  add("--rates", options.rates, "Offer only these rates, separated by commas", {1U, kLiveRateMax})
      ->delimiter(',')
      ->default_str("")
      ->excludes("--rate")
      ->excludes("--max-rate");
  add("--seconds", options.seconds, "Length of each step", {0.1, 3'600.0});
  add("--read", options.shape.read_percent, "Percentage of reads; the other commands are writes",
      {0U, 100U});
  add("--keys", options.shape.keys, "Number of keys", {2U, 10'000'000U});
  add("--value-bytes", options.shape.value_bytes, "Size of each value", {16U, 1U << 20U});
  add("--ttl", options.shape.ttl_seconds, "Seconds after which the keys of a killed run expire",
      {1U, 86'400U});
}

void add_native_target_options(CLI::App& app, NativeTargetOptions& options) {
  const auto add = [&](const char* name, auto& value, const char* help) {
    return app.add_option(name, value, help)->group("The native client, without --host and --port");
  };
  add("--outstanding", options.outstanding, "Most commands in flight")
      ->check(CLI::Range(1, 32'768));
  add("--batch", options.batch, "Most commands in a batch; by default, the file's batch_commands")
      ->check(CLI::Range(1U, statemachine::kCommandsPerBatchMax))
      ->default_str("");
  add("--address", options.address, "The client's IP:PORT in the cluster's network; DPDK needs it");
  add("--device", options.device, "A DPDK port that no server uses, such as 0000:01:00.0");
  add("--eal", options.eal, "A further argument for DPDK, as --eal=ARGUMENT")->default_str("");
}

void add_own_service_options(CLI::App& app, LiveOptions& options) {
  constexpr const char* kGroup = "A service of your own, with the native client";
  CLI::Option* const service =
      app.add_option("--service", options.shape.service, "Its name")->group(kGroup);
  const auto add = [&](const char* name, auto& value, const char* help) {
    return app.add_option(name, value, help)->group(kGroup)->needs(service)->default_str("");
  };
  add("--writes", options.own.writes_file,
      "File with one command on each line, which is repeated; '-' reads a generator's output");
  add("--reads", options.own.reads_file, "File with commands that only read; it needs --read");
  add("--entity-word", options.own.entity_word,
      "Which word of a command names its entity; a cluster that is split needs it")
      ->check(CLI::Range(1, 1'000));
  app.add_flag("--hex", options.own.is_hex, "The lines have two hexadecimal digits for each byte")
      ->group(kGroup)
      ->needs(service);
}

/// The options for logging in are those of `annulus import` and `annulus export`.
void add_redis_target_options(CLI::App& app, RedisTargetOptions& options) {
  constexpr const char* kGroup = "A Redis port";
  const auto add = [&](const char* name, auto& value, const char* help) {
    return app.add_option(name, value, help)->group(kGroup);
  };
  tools::ServerOptions& server = options.port.server;
  add("--host", server.host, "Host of a proxy");
  add("--port", server.port, "Its Redis port")->check(CLI::Range(1, 65'535));
  add("--user", options.port.user, "User to log in as; by default, the default user");
  add("--password-file", options.port.password_file,
      "File with its password; by default, ANNULUS_PASSWORD is used");
  CLI::Option* const tls =
      app.add_flag("--tls", server.tls.is_enabled, "Use TLS, and verify the proxy's certificate")
          ->group(kGroup);
  add("--cacert", server.tls.ca_file,
      "PEM file of the authorities to trust; by default, the system's")
      ->needs(tls);
  add("--cacertdir", server.tls.ca_directory,
      "Directory of such files, prepared by 'openssl rehash'")
      ->needs(tls);
  CLI::Option* const certificate =
      add("--cert", server.tls.certificate_file, "PEM client certificate")->needs(tls);
  certificate->needs(
      add("--key", server.tls.key_file, "PEM key of that certificate")->needs(certificate));
  add("--sni", server.tls.server_name,
      "Name that the proxy's certificate must have; by default, the host")
      ->needs(tls);
  add("--connections", options.connections, "Connections; each has a thread")
      ->check(CLI::Range(1, 1'000));
  add("--pipeline", options.pipeline, "Most commands in flight on a connection")
      ->check(CLI::Range(1, 10'000));
}

}  // namespace

Experiment load_experiment() {
  const auto options = std::make_shared<LiveOptions>();
  const auto panels = std::make_shared<std::vector<Panel>>();
  const auto add_options = [options](CLI::App& app) {
    options->command = &app;
    tools::add_config_option(app, options->config_file,
                             "The cluster's file. With --host or --port it is optional, and tells "
                             "where the servers' counters are");
    app.add_option("--metrics", options->metrics,
                   "The servers' metrics ports as HOST:PORT,...; by default, those of the file")
        ->delimiter(',')
        ->default_str("");
    app.add_option("--dir", options->directory,
                   "Directory of this machine's telemetry sockets ('runtime' in [process])");
    app.add_option("--page", options->page,
                   "Write an HTML page with the curve, the traces of the tail, the core map, the "
                   "cards and the findings of `doctor`");
    add_step_options(app, *options);
    add_native_target_options(app, options->native);
    add_own_service_options(app, *options);
    add_redis_target_options(app, options->redis);
  };
  const auto run = [options, panels](Report& report) {
    Status done = run_live_load(*options, report, *panels);
    for (Panel& panel : *panels) {
      for (Curve& curve : panel.curves) std::ranges::sort(curve.points);
    }
    return done;
  };
  return with_plot(
      {"load", "Load a running cluster in steps, and find its limit", "1 min", add_options, run},
      panels);
}

}  // namespace annulus::bench
