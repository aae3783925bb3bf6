#include "tools/cli/backup/backup_run.h"

#include <sys/stat.h>

#include <algorithm>
#include <array>
#include <cinttypes>
#include <cstdio>
#include <ctime>
#include <thread>

#include "consensus/clock/host_clock.h"
#include "node/assembly/host_lookup.h"
#include "node/assembly/recorded_settings.h"
#include "node/assembly/restore.h"
#include "node/assembly/transports.h"
#include "node/config/secret_file.h"
#include "node/config/standbys.h"
#include "node/remote_cluster.h"
#include "node/server/health/second_site.h"
#include "node/server/survey/cluster_answers.h"
#include "node/server/telemetry/frame_tunnel.h"
#include "node/server/telemetry/telemetry.h"
#include "tools/cli/backup/backup_attempt.h"
#include "tools/cli/backup/progress_bar.h"
#include "tools/cli/backup/same_history.h"
#include "tools/cli/backup/verification.h"

namespace annulus::tools {
namespace {

using recovery::Manifest;

/// So many attempts may fail while they copy. Each keeps what the earlier ones have got.
constexpr int kCopyAttemptsMax = 5;
constexpr std::chrono::milliseconds kPauseBetweenAttempts{300};
/// A quorum counts as lost only if no survey finds one for so long.
constexpr Nanos kQuorumAwaited = 3 * kSecond;

constexpr const char* kMayLackMemory =
    ". It has no disk and builds the checkpoint in memory, so it may have run out of memory. No "
    "other replica is asked, because that one could end too. See its log, and repeat the backup "
    "only when `cluster status` is healthy and each such replica has as much memory free as its "
    "state takes";

std::string utc_seconds_text(std::int64_t time_us) {
  const std::time_t seconds = time_us / 1'000'000;
  std::tm parts{};
  std::array<char, 32> text{};
  std::strftime(text.data(), text.size(), "%FT%TZ", gmtime_r(&seconds, &parts));
  return text.data();
}

/// open_tool_socket() makes do with a smaller MTU, but replicas send packets of the full size.
Status expect_cluster_mtu(const Config& config, const dataplane::Transport& socket) {
  const ClusterConfig& cluster = config.cluster;
  const std::uint32_t header_bytes =
      dataplane::kIpUdpHeaderBytes + (cluster.secret_file.empty() ? 0 : dataplane::kEnvelopeBytes);
  if (socket.frame_bytes_max() + header_bytes >= cluster.mtu) return {};
  return Error{config.path + ": the cluster has mtu = " + std::to_string(cluster.mtu) +
               ", but this machine's interface towards it has a smaller MTU, so the replicas' "
               "packets cannot arrive; raise it with `ip link set`, or run this command on one of "
               "the servers"};
}

Status expect_any_answer(const Config& config, const ClusterAnswers& answers) {
  std::string why = "no node answers; start the cluster, or run this where `cluster status` works";
  for (const NodeAnswer& node : answers.nodes) {
    if (node.has_status()) return {};
    if (!node.refusal.empty()) why = node.name + " " + node.refusal;
  }
  return Error{config.path + ": " + why};
}

/// Makes attempts until one succeeds, or the time is up.
class BackupRun {
 public:
  BackupRun(const BackupArguments& arguments, const Config& config, recovery::BackupWriter& writer)
      : arguments_(arguments), config_(config), writer_(writer) {}

  Status run();
  std::int64_t time_us() const { return time_us_; }

 private:
  Status use_earlier_backup();
  ClusterAnswers await_quorum(ClusterAnswers answers);
  Status expect_no_replica_ended(ClusterAnswers& answers);
  Status attempt(ClusterAnswers answers);
  Status copy_from(const BackupPlan& plan, BackupAttempt& attempt);
  Status expect_successor(const BackupAttempt& attempt, const recovery::GroupRoot& root) const;
  void renew_deadline() { deadline_ = clock_.now() + arguments_.seconds * kSecond; }

  const BackupArguments& arguments_;
  const Config& config_;
  recovery::BackupWriter& writer_;
  const Services services_ = service_factory(config_.cluster.services)();
  const statemachine::UnitTable units_ = unit_table_of(services_);
  dataplane::TscClock clock_;
  SourceRanks ranks_;
  std::vector<BackupSource> last_sources_;  // of the previous attempt
  Nanos deadline_ = 0;
  int copy_attempts_ = 0;
  bool is_hopeless_ = false;
  // The result of the attempt that has succeeded.
  Manifest manifest_;
  std::int64_t time_us_ = 0;
  std::vector<recovery::GroupRoot> roots_;
  std::uint64_t copied_bytes_ = 0;
};

/// Replicas make their own cuts, so only the earlier sources have extents that the directory has.
Status BackupRun::use_earlier_backup() {
  const std::optional<Manifest>& earlier = writer_.manifest();
  if (!earlier) return {};
  if (earlier->cluster != config_.cluster.id) {
    return Error{arguments_.directory + ": holds a backup of another cluster than that of " +
                 config_.path + ", which would be lost; choose another directory"};
  }
  for (const recovery::BackupGroup& group : earlier->groups) ranks_[group.source] = -1;
  std::vector<std::string> damage;
  {
    ProgressBar progress("checking the earlier backup", earlier->bytes());
    damage = writer_.reuse_earlier([&progress](std::uint64_t bytes) { progress.add(bytes); });
  }
  for (const std::string& what : damage) {
    std::fprintf(stderr, "warning: %s; its content is copied again\n", what.c_str());
  }
  return {};
}

Status BackupRun::expect_successor(const BackupAttempt& attempt,
                                   const recovery::GroupRoot& root) const {
  const std::optional<Manifest>& earlier = writer_.manifest();
  if (!earlier) return {};
  if (consensus::are_different(earlier->founding, attempt.founding())) {
    return Error{arguments_.directory +
                 ": holds a backup of another founding, so the cluster was created anew with the "
                 "same id. That backup is kept; restore it, or choose another directory"};
  }
  const consensus::Instance instance = attempt.instance();
  if (earlier->instance <= instance) {
    const auto before = read_group_root(arguments_.directory, *earlier, earlier->groups.front());
    if (!before || may_descend_from(config_.cluster, root, *before)) return {};
    return Error{arguments_.directory +
                 ": holds a backup with other sessions than the cluster has ever had, so the "
                 "cluster was created anew with the same id. That backup is kept; restore it, or "
                 "choose another directory"};
  }
  return Error{arguments_.directory + ": holds a backup of instance " +
               std::to_string(raw(earlier->instance)) + ", and the cluster is only at " +
               std::to_string(raw(instance)) +
               ", so it has lost data or was created anew. That backup is kept; restore it, or "
               "choose another directory"};
}

Status BackupRun::copy_from(const BackupPlan& plan, BackupAttempt& attempt) {
  auto roots = attempt.take_roots(std::max(deadline_ - clock_.now(), kSecond));
  if (!roots) return roots.error();
  if (Status newer = expect_successor(attempt, roots->front()); !newer) {
    is_hopeless_ = true;
    return newer;
  }
  const consensus::HostClock& host = consensus::system_host_clock();
  time_us_ =
      arguments_.clock_base_us ? *arguments_.clock_base_us + host.steady_us() : host.calendar_us();
  manifest_ = {.release = arguments_.release,
               .cluster = config_.cluster.id,
               .founding = attempt.founding(),
               .instance = attempt.instance(),
               .time = utc_seconds_text(time_us_),
               .had_quorum = !plan.acceptors.empty(),
               .settings = RecordedSettings::of_state(config_.cluster),
               .builds = builds_of(plan.sources)};
  std::string names;
  for (const BackupSource& source : plan.sources) {
    manifest_.groups.push_back({source.partitions, dataplane::to_string(source.address)});
    names += (names.empty() ? "" : ", ") + source.name;
  }
  std::printf("reading instance %" PRIu64 " from %s\n", raw(attempt.instance()), names.c_str());
  const auto copied =
      attempt.copy(*roots, writer_, std::uint64_t{arguments_.megabytes_per_second} * 1'000'000);
  is_hopeless_ = ++copy_attempts_ == kCopyAttemptsMax;
  renew_deadline();
  if (!copied) return copied.error();
  roots_ = std::move(roots).value();
  copied_bytes_ = *copied;
  return {};
}

/// One survey may miss acceptors that are merely busy.
ClusterAnswers BackupRun::await_quorum(ClusterAnswers answers) {
  const Nanos until = clock_.now() + kQuorumAwaited;
  while (!has_quorum(answers) && clock_.now() < until) {
    std::this_thread::sleep_for(kPauseBetweenAttempts);
    answers = ask_cluster(config_);
  }
  return answers;
}

/// An attempt may fail for another reason before it notices that one of its sources has ended.
Status BackupRun::expect_no_replica_ended(ClusterAnswers& answers) {
  for (const BackupSource& source : std::exchange(last_sources_, {})) {
    if (source.has_disk || is_whole(config_.cluster, answers, source)) continue;
    answers = ask_cluster(config_, kProbeTimeout);
    if (is_whole(config_.cluster, answers, source)) continue;
    is_hopeless_ = true;
    return Error{source.name + " does not answer, or has restarted" + kMayLackMemory};
  }
  return {};
}

Status BackupRun::attempt(ClusterAnswers answers) {
  if (Status alive = expect_no_replica_ended(answers); !alive) return alive;
  answers = await_quorum(std::move(answers));
  std::erase_if(answers.nodes, [&allowed = arguments_.sources](const NodeAnswer& node) {
    return node.told.position && !allowed.empty() && !std::ranges::contains(allowed, node.address);
  });
  const auto plan = plan_backup(config_.cluster, answers, ranks_, arguments_.without_quorum);
  if (!plan) return plan.error();
  auto links = open_backup_links(config_, plan->sources.front().address, kTunnelPath, is_hopeless_);
  if (!links) return links.error();
  BackupAttempt attempt(config_, units_, *plan, std::move(links).value());
  Status outcome = copy_from(*plan, attempt);
  is_hopeless_ |= attempt.is_hopeless();
  last_sources_ = plan->sources;
  if (const BackupSource* const culprit = attempt.culprit()) {
    if (!culprit->has_disk && attempt.may_culprit_have_ended()) {
      is_hopeless_ = true;
      return Error{outcome.error().message + kMayLackMemory};
    }
    int& rank = ranks_[dataplane::to_string(culprit->address)];
    rank = std::max(rank, 0) + 1;
  }
  return outcome;
}

Status BackupRun::run() {
  if (Status usable = use_earlier_backup(); !usable) return usable;
  renew_deadline();
  ClusterAnswers answers = ask_cluster(config_);
  // A busy cluster may need longer than usual.
  if (!expect_any_answer(config_, answers)) answers = ask_cluster(config_, kProbeTimeout);
  if (Status reached = expect_any_answer(config_, answers); !reached) return reached;
  for (std::string told;; answers = ask_cluster(config_)) {
    Status outcome = attempt(answers);
    if (outcome) break;
    if (is_hopeless_ || clock_.now() >= deadline_) return outcome;
    if (std::exchange(told, outcome.error().message) != outcome.error().message) {
      std::printf("trying again: %s\n", told.c_str());
      std::fflush(stdout);
    }
    std::this_thread::sleep_for(kPauseBetweenAttempts);
  }
  std::uint64_t state_bytes = 0;
  for (const recovery::GroupRoot& root : roots_) state_bytes += root.extent_bytes();
  if (Status committed = writer_.commit(manifest_, std::move(roots_)); !committed) return committed;
  if (!manifest_.had_quorum) std::fputs(kMayLackWrites, stderr);
  std::printf("%s holds a backup of instance %" PRIu64 ": %s, of which %s were copied\n",
              arguments_.directory.c_str(), raw(manifest_.instance),
              mebibytes_text(state_bytes).c_str(), mebibytes_text(copied_bytes_).c_str());
  return {};
}

}  // namespace

/// A DPDK server of this machine is preferred, as in `cluster status`.
Result<std::unique_ptr<dataplane::Transport>> open_backup_links(
    const Config& config, const std::optional<dataplane::Endpoint>& peer, const char* tunnel_path,
    bool& is_hopeless) {
  const ClusterConfig& cluster = config.cluster;
  std::optional<Error> refusal;
  for (const NodeConfig& node : with_standbys(config).cluster.nodes) {
    const std::string socket = telemetry_path(config.process.runtime, node.name);
    if (cluster.transport != TransportKind::kDpdk || !telemetry_served(socket)) continue;
    auto tunnel = open_tunnel(cluster, socket, tunnel_path);
    if (tunnel) return tunnel;
    refusal = tunnel.error();
  }
  if (refusal) return *refusal;
  if (!on_network(cluster)) {
    return Error{config.path +
                 ": its virtual devices can be reached only through a server of this machine, and "
                 "none is running. Start the cluster"};
  }
  const auto from = peer ? address_towards(*peer) : address_towards_cluster(cluster);
  if (!from) return from.error();
  constexpr std::uint32_t kBuffers = 4'096;
  auto socket = open_tool_socket(cluster, *from, kBuffers);
  if (!socket) return socket;
  if (Status fits = expect_cluster_mtu(config, **socket); !fits) {
    is_hopeless = true;
    return fits.error();
  }
  return {
      std::make_unique<dataplane::LinkTransport>(std::move(socket).value(), tool_link_options())};
}

Result<Config> load_backup_config(const std::string& file) {
  Result<Config> config = load_config(file);
  if (!config) return config.error();
  if (config->cluster.mode != Mode::kSmr || config->cluster.transport == TransportKind::kLocal) {
    return Error{config->path +
                 ": only a cluster with mode \"smr\" and transport \"udp\" or \"dpdk\" can be "
                 "backed up while it runs"};
  }
  if (!config->cluster.secret_file.empty()) {
    if (const auto keys = read_secret_file(config->cluster.secret_file); !keys) return keys.error();
  }
  return config;
}

Result<std::unique_ptr<dataplane::Transport>> open_tool_links(const Config& config) {
  bool is_hopeless = false;
  return open_backup_links(config, std::nullopt, kTunnelPath, is_hopeless);
}

Result<std::int64_t> take_backup(const BackupArguments& arguments) {
  Result<Config> config = load_backup_config(arguments.file);
  if (!config) return config.error();
  if (arguments.without_quorum) config = with_both_sites(*config);
  umask(S_IRWXG | S_IRWXO);  // The files contain all of the cluster's data.
  const auto writer = recovery::BackupWriter::open(arguments.directory);
  if (!writer) return writer.error();
  BackupRun run(arguments, *config, **writer);
  if (Status taken = run.run(); !taken) return taken.error();
  return run.time_us();
}

}  // namespace annulus::tools
