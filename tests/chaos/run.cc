#include "tests/chaos/run.h"

#include <cinttypes>
#include <fstream>

#include "node/assembly/transports.h"
#include "node/server/state_answer.h"
#include "node/server/telemetry/telemetry.h"
#include "recovery/archive/archive_log.h"
#include "tests/chaos/backup/moments.h"
#include "tests/chaos/backup/restorer.h"
#include "tests/chaos/entities/journal.h"
#include "tests/chaos/growth.h"
#include "tests/chaos/injector.h"

namespace annulus::chaos {
namespace {

/// The paths of the engine that --everything reports, and their counters in the group "worker".
constexpr std::pair<const char*, const char*> kEnginePaths[] = {
    {"commands shared out among workers", "sections"},
    {"command at which several workers met", "meetings"},
    {"command divided among workers", "divided"},
    {"batch executed alone", "exclusive"},
    {"script run on a guessed route", "guessed"},
    {"script escaped from its guessed route", "escaped"},
    {"command executed before it was decided", "answered_early"},
    {"write rolled back", "rolled_back"},
    {"read that passed speculated writes", "reads_bypassing"},
};

/// Returns what the run lacks for a requirement, or an empty text.
std::string missing_for(Requirement requirement, const RunOptions& options, const Status& mounts,
                        const Clocks& clocks) {
  using enum Requirement;
  if (requirement == kBackup || requirement == kBackupAndClocks) {
    // Another release may have no continuous backup, so it gets one only on request.
    const auto is_of_backup = [](const std::string& name) { return name.starts_with("backup-"); };
    if (!options.program.empty() && std::ranges::none_of(options.faults, is_of_backup)) {
      return "being named in --faults";
    }
    std::string missing = missing_for(kDisks, options, mounts, clocks);
    if (!missing.empty() || requirement == kBackup) return missing;
    requirement = kClocks;
  }
  if (requirement == kClocks && !options.everything) return "--everything";
  if (requirement == kClocks && !clocks.has_library()) return "libfaketime (Debian: faketime)";
  if ((requirement == kDisks || requirement == kMounts) && !options.has_disks()) {
    return "--durability disk";
  }
  if (requirement == kMounts && !mounts) return mounts.error().message;
  if (requirement == kBridge && options.transport != "veth") return "--transport veth";
  const bool needs_hub =
      requirement == kHub || (requirement == kLinks && options.transport != "veth");
  return needs_hub && options.transport != "memif" ? "--transport memif" : "";
}

constexpr std::uint32_t kTags = 32;

/// Sorts hash tags into partitions by asking whether one script may use two of them.
Status find_partitions(const Network& network, std::vector<std::uint32_t>& tag_partitions) {
  auto link = network.connect(0);
  if (!link) return link.error();
  std::vector<std::string> examples;  // a key of each partition
  tag_partitions.clear();
  for (std::uint32_t tag = 1; tag <= kTags; ++tag) {
    const std::string key = Key{.tag = tag}.name();
    std::uint32_t partition = 0;
    for (; partition < examples.size(); ++partition) {
      const auto reply = link->call({{"EVAL_RO", "return 1", "2", key, examples[partition]}});
      if (!reply) return reply.error();
      if (reply->front().starts_with(":1")) break;
      if (!reply->front().starts_with("-CROSSSLOT")) return Error{reply->front()};
    }
    if (partition == examples.size()) examples.push_back(key);
    tag_partitions.push_back(partition);
  }
  return {};
}

/// Like tools::fetch_states(), but for replicas that ticks never let rest. It asks all of them for
/// the instance `at`, and moves that ahead of them if one has passed it.
Status fetch_moving_states(const std::string& directory, const std::vector<std::string>& names,
                           std::uint64_t& at, std::vector<tools::StateTold>& states) {
  constexpr std::uint64_t kLeadInstances = 10;
  Status fetched;
  for (std::size_t i = 0; i < names.size(); ++i) {
    if (states[i].executed >= at) continue;
    const auto state = tools::fetch_state(tools::telemetry_path(directory, names[i]), at);
    if (state) states[i] = *state;
    if (!state) fetched = state.error();
  }
  const auto [first, last] = std::ranges::minmax(states, {}, &tools::StateTold::executed);
  if (!fetched || first.executed == last.executed) return fetched;
  at = last.executed + kLeadInstances + 4 * (last.executed - first.executed);
  return Error{"they have executed different instances"};
}

class Run {
 public:
  Run(const RunOptions& options, const tools::StopSignals& signals, RunReport& report)
      : options_(options),
        report_(report),
        network_(options),
        servers_(options, network_),
        driver_(servers_, signals, options.timeout_seconds * kSecond, report) {}

  Status execute();

 private:
  Status choose_faults();
  Status set_notifications(const char* events) const;
  Result<tools::Transports> open_clients(tools::Config& config) const;
  Status start();
  void grow(double progress);
  void inject_faults();
  bool inject(const Fault& fault);
  void check_features();
  void check_users();
  void check_caches();
  void check_timers();
  void check_gateways();
  void compare_replicas();
  void start_backup();
  void await_backup(const Fault& fault, Nanos recovered);
  void check_backup();
  Status restore(Nanos moment, const std::string& time);

  const RunOptions& options_;
  RunReport& report_;
  std::vector<const FaultType*> types_;
  const Network network_;
  Servers servers_;
  Growth growth_{servers_, options_.groups};
  FeatureChecks features_;
  TimerClient::Checks timers_;
  std::map<std::string, std::uint64_t> worker_counts_;
  std::optional<Load> load_;
  Driver driver_;
  BackupProcess backup_{options_, servers_, driver_};
  BackupPeriods periods_;
};

Status Run::choose_faults() {
  const Status mounts = use_private_mounts();
  report_.settings.backup =
      missing_for(Requirement::kBackup, options_, mounts, servers_.clocks()).empty();
  std::map<std::string, std::string> skipped;
  for (const FaultType& type : fault_types()) {
    const bool is_named = std::ranges::count(options_.faults, type.name) != 0;
    if (!is_named && !options_.faults.empty()) continue;
    const std::string missing = missing_for(type.requirement, options_, mounts, servers_.clocks());
    if (missing.empty()) {
      types_.push_back(&type);
      continue;
    }
    if (is_named) return Error{std::string("--faults: ") + type.name + " needs " + missing};
    skipped[missing].append(" ").append(type.name);
    report_.skipped.emplace_back(type.name);
  }
  for (const auto& [missing, names] : skipped) {
    std::printf("skipped without %s:%s\n", missing.c_str(), names.c_str());
  }
  return {};
}

Status Run::set_notifications(const char* events) const {
  auto link = network_.connect(0);
  if (!link) return link.error();
  const auto reply = link->call({{"CONFIG", "SET", "notify-keyspace-events", events}});
  if (!reply) return reply.error();
  return reply->front().starts_with("+OK") ? Status{} : Error{reply->front()};
}

/// Returns the transports of the gateways, if there are any, and then that of the native client.
Result<tools::Transports> Run::open_clients(tools::Config& config) const {
  tools::Server clients{.name = "client", .nodes = {}};
  for (std::uint32_t i = 0; i <= (report_.settings.entities ? Gateways::kTransports : 0); ++i) {
    tools::NodeConfig& client =
        clients.nodes.emplace_back(tools::extra_client(config.cluster, options_.directory));
    if (options_.transport != "udp") client.address.port += i;
    if (options_.transport != "veth") continue;
    client.device.clear();
    client.address.address = 0x0a4d0006;  // The kernel has 10.77.0.6 in the sixth namespace.
  }
  if (options_.transport == "veth") config.cluster.transport = tools::TransportKind::kUdp;
  return tools::open_transports(config.cluster, clients);
}

Status Run::start() {
  if (Status prepared = servers_.prepare(report_.settings); !prepared) return prepared;
  driver_.await("the hub",
                [&] { return servers_.is_hub_ready() ? Status{} : Error{"see hub.log"}; });
  for (std::uint32_t server = 0; server < kServers && !driver_.is_over(); ++server) {
    driver_.expect(servers_.start(server));
  }
  driver_.await_recovery();
  std::vector<std::uint32_t> tag_partitions;
  if (options_.groups > 1) {
    for (std::uint32_t tag = 1; tag <= kTags; ++tag) {
      tag_partitions.push_back(growth_.group_of(Key{.tag = tag}.name()));
    }
  } else if (report_.settings.partitions > 1 || report_.settings.hash_tags) {
    driver_.await("the first scripts", [&] { return find_partitions(network_, tag_partitions); });
  }
  if (report_.interrupted) return Error{"interrupted before the cluster served"};
  if (driver_.is_over()) return Error{report_.failures.front()};

  if (options_.disables_revocations) {
    Status disabled = disable_revocations(servers_.config().path, report_.settings.notifications);
    if (!disabled) return disabled;
  }
  tools::Config config = servers_.config();
  auto transports = open_clients(config);
  if (!transports) return transports.error();
  driver_.set_load(load_.emplace(
      options_, network_,
      Workload(options_.seed, std::move(tag_partitions), report_.settings.entities),
      std::make_unique<NativeClient>(config, std::move(transports->back()), report_.history),
      report_.settings.notifications, report_.history));
  transports->pop_back();
  if (report_.settings.entities) {
    load_->gateways().emplace(config, std::move(transports).value(), options_.seed);
  }
  for (std::uint32_t server = 0; server < kServers && report_.settings.caching; ++server) {
    using Mode = CachingClient::Mode;
    const auto mode = static_cast<Mode>((options_.seed + server) % static_cast<int>(Mode::kCount));
    load_->caches().emplace_back(network_, server, mode, options_.drop_period);
  }
  for (std::uint32_t server = 0; server < kServers && options_.everything; ++server) {
    load_->feature_clients().emplace_back(network_, server, report_.settings, options_.seed,
                                          features_);
  }
  for (std::uint32_t server = 0; server < kServers && report_.settings.entities; ++server) {
    load_->timer_clients().emplace_back(network_, server, options_.seed, timers_, features_);
  }
  for (std::uint32_t server = 0; server < kServers && report_.settings.users; ++server) {
    load_->leaving_users().emplace_back(network_, server, options_.seed);
  }
  return {};
}

void Run::grow(double progress) {
  growth_.advance(progress);
  for (FeatureClient& client : load_->feature_clients()) client.set_merging(growth_.is_merging());
}

void Run::inject_faults() {
  std::ofstream log(options_.directory + "/chaos.log");
  const auto note = [&](const std::string& text) {
    const Nanos now = run_time();
    log << std::fixed << static_cast<double>(now) / kSecond << ' ' << text << std::endl;
    return now;
  };
  Plan plan(options_.seed, types_);
  // However slow the machine is, a few faults take effect, and so does each that was named.
  std::set<std::string> owed(options_.faults.begin(), options_.faults.end());
  std::uint32_t misses = 0;
  const Nanos until = run_time() + static_cast<Nanos>(options_.minutes * 60 * kSecond);
  while (run_time() < until || report_.faults.size() < 3 || !owed.empty()) {
    driver_.sleep(100 * kMillisecond);  // The checks of health have paused the load.
    if (driver_.is_over()) return;
    grow(static_cast<double>(run_time()) / static_cast<double>(until));
    const Fault fault = plan.next();
    const Nanos begun = note(describe(fault));
    const bool had_effect = inject(fault);
    const Nanos removed = note(had_effect ? "removed" : "had no effect");
    driver_.await_recovery();
    driver_.expect(features_.status());
    const Nanos recovered = note(driver_.is_over() ? "the run ends" : "recovered");
    if (fault.backup) periods_.disturbed.push_back({begun + kMomentLagMax, removed});
    if (report_.settings.backup) await_backup(fault, recovered);
    if (had_effect) {
      report_.faults.push_back(
          {fault.type, std::max(begun, driver_.idle_until()), removed, recovered});
      owed.erase(fault.type->name);
    } else if (run_time() > until && ++misses == 10) {
      driver_.expect(Error{"a fault keeps having no effect; raise --rate to get more checkpoints"});
    }
    if (!report_.failures.empty()) report_.failures.back() += " (" + describe(fault) + ")";
  }
}

/// Returns false if the fault had no effect.
bool Run::inject(const Fault& fault) {
  if (options_.everything) servers_.add_worker_counts(worker_counts_);
  if (fault.may_outvote_right_clocks()) features_.begin_excuse(run_time());
  features_.set_clock_wrong(fault.clock.has_value());
  const bool had_effect = Injector(fault, servers_, backup_, network_, driver_).run();
  features_.set_clock_wrong(false);
  if (fault.may_outvote_right_clocks()) features_.end_excuse(run_time());
  return had_effect;
}

/// The load goes on until each check has had something to judge.
void Run::check_features() {
  const auto count_of = [this](const char* what) {
    return features_.counts().contains(what) ? features_.counts().at(what) : 0;
  };
  for (const char* what : kRequiredCases) {
    driver_.await("a rare path", [&] { return count_of(what) != 0 ? Status{} : Error{what}; });
  }
  driver_.expect(features_.status());
  servers_.add_worker_counts(worker_counts_);
  for (const auto& [what, counter] : kEnginePaths) {
    report_.rare_paths.emplace_back(what, worker_counts_[counter]);
  }
  for (const char* what : kRequiredCases) report_.rare_paths.emplace_back(what, count_of(what));
  report_.rare_paths.emplace_back(kJudgedWithWrongClock, count_of(kJudgedWithWrongClock));
}

void Run::check_users() {
  for (const LeavingUser& user : load_->leaving_users()) {
    driver_.await("a user to lose its rights",
                  [&] { return user.refusals() != 0 ? Status{} : Error{"none has"}; });
    report_.users_refused += user.refusals();
  }
  load_->leaving_users().clear();
}

/// The cluster is quiet. The clients then leave, because their proxies would keep ordering ticks.
void Run::check_caches() {
  for (CachingClient& cache : load_->caches()) {
    cache.check_all();
    driver_.await("a read of every cached key",
                  [&] { return cache.is_idle() ? Status{} : Error{"replies are missing"}; });
    if (!cache.failure().empty()) driver_.expect(Error{cache.failure()});
    report_.cached_values_confirmed += cache.confirmed();
  }
  load_->caches().clear();
}

void Run::check_timers() {
  for (const TimerClient& client : load_->timer_clients()) {
    driver_.await("the last timers", [&] { return client.check_finished(); });
  }
  load_->timer_clients().clear();
  for (const TimerChecks& entity : timers_) report_.timers_fired += entity.fired();
  if (report_.timers_fired == 0) driver_.expect(Error{"no timer could be set"});
}

void Run::check_gateways() {
  tests::GatewayLedger& ledger = load_->gateways()->ledger();
  ledger.is_ending = true;
  driver_.await("the gateways' last orders and events",
                [&] { return ledger.is_complete() ? Status{} : Error{ledger.describe()}; });
  report_.gateway_deaths = ledger.counts["gateway.deaths"];
  report_.gateway_events = ledger.counts["gateway.events_consumed"];
}

void Run::compare_replicas() {
  std::map<consensus::PartitionMask, std::vector<std::string>> groups;
  for (const tools::NodeConfig& node : servers_.config().cluster.nodes) {
    if (node.kind == tools::NodeKind::kReplica) groups[node.partitions].push_back(node.name);
  }
  for (const auto& group : groups) {
    const std::vector<std::string>& names = group.second;
    std::vector<tools::StateTold> states(names.size());
    std::uint64_t at = 1;
    driver_.await("the replicas to reach one instance", [&] {
      return report_.settings.entities ? fetch_moving_states(options_.directory, names, at, states)
                                       : tools::fetch_states(options_.directory, names, states);
    });
    for (std::size_t i = 0; i < names.size() && !driver_.is_over(); ++i) {
      if (states[i].kept != states[i].recomputed) {
        driver_.expect(Error{"the state of " + names[i] + " does not match its own hash"});
      } else if (states[i].recomputed != states[0].recomputed) {
        driver_.expect(Error{"the states of " + names[0] + " and " + names[i] + " differ"});
      } else {
        ++report_.replicas_equal;
      }
    }
  }
}

void Run::start_backup() {
  backup_.set_clock(0);
  backup_.start();
  backup_.await_recorded(run_time());
  periods_.recorded.begin = periods_.recorded.end = run_time();
  backup_.await_recorded(periods_.recorded.end);
}

/// The backup catches up after each fault, so that only this fault can cost it any times.
void Run::await_backup(const Fault& fault, Nanos recovered) {
  backup_.await_recorded(recovered);
  if (fault.may_lose_witnesses(options_.transport != "udp") || fault.may_outvote_right_clocks()) {
    periods_.unwitnessed.push_back({periods_.recorded.end, run_time()});
  }
  periods_.recorded.end = recovered;
}

/// The history is complete. A longer run restores more moments.
void Run::check_backup() {
  if (driver_.is_over()) return;
  backup_.await_recorded(periods_.recorded.end + kMomentLagMax);
  backup_.kill();
  periods_.add_standstills(report_.history);
  bench::Random random(options_.seed);
  for (int round = 0; round <= static_cast<int>(options_.minutes / 2); ++round) {
    for (const Nanos moment : periods_.draw_moments(random)) {
      if (driver_.is_over()) return;
      const std::string time = recovery::utc_text(calendar_time(moment) / kMicrosecond);
      const Status right = restore(moment, time);
      if (right) continue;
      driver_.expect(Error{right.error().message + " (--time " + time + ", which is second " +
                           std::to_string(static_cast<double>(moment) / kSecond) + ")"});
    }
  }
  if (report_.moments_restored == 0) driver_.expect(Error{"no moment could be restored"});
}

Status Run::restore(Nanos moment, const std::string& time) {
  Restorer restorer(options_, driver_);
  if (const Status extracted = restorer.extract(time); !extracted) {
    Status justified = periods_.check_refusal(moment, extracted.error().message);
    report_.moments_refused += justified ? 1 : 0;
    return justified;
  }
  const auto restored = restorer.read(load_->workload().final_reads());
  Status right = restored ? check_moment(report_.history, moment, *restored) : restored.error();
  report_.moments_restored += right ? 1 : 0;
  return right;
}

Status Run::execute() {
  if (Status chosen = choose_faults(); !chosen) return chosen;
  if (Status started = start(); !started) return started;
  std::printf(
      "%s, durability %s, %s\nseed %" PRIu64 ", first proxy at 127.0.0.1:%u, directory %s\n",
      options_.transport.c_str(), options_.durability.c_str(), describe(report_.settings).c_str(),
      options_.seed, network_.first_port(), options_.directory.c_str());
  std::fflush(stdout);
  driver_.await_recovery();
  if (report_.settings.notifications) {
    driver_.await("notifications to begin", [&] { return set_notifications("KEA"); });
    driver_.await("a notification",
                  [&] { return load_->notifications() != 0 ? Status{} : Error{"none came"}; });
  }
  if (report_.settings.backup) start_backup();
  inject_faults();
  driver_.await("the splits and merges", [&] {
    grow(1);
    return growth_.check_finished();
  });
  if (options_.everything) check_features();
  check_users();
  driver_.sleep(100 * kMillisecond);  // Whatever the faults were, these moments are witnessed.
  periods_.recorded.end = run_time();
  load_->finish();
  driver_.await("the last replies and a read of every key",
                [&] { return load_->is_finished() ? Status{} : Error{"see history.txt"}; });
  if (report_.settings.notifications) {
    // Proxies would keep ordering commands that expire keys, and the replicas would never rest.
    driver_.await("notifications to end", [&] { return set_notifications(""); });
  }
  check_caches();
  if (report_.settings.entities) {
    check_gateways();
    check_timers();
  }
  compare_replicas();
  if (report_.settings.backup) check_backup();
  report_.duration = run_time();
  report_.elections = servers_.count_log_lines("became the coordinator");
  report_.connections_lost = load_->connections_lost();
  report_.notifications = load_->notifications();
  return {};
}

}  // namespace

Result<RunReport> run_chaos(const RunOptions& options, const tools::StopSignals& signals) {
  RunReport report{.settings =
                       draw_settings(options.seed, options.groups > 1 ? 1 : options.partitions)};
  report.settings.groups = options.groups;
  report.settings.hash_tags |= options.groups > 1;
  if (options.everything) {
    add_everything(options.seed, options.minutes * 60 * options.rate, report.settings);
  }
  report.settings.caching |= options.drop_period != 0;
  report.settings.users &= options.program.empty();  // Another release may not enforce them.
  report.settings.users |= options.disables_revocations;
  report.settings.entities &= options.program.empty();  // Only this program has the journal.
  if (report.settings.entities) offer_journal();
  if (Status ran = Run(options, signals, report).execute(); !ran) return ran.error();
  if (!report.interrupted) report.verdict = verify(report.history);
  return report;
}

}  // namespace annulus::chaos
