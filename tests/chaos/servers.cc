#include "tests/chaos/servers.h"

#include <fcntl.h>
#include <sched.h>
#include <sys/file.h>
#include <sys/wait.h>

#include <algorithm>
#include <fstream>
#include <iterator>
#include <nlohmann/json.hpp>
#include <sstream>
#include <thread>
#include <utility>

#include "dataplane/core_map.h"
#include "node/assembly/log_file.h"
#include "node/assembly/node_checkpoint.h"
#include "node/server/telemetry/telemetry.h"

namespace annulus::chaos {
namespace {

std::vector<std::uint32_t> allowed_cpus(std::uint32_t count_max) {
  cpu_set_t allowed;
  CHECK(sched_getaffinity(0, sizeof allowed, &allowed) == 0);
  std::vector<std::uint32_t> cpus;
  for (std::uint32_t cpu = 0; cpu < CPU_SETSIZE && cpus.size() < count_max; ++cpu) {
    if (CPU_ISSET(cpu, &allowed)) cpus.push_back(cpu);
  }
  return cpus;
}

}  // namespace

Status Servers::prepare(Settings& settings) {
  const std::uint32_t groups =
      std::clamp(settings.partitions, options_.groups, 4U);  // Replicas are limited to 16.
  const auto cluster = tools::ProcessCluster::prepare(
      {.directory = options_.directory,
       .disk = options_.has_disks(),
       .memif = options_.transport != "udp",
       .port = network_.first_port(),
       // The logs are small, so that they wrap around within a run.
       .log_mb = static_cast<std::uint32_t>(64 * std::clamp(options_.rate / 400, 1.0, 16.0)),
       .partitions = groups,
       .hub_ports_more = 1,
       .servers = true,
       .idle = "sleep",
       .secret = true,
       .replicas = kServers,
       .proxy_threads = settings.proxy_threads});
  if (!cluster) return cluster.error();
  config_ = cluster->config();
  apply(settings, groups);
  servers_ = tools::servers_of(config_.cluster);
  if (!(std::ofstream(config_.path) << tools::to_toml(config_) << std::flush)) {
    return Error{config_.path + ": cannot be written; set TMPDIR to a directory with free space"};
  }
  for (std::uint32_t server = 0; server < kServers && fakes_clocks(); ++server) {
    if (Status set = clocks_.set(server, 0); !set) return set;
  }
  if (options_.transport != "memif") return {};
  std::vector<std::string> hub = cluster->hub_arguments();
  hub.insert(hub.end(), {"--idle", "sleep"});
  family_.start("hub", std::move(hub));
  return {};
}

void Servers::apply(Settings& settings, std::uint32_t groups) {
  const std::vector<std::uint32_t> cpus = allowed_cpus(settings.workers);
  settings.workers = static_cast<std::uint32_t>(cpus.size());
  config_.process.cores["worker"] = cpus.size() == 1 ? "auto" : dataplane::to_cpu_list(cpus);
  if (options_.transport == "udp") std::erase(settings.stages, "receiver");
  if (options_.transport == "udp" || !options_.program.empty())
    std::erase(settings.stages, "sender");
  if (!options_.has_disks()) std::erase(settings.stages, "storage");
  for (const std::string& stage : settings.stages) {
    config_.process.cores[stage] =
        stage == "sender" ? dataplane::to_cpu_list(allowed_cpus(2)) : "auto";
  }
  if (config_.process.cores.contains("sender")) {
    config_.process.cores["replica1.transport"] = "auto";
  }
  config_.process.reads = settings.reads;
  config_.process.clocks_never_stop = settings.reads == "lease";
  // Another release may not know the key.
  if (!options_.program.empty()) settings.races = false;
  if (settings.races) config_.process.race = "on";
  if (settings.always_speculates) config_.process.speculate_writes = "on";
  for (tools::ServiceConfig& service : config_.cluster.services) {
    if (service.name != "kv" || settings.memory_mb == 0) continue;
    service.memory_mb = settings.memory_mb;
    service.maxmemory_policy = settings.eviction_policy;
  }
  config_.cluster.partitions = settings.partitions;
  // That release may not know the key, unless it has groups, whose clients need the tags.
  if (!options_.program.empty() && settings.groups == 1) settings.hash_tags = false;
  config_.cluster.hash_tags = settings.hash_tags;
  const auto first_bit = [&](std::uint32_t group) {
    return std::uint64_t{1} << (group * settings.partitions / groups);
  };
  std::uint32_t replicas = 0;
  for (tools::NodeConfig& node : config_.cluster.nodes) {
    if (options_.transport == "veth") {
      node.device = "net_af_packet0,iface=e0,blocksz=65536,framesz=2048,framecnt=512";
    }
    if (node.kind != tools::NodeKind::kReplica) continue;
    node.replay_mb = settings.replay_mb;
    const std::uint32_t group = replicas++ / kServers;
    node.partitions = consensus::kAllPartitions;
    if (settings.partitions > 1)
      node.partitions = consensus::PartitionMask{first_bit(group + 1) - first_bit(group)};
  }
}

bool Servers::is_hub_ready() const {
  return options_.transport != "memif" || tools::last_line(family_.log_path("hub")) == "ready";
}

Status Servers::start(std::uint32_t server, bool mounts_files) {
  for (const std::string& path : mounts_files ? data_files(server) : std::vector<std::string>{}) {
    auto file = FaultyFile::mount(path);
    if (!file) return file.error();
    faulty_files_[server].push_back(std::move(file).value());
  }
  const std::string& name = servers_[server].name;
  std::vector<std::string> arguments = {"node", "--config", config_.path, "--name", name};
  if (founded_.insert(server).second) arguments.emplace_back("--bootstrap");
  std::vector<std::string> prefix = network_.command_prefix(server);
  if (fakes_clocks()) std::ranges::copy(clocks_.command_prefix(server), std::back_inserter(prefix));
  family_.start(name, std::move(arguments), std::move(prefix), options_.program);
  return {};
}

void Servers::signal(std::uint32_t server, int signal) {
  if (signal == SIGKILL || signal == SIGTERM) ending_[servers_[server].name] = server;
  if (signal == SIGTERM) terminating_ = family_.pid(servers_[server].name);
  family_.signal(servers_[server].name, signal);
}

Status Servers::check_ended(std::uint32_t server) const {
  if (family_.pid(servers_[server].name) != 0) return Error{"it still runs"};
  if (!options_.has_disks()) return {};
  for (const std::string& path : data_files(server)) {
    const dataplane::Descriptor file(open(path.c_str(), O_RDONLY | O_CLOEXEC));
    if (flock(file.get(), LOCK_EX | LOCK_NB) != 0) return Error{path + " cannot be locked"};
  }
  return {};
}

Status Servers::reap() {
  if (terminating_ != 0) {
    siginfo_t end{};
    CHECK(waitid(P_PID, terminating_, &end, WEXITED | WNOHANG | WNOWAIT) == 0);
    if (end.si_pid == 0) return {};
    terminating_ = 0;
    // A server that was started with a replica that a merge has removed reports that with status 1.
    const auto has_started_removed_node = [this, &end](const tools::Server& server) {
      if (family_.pid(server.name) != end.si_pid) return false;
      std::ostringstream log;
      log << std::ifstream(family_.log_path(server.name)).rdbuf();
      return log.str().find(" is not a member") != std::string::npos;
    };
    const bool is_expected = options_.groups > 1 && end.si_code == CLD_EXITED &&
                             end.si_status == 1 &&
                             std::ranges::any_of(servers_, has_started_removed_node);
    if (end.si_status != 0 && !is_expected) {
      return Error{"a server did not exit cleanly after SIGTERM"};
    }
  }
  const std::string name = family_.reap();
  if (name.empty()) return {};
  if (name == tool_) {
    tool_.clear();
    return {};
  }
  const auto expected = ending_.extract(name);
  if (expected.empty()) {
    return Error{name + " has ended by itself: " + tools::last_line(family_.log_path(name))};
  }
  faulty_files_[expected.mapped()].clear();
  return {};
}

Status Servers::check_health(std::uint32_t server) const {
  for (const tools::NodeConfig& node : servers_[server].nodes) {
    const auto text = tools::fetch_telemetry(tools::telemetry_path(options_.directory, node.name));
    if (!text) return text.error();
    nlohmann::json json = nlohmann::json::parse(*text, nullptr, false);
    const auto serves = [](const nlohmann::json& gauge) {
      return gauge["name"] == "serves" && gauge["value"] == 1;
    };
    if (!json.is_object() || std::none_of(json["gauges"].begin(), json["gauges"].end(), serves)) {
      return Error{node.name + " reports that it does not serve"};
    }
  }
  return {};
}

void Servers::start_tool(const std::string& name, std::vector<std::string> arguments) {
  tool_ = name;
  arguments.insert(arguments.end(), {"--config", config_.path});
  family_.start(name, std::move(arguments), network_.command_prefix(0), options_.program);
}

std::string Servers::last_line_of(const std::string& name) const {
  return tools::last_line(family_.log_path(name));
}

void Servers::forget_node(const std::string& name) {
  const auto is_named = [&](const tools::NodeConfig& node) { return node.name == name; };
  std::erase_if(config_.cluster.nodes, is_named);
  for (tools::Server& server : servers_) std::erase_if(server.nodes, is_named);
}

std::vector<std::string> Servers::data_files(std::uint32_t server) const {
  std::vector<std::string> paths;
  for (const tools::NodeConfig& node : servers_[server].nodes) {
    if (node.kind == tools::NodeKind::kAcceptor) paths.push_back(tools::log_path(node));
    if (node.kind == tools::NodeKind::kReplica) paths.push_back(tools::checkpoint_path(node));
  }
  return paths;
}

std::uint64_t Servers::count_log_lines(std::string_view text) const {
  std::uint64_t count = 0;
  for (const tools::Server& server : servers_) {
    std::ifstream log(family_.log_path(server.name));
    for (std::string line; std::getline(log, line);) count += line.find(text) != std::string::npos;
  }
  return count;
}

void Servers::add_worker_counts(std::map<std::string, std::uint64_t>& counts) {
  for (const tools::NodeConfig& node : config_.cluster.nodes) {
    if (node.kind != tools::NodeKind::kReplica) continue;
    const auto text = tools::fetch_telemetry(tools::telemetry_path(options_.directory, node.name));
    nlohmann::json json = nlohmann::json::parse(text ? *text : "", nullptr, false);
    if (!json.is_object()) continue;
    std::map<std::string, std::uint64_t> sums;
    for (const nlohmann::json& group : json["groups"]) {
      if (group["stage"] != "worker") continue;
      for (const auto& each : group["values"].items()) {
        sums[each.key()] += each.value().get<std::uint64_t>();
      }
    }
    for (const auto& [name, sum] : sums) {
      const std::uint64_t last = std::exchange(last_counts_[node.name + "." + name], sum);
      counts[name] += sum >= last ? sum - last : sum;
    }
  }
}

}  // namespace annulus::chaos
