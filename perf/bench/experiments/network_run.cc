#include "perf/bench/experiments/network_run.h"

#include <unistd.h>

#include <optional>

#include "perf/bench/harness/forked.h"
#include "perf/bench/harness/udp_loss.h"
#include "tools/cli/dev/local_servers.h"
#include "tools/cli/hub/hub_control.h"

namespace annulus::bench {
namespace {

/// What the child process leaves for its parent.
struct RoundOutcome {
  std::array<StepFigures, 32> figures;
  std::size_t measured = 0;
  /// The reason why loss could not be injected.
  std::array<char, 2'048> message{};

  void set_message(const std::string& text) { text.copy(message.data(), message.size() - 1); }
};

/// The index in kNetworkRoles. The idle proxy has none.
std::optional<std::size_t> network_role_of(const tools::ClusterConfig& cluster,
                                           const std::string& name, const NodeCounts& counts) {
  if (name == tools::LocalServers::kClient) return 3;
  const tools::NodeConfig* const node = cluster.find(name);
  if (node == nullptr || node->kind == tools::NodeKind::kProxy) return std::nullopt;
  if (node->kind == tools::NodeKind::kReplica) return 2;
  return counts.proposals != 0 ? 0 : 1;
}

StepFigures step_figures(const tools::ClusterConfig& cluster, const Reading& counted,
                         double offered) {
  const auto per_command = [&](std::uint64_t count) {
    return static_cast<double>(count) / static_cast<double>(counted.commands);
  };
  if (counted.commands == 0) return {offered};
  StepFigures figures{offered, 1e9 / per_command(counted.time), latency_figures(counted.latency)};
  for (const auto& [name, counts] : counted.nodes) {
    const std::optional<std::size_t> role = network_role_of(cluster, name, counts);
    const double cpu_ns = per_command(counts.cycles) / dataplane::TscClock::cycles_per_nano();
    if (!role || cpu_ns < figures.costs[*role].cpu_ns) continue;
    figures.costs[*role] = {cpu_ns, per_command(counts.tx_frames), per_command(counts.rx_frames),
                            per_command(counts.tx_bytes), per_command(counts.rx_bytes)};
  }
  return figures;
}

/// Drops packets between the processes of a cluster, over either transport.
class LossInjector {
 public:
  static annulus::Result<LossInjector> attach(const tools::LocalServers& servers) {
    LossInjector injector;
    injector.hub_directory_ = servers.directory() + "/hub";
    if (servers.config().transport == tools::TransportKind::kDpdk) return injector;
    std::vector<pid_t> processes = servers.pids();
    processes.push_back(getpid());
    auto sockets = UdpLoss::attach(processes);
    if (!sockets) return sockets.error();
    injector.sockets_ = std::move(sockets).value();
    return injector;
  }

  Status set(double probability) const {
    if (sockets_) return sockets_->set(probability);
    const auto reply = tools::tell_hub(hub_directory_, "loss " + std::to_string(probability));
    return reply ? Status{} : Status(reply.error());
  }

 private:
  std::string hub_directory_;
  std::optional<UdpLoss> sockets_;
};

Status measure_steps(const WorkloadOptions& options, std::uint32_t peak_outstanding,
                     std::span<const NetworkStep> steps, RoundOutcome& outcome) {
  using Kind = NetworkStep::Kind;
  const auto made = Rig::create(options);
  if (!made) return made.error();
  Rig& rig = *made.value();
  const auto loss = LossInjector::attach(rig.servers());
  if (!loss) outcome.set_message(loss.error().message);
  double peak = 0;
  for (const NetworkStep& step : steps) {
    if (step.kind == Kind::kLoss) {
      if (!loss) break;
      if (Status set = loss.value().set(step.share); !set) return set;
    }
    const double rate = step.kind == Kind::kOffered ? step.share * peak : 0;
    std::uint32_t outstanding = step.kind == Kind::kOneAtATime ? 1 : peak_outstanding;
    if (step.kind == Kind::kOffered) outstanding = Load::kNoLimit;
    const auto counted = rig.count(rate, outstanding);
    if (!counted) return counted.error();
    const StepFigures figures = step_figures(rig.servers().config(), counted.value(), rate);
    if (step.kind == Kind::kPeak) {
      peak = figures.per_second;
      if (peak == 0) return Error{"no command completed at the peak; give it more --seconds"};
    }
    outcome.figures[outcome.measured++] = figures;
  }
  return rig.finish();
}

}  // namespace

annulus::Result<NetworkRound> run_network_round(const WorkloadOptions& options,
                                                std::uint32_t peak_outstanding,
                                                std::span<const NetworkStep> steps) {
  RoundOutcome outcome;
  CHECK(steps.size() <= outcome.figures.size());
  const Status done = run_forked(
      [&] { return measure_steps(options, peak_outstanding, steps, outcome); }, &outcome);
  if (!done) return done.error();
  return NetworkRound{{outcome.figures.begin(), outcome.figures.begin() + outcome.measured},
                      outcome.message.data()};
}

}  // namespace annulus::bench
