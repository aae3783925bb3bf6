#include "perf/bench/emulation/emulated_cluster.h"

#include <algorithm>
#include <cstdlib>

#include "dataplane/auth/cipher.h"
#include "dataplane/dpdk/card/software_card.h"
#include "dataplane/dpdk/frame_memory.h"
#include "node/config/secret_file.h"
#include "perf/bench/emulation/exchange_load.h"
#include "perf/bench/emulation/native_load.h"
#include "perf/bench/emulation/pinned_cores.h"
#include "perf/bench/emulation/pipeline_load.h"

namespace annulus::bench {
namespace {

using Placement = EmulationOptions::Placement;

/// The groups divide the B-tree's keys as LoadOptions::scan_parts expects.
std::string btree_borders_text(std::uint32_t groups) {
  std::string borders;
  for (std::uint32_t i = 1; i < groups; ++i) {
    borders.append(i == 1 ? "" : ", ").append(std::to_string(i * (kBtreeKeysEnd / groups)));
  }
  return groups == 1 ? "" : "partitions_begin = [" + borders + "]\n";
}

std::string emulated_server_text(const EmulationOptions& options, std::uint32_t index) {
  const std::string number = std::to_string(index + 1);
  std::string text = "[[servers]]\nname = \"server" + number + "\"\nhost = \"10.77.0." + number +
                     "\"\ndevice = \"" + dataplane::SoftwareCard::device(index) + "\"\n";
  if (index >= EmulationOptions::kAcceptors) text += "acceptor = false\n";
  if (options.groups > 1) {
    text += "partitions = [" + std::to_string(index / options.replicas) + "]\n";
  }
  return text;
}

std::string emulated_config_text(const EmulationOptions& options) {
  const LoadOptions sizes{.value_bytes = options.load.value_bytes, .keys = options.keys};
  const std::string memory =
      "memory_mb = " +
      std::to_string(std::max(service_memory_mb(sizes), tools::ServiceConfig{}.memory_mb));
  std::string text = "[[services]]\nname = \"kv\"\n" + memory + "\n";
  text += "[[services]]\nname = \"btree\"\n" + memory + "\n" + btree_borders_text(options.groups);
  text += "[process]\nproxy_threads = \"auto\"\n";
  if (options.orders_reads) text += "reads = \"ordered\"\n";
  if (!options.races) text += "race = \"off\"\n";
  if (!options.speculates) text += "speculation = false\n";
  text += R"(
    [cluster]
    id = 1
    transport = "dpdk"
    dissemination = "fanout"
    hash_tags = true
    secret_file = "cluster.key"
  )";
  text += "mtu = " + std::to_string(options.mtu) + "\n";
  if (options.groups > 1) text += "partitions = " + std::to_string(options.groups) + "\n";
  if (options.has_disks) {
    const bool is_trimmed = options.state_disk != EmulationOptions::StateDisk::kNone;
    text += "durability = \"disk\"\n";
    if (!is_trimmed) text += "[server_defaults]\nlog_mb = 4096\n";
  }
  if (options.load.kind == EmulatedLoad::Kind::kExchange) {
    text.append("[[services]]\nmemory_mb = 2048\nname = \"").append(ExchangeLoad::kService) +=
        "\"\n";
  }
  for (std::uint32_t i = 0; i < options.servers(); ++i) text += emulated_server_text(options, i);
  return text;
}

std::string emulated_client_name(std::uint32_t number) {
  return "client" + std::to_string(number + 1);
}

}  // namespace

EmulatedCluster::EmulatedCluster(const EmulationOptions& options)
    : options_(options),
      network_(options.placement == Placement::kTwoRealCores ? nullptr : &emulated_cores_,
               options.gigabits_per_second,
               static_cast<Nanos>(options.round_trip_us * kMicrosecond / 2)) {
  if (options.placement != Placement::kOwnCores) cores_ = {{"the first"}, {"the second"}};
  if (options.placement != Placement::kTwoRealCores) return;
  CHECK(!options.has_disks);
  real_cores_ = std::make_unique<PinnedCores>();
  runner_ = real_cores_.get();
  clock_ = &consensus::system_host_clock();
}

Status EmulatedCluster::start(const std::string& directory) {
  if (Status read = read_config(directory); !read) return read;
  for (const tools::Server& server : tools::servers_of(config_.cluster)) {
    servers_.emplace_back(config_, server, options_, *clock_);
  }
  const std::uint32_t memory_mib = dpdk_memory_mib();
  for (std::uint32_t i = 0; i < options_.servers(); ++i) {
    EmulatedServer& server = servers_[i];
    Status started = server.start(network_, add_drives(server.name()), memory_mib, registry_);
    if (!started) return started;
    linked_machines_.push_back(server.name());
    for (const auto& stages : server.stages_by_core()) place(server.name(), i, stages);
  }
  if (Status started =
          options_.load.uses_redis_port() ? start_redis_clients() : start_native_clients();
      !started) {
    return started;
  }
  if (options_.placement == Placement::kOwnCores) return {};
  for (const Core& core : cores_) runner_->add_core(0, core.stages);
  return {};
}

EmulatedServer::Drives EmulatedCluster::add_drives(const std::string& server) {
  using enum EmulationOptions::StateDisk;
  if (!options_.has_disks) return {};
  const EmulatedDrive drive{emulated_cores_, SerialChannel(options_.disk_mb_per_second * 1e6),
                            static_cast<Nanos>(options_.disk_latency_us * kMicrosecond),
                            static_cast<Nanos>(options_.disk_tail_us * kMicrosecond),
                            Random(drives_.size() + 1)};
  EmulatedDrive* const log = &drives_.emplace_back(server + "'s disk", drive).second;
  if (options_.state_disk != kOwn) return {log, options_.state_disk == kShared ? log : nullptr};
  return {log, &drives_.emplace_back(server + "'s state disk", drive).second};
}

/// The nodes get no files, no Sentinel, no password, and no socket of DPDK that a real server on
/// this machine might have too.
Status EmulatedCluster::read_config(const std::string& directory) {
  dataplane::auth::Keyring keyring;
  dataplane::auth::fill_random(keyring.current);
  if (Status made = tools::create_secret_file(directory + "/cluster.key", keyring); !made) {
    return made;
  }
  Status offered =
      tools::offer_services({tools::kv_service(), tools::btree_service(), ExchangeLoad::service()});
  if (!offered) return offered;
  auto config = tools::parse_config(emulated_config_text(options_), directory + "/cluster.toml");
  if (!config) return config.error();
  config_ = std::move(config).value();
  unsetenv("ANNULUS_PASSWORD");
  std::uint16_t redis_port = redis_ports_.first();
  for (tools::NodeConfig& node : config_.cluster.nodes) {
    node.directory.clear();
    node.sentinel = {};
    node.eal = {"--no-telemetry", "--file-prefix=annulus-emulation"};
    if (node.kind == tools::NodeKind::kProxy) node.listen = {dataplane::kLoopback, redis_port++};
  }
  return {};
}

/// Clients share machines only if DPDK has too few ports.
std::vector<tools::Server> EmulatedCluster::client_machines() const {
  const std::uint32_t clients = options_.clients_used();
  const std::uint32_t of_each =
      (clients - 1) / (EmulationOptions::kMachinesMax - options_.servers()) + 1;
  std::vector<tools::Server> machines;
  for (std::uint32_t number = 0; number < clients; ++number) {
    const std::uint32_t machine = number / of_each;
    tools::NodeConfig node{.kind = tools::NodeKind::kProxy,
                           .name = emulated_client_name(number),
                           .address = config_.cluster.nodes.back().address,
                           .device = dataplane::SoftwareCard::device(options_.servers() + machine)};
    node.address.address += machine + 1;
    node.address.port += number % of_each;
    if (machine == machines.size()) machines.push_back({node.name, {}});
    machines.back().nodes.push_back(std::move(node));
  }
  return machines;
}

std::uint32_t EmulatedCluster::dpdk_memory_mib() const {
  std::uint64_t bytes = 0;
  for (const tools::Server& machine : client_machines()) {
    const auto port = tools::port_config(config_.cluster, config_.process, machine.nodes, 0);
    const auto roles = static_cast<std::uint32_t>(machine.nodes.size());
    bytes += dataplane::plan_dpdk_memory(port, roles).bytes();
  }
  for (const EmulatedServer& server : servers_) {
    bytes += dataplane::plan_dpdk_memory(server.port(), server.roles()).bytes();
  }
  return dataplane::eal_memory_mib(bytes);
}

std::unique_ptr<CheckedLoad> EmulatedCluster::make_native_load(
    std::uint32_t number, std::unique_ptr<dataplane::Transport> transport) {
  if (options_.load.kind == EmulatedLoad::Kind::kExchange) {
    // Only the first client has a loading phase.
    return std::make_unique<ExchangeLoad>(number == 0 ? options_.keys : 0, number + 1,
                                          options_.rate_of_client(), config_, std::move(transport));
  }
  auto load = std::make_unique<NativeLoad>(options_, number + 1, config_, std::move(transport));
  load->generator()->set_store_time(clock_->calendar_us() / 1'000, runner_->now());
  load->add_counters(registry_, emulated_client_name(number));
  return load;
}

/// A Redis client counts as a core of its server's machine, because they share the kernel's queues.
Status EmulatedCluster::start_redis_clients() {
  for (std::uint32_t number = 0; number < options_.clients_used(); ++number) {
    const std::uint32_t machine = number % options_.servers();
    auto load = std::make_unique<PipelineLoad>(options_, number);
    Status connected = load->connect(static_cast<std::uint16_t>(redis_ports_.first() + machine));
    if (!connected) return connected;
    loads_.push_back(std::move(load));
    place(emulated_client_name(number), machine, {&loads_.back()->stage()});
  }
  return {};
}

Status EmulatedCluster::start_native_clients() {
  for (const tools::Server& machine : client_machines()) {
    auto transports = tools::open_transports(config_.cluster, machine);
    if (!transports) return transports.error();
    std::vector<std::uint16_t> udp_ports;
    for (const tools::NodeConfig& node : machine.nodes) udp_ports.push_back(node.address.port);
    Status connected = network_.connect(
        tools::port_config(config_.cluster, config_.process, machine.nodes, 0), udp_ports);
    if (!connected) return connected;
    const auto machine_number = static_cast<std::uint32_t>(linked_machines_.size());
    linked_machines_.push_back(machine.name);
    for (std::unique_ptr<dataplane::Transport>& transport : transports.value()) {
      const auto number = static_cast<std::uint32_t>(loads_.size());
      loads_.push_back(make_native_load(number, std::move(transport)));
      place(emulated_client_name(number), machine_number, {&loads_.back()->stage()});
    }
  }
  return {};
}

/// When the cluster runs on only two cores, the first core runs the coordinator's server and the
/// native clients, and the second core runs the other servers.
void EmulatedCluster::place(const std::string& machine_name, std::uint32_t machine,
                            const std::vector<dataplane::Stage*>& stages) {
  const bool has_own_core = options_.placement == Placement::kOwnCores;
  const bool is_on_first = machine == 0 || machine >= options_.servers();
  const std::size_t index = has_own_core ? cores_.size() : is_on_first ? 0 : 1;
  if (has_own_core) cores_.push_back({machine_name + "'s"});
  Core& core = cores_[index];
  for (dataplane::Stage* const stage : stages) {
    stages_.push_back({machine_name, stage, static_cast<std::uint32_t>(index), core.stages.size()});
    core.stages.push_back(stage);
    if (has_own_core) core.name.append(stage == stages.front() ? " " : "+").append(stage->name());
  }
  if (has_own_core) runner_->add_core(machine, stages);
}

std::vector<TurnFigures> EmulatedCluster::take_turn_figures() {
  std::vector<TurnFigures> figures;
  if (real_cores_ != nullptr) return figures;
  figures.reserve(stages_.size());
  for (const PlacedStage& each : stages_) {
    figures.push_back(emulated_cores_.take_turn_figures(each.core, each.place));
  }
  return figures;
}

std::vector<Resource> EmulatedCluster::resources() const {
  std::vector<Resource> all;
  for (std::uint32_t i = 0; i < cores_.size(); ++i) {
    all.push_back({Resource::Kind::kCore, cores_[i].name + " core", runner_->busy_time(i)});
  }
  for (std::size_t i = 0; i < linked_machines_.size(); ++i) {
    const EmulatedNetwork::LinkUse use = network_.use_of(i);
    all.push_back({Resource::Kind::kLink, "the link from " + linked_machines_[i], use.sending});
    all.push_back({Resource::Kind::kLink, "the link to " + linked_machines_[i], use.receiving});
  }
  for (const auto& [name, drive] : drives_) {
    all.push_back({Resource::Kind::kDisk, name, drive.channel.busy()});
  }
  return all;
}

Status EmulatedCluster::expect_equal_replicas() {
  for (std::size_t first = 0; first < servers_.size(); first += options_.replicas) {
    if (Status equal = expect_equal_group(first); !equal) return equal;
  }
  return {};
}

/// Proxies and replicas order commands of their own, so an answer may be for a later instance.
Status EmulatedCluster::expect_equal_group(std::size_t first_server) {
  std::vector<statemachine::Engine*> engines;
  for (std::size_t i = 0; i < options_.replicas; ++i) {
    engines.push_back(&servers_[first_server + i].engine());
  }
  const Nanos until = runner_->now() + 10 * kSecond;
  while (runner_->now() < until) {
    consensus::Instance furthest{};
    for (const auto* const each : engines) furthest = std::max(furthest, each->executed());
    std::vector<std::uint64_t> tickets;
    tickets.reserve(engines.size());
    for (auto* const each : engines) tickets.push_back(each->ask_state_hashes(furthest));
    std::vector<statemachine::StateHashes> hashes(engines.size());
    for (std::size_t i = 0; i < engines.size(); ++i) {
      while (!engines[i]->state_hashes(tickets[i], hashes[i]) && runner_->now() < until) {
        runner_->run_for(kMillisecond);
      }
    }
    const auto is_level = [&](const auto& each) { return each.executed == hashes[0].executed; };
    if (runner_->now() >= until || !std::ranges::all_of(hashes, is_level)) continue;
    if (statemachine::agree(hashes)) return {};
    return Error{"the replicas differ: the figures are void, and this is a bug"};
  }
  return Error{"the replicas have not reached the same instance: the figures are void"};
}

}  // namespace annulus::bench
