#include "tools/cli/demo/servers_demo.h"

#include <algorithm>
#include <cmath>
#include <filesystem>

#include "dataplane/dpdk/host_checks.h"
#include "node/server/status/status_json.h"
#include "node/server/telemetry/telemetry.h"
#include "recovery/uring_disk.h"
#include "tools/cli/demo/pipelined_load.h"
#include "tools/cli/demo/timed_traffic.h"
#include "tools/cli/dev/local_servers.h"
#include "tools/cli/process/scratch_directory.h"

namespace annulus::tools {
namespace {

constexpr std::uint32_t kReferenceConnections = 48;
constexpr std::uint32_t kReferenceLogMb = 64;
/// The limit for the load before the kill and after it, which keeps each list within one reply.
constexpr double kFailoverPhaseSecondsMax = 2;

/// The Debian package only recommends this driver, so a small system such as the image lacks it.
bool has_memif_driver() {
  std::error_code failure;
  return std::ranges::any_of(
      std::filesystem::directory_iterator(dataplane::driver_directory(), failure),
      [](const std::filesystem::directory_entry& entry) {
        return entry.path().filename().string().starts_with("librte_net_memif.so");
      });
}

/// Some file systems lack direct transfers.
bool can_hold_logs(const std::string& directory) {
  auto disk = recovery::UringDisk::create(directory + "/probe", recovery::kBlockBytes);
  return disk && disk.value()->attach({});
}

/// Returns the servers that claim to coordinate. During an election, they are none or several.
std::vector<Server> coordinating_servers(const LocalServers& servers) {
  const auto coordinates = [&](const NodeConfig& node) {
    if (node.kind != NodeKind::kAcceptor) return false;
    const auto text = fetch_telemetry(telemetry_path(servers.directory(), node.name), "/status");
    if (!text) return false;
    const auto status = read_status<NodeStatus>(*text);
    return status && status->coordinates;
  };
  std::vector<Server> found = servers_of(servers.config());
  std::erase_if(found,
                [&](const Server& each) { return std::ranges::none_of(each.nodes, coordinates); });
  return found;
}

Result<Server> find_coordinator(const LocalServers& servers, const StopSignals& signals) {
  for (const Stopwatch waited; waited.seconds() < 60;) {
    const std::vector<Server> found = coordinating_servers(servers);
    if (found.size() == 1) return found.front();
    if (signals.wait(10)) return Error{"interrupted"};
  }
  return Error{"the servers have not elected a coordinator within 60 s"};
}

std::string milliseconds_text(double seconds) {
  return std::to_string(std::lround(std::ceil(seconds * 1'000))) + " ms";
}

Result<FailoverResult> kill_coordinator(LocalServers& servers, double seconds,
                                        const StopSignals& signals, const DemoReport& report) {
  const double phase_seconds = std::min(seconds / 2, kFailoverPhaseSecondsMax);
  FailoverLoad load(servers.redis_ports());
  const Result<double> before = load.run(phase_seconds, signals);
  if (!before) return before.error();
  const Result<Server> victim = find_coordinator(servers, signals);
  if (!victim) return victim.error();
  // The clients have rested during that search. It must not count as a part of the pause.
  if (const Result<double> resumed = load.run(0, signals); !resumed) return resumed.error();

  servers.kill(*victim);
  report.say("  Killed " + victim->name + ", the coordinator (leader), while " +
             std::to_string(FailoverLoad::kClients) + " clients were writing.");
  const Result<double> pause = load.run(phase_seconds, signals);
  if (!pause) return pause.error();
  report.say("  The others took over. The longest pause was " + milliseconds_text(*pause) +
             " (without a kill: " + milliseconds_text(*before) + ").");
  const Result<WriteCounts> writes = load.verify();
  if (!writes) return writes.error();

  const Stopwatch restart;
  if (const Status served = servers.restart(*victim, signals); !served) return served.error();
  const Result<bool> equal = servers.replicas_agree();
  if (!equal) return equal.error();
  report.say("  Restarted " + victim->name + ", which caught up in " +
             milliseconds_text(restart.seconds()) + ".");
  return FailoverResult{victim->name, *before, *pause, *writes, *equal};
}

Result<WorkloadResult> run_native_client(LocalServers& servers, const std::string& what,
                                         double seconds, const StopSignals& signals) {
  constexpr std::uint32_t kNativeKeys = 100'000;
  KvWorkload workload(service_id(servers.config().services, "kv"), kNativeKeys);
  Traffic traffic(workload);
  // A busy machine's disk may stall for seconds.
  const auto client =
      servers.make_client(traffic, [](auto& options) { options.deadline = 30 * kSecond; });
  if (!client) return client.error();
  traffic.set_client(*client.value());
  const Status started = servers.run_client(traffic);
  auto result = started ? time_traffic(what, traffic, seconds, signals) : started.error();
  servers.stop_client();
  return result;
}

}  // namespace

Result<FailoverResult> run_servers_demo(double seconds, const StopSignals& signals,
                                        DemoReport& report) {
  const ScratchDirectory directory;
  if (directory.path().empty()) {
    return Error{"cannot create a directory in $TMPDIR or /tmp; set TMPDIR to a writable one"};
  }
  ProcessClusterOptions options{.directory = directory.path()};
  options.memif = has_memif_driver();
  options.disk = can_hold_logs(directory.path());
  options.secret = true;
  options.replicas = kDevServers;
  options.log_mb = options.disk ? kReferenceLogMb : 0;
  const std::string layout = std::string(options.memif ? "DPDK" : "UDP") +
                             (options.disk ? ", a secret, logs on disk" : ", no usable disk");
  report.say("Three server processes on this machine: " + layout);
  const auto started = LocalServers::start(options, signals);
  if (!started) return Error{"the reference cluster: " + started.error().message};
  LocalServers& servers = *started.value();

  auto native = run_native_client(servers, "key-value on 3 servers: " + layout, seconds, signals);
  if (!native) return native.error();
  report.add("Key-value reads and writes of 8 bytes, C++ client", std::move(native).value());

  PipelinedLoad load;
  const Result<double> took =
      load.run(servers.redis_ports(), kReferenceConnections, seconds, signals);
  if (!took) return took.error();
  report.add(
      "Redis SET and GET, " + std::to_string(kReferenceConnections) + " pipelined connections",
      {"Redis on 3 servers: " + layout, load.commands(), load.wrong(), *took});
  return kill_coordinator(servers, seconds, signals, report);
}

}  // namespace annulus::tools
