// Where the stages of nodes run: the core plan of a process, and its threads.
#include <algorithm>
#include <condition_variable>
#include <cstdio>
#include <mutex>

#include "dataplane/idle_backoff.h"
#include "dataplane/offload/sender_stage.h"
#include "dataplane/threads.h"
#include "node/assembly/automatic_layout.h"
#include "node/assembly/node.h"

namespace annulus::tools {

using dataplane::Stage;

namespace {

/// Relative work of a stage: what executes and what speaks to clients outweighs what orders.
std::uint32_t weight(const std::string& stage) {
  const std::string role = dataplane::role_of(stage);
  return role == "worker" || role == "client" || role == "proxy" ? 3 : 2;
}

Result<dataplane::CorePlan> plan_stages(const ProcessConfig& process,
                                        const std::vector<dataplane::Placement>& placements,
                                        const dataplane::Host& host) {
  dataplane::CoreMap map;
  for (const auto& [role, list] : process.cores) {
    if (list == "auto") continue;
    auto cpus = dataplane::parse_cpu_list(list);
    if (!cpus) return cpus.error();
    map.roles[role] = std::move(cpus).value();
  }
  if (process.idle != "auto" && process.idle != "doze") {
    const auto idle = dataplane::parse_idle_policy(process.idle);
    if (!idle) return idle.error();
    map.idle = idle.value();
  }
  return dataplane::plan_cores(map, placements, host);
}

/// The names of the stages that make_node() gives the node, in polling order.
std::vector<std::string> stage_names(const ProcessConfig& process, const NodeConfig& node) {
  if (node.kind == NodeKind::kAcceptor) return {"acceptor"};
  if (node.kind == NodeKind::kProxy) {
    std::vector<std::string> threads = {"proxy"};
    while (threads.size() < process.proxy_threads) {
      threads.push_back("proxy" + std::to_string(threads.size() + 1));
    }
    return threads;
  }
  std::vector<std::string> names = {"learner", "worker"};
  if (has_stage(process, node.name, "storage")) names.insert(names.begin() + 1, "storage");
  for (std::uint32_t i = 2; i <= workers_of(process, node); ++i) {
    names.push_back("worker" + std::to_string(i));
  }
  return names;
}

/// The stages that open_transports() makes for the node. The first node runs those of the port.
std::vector<std::string> transport_stage_names(const ProcessConfig& process, const NodeConfig& node,
                                               bool is_first) {
  std::vector<std::string> names;
  if (is_first && !node.device.empty() && has_stage(process, node.name, "receiver")) {
    names.emplace_back("receiver");
  }
  if (has_transport_stage(process, node)) names.emplace_back("transport");
  for (std::uint32_t i = 0; is_first && i < sender_stages_of(process, node); ++i) {
    names.push_back(dataplane::SenderStage::name_of(i));
  }
  return names;
}

std::vector<dataplane::Placement> placements_of(const std::vector<NodeConfig>& nodes,
                                                const ProcessConfig& process) {
  std::vector<dataplane::Placement> placements;
  for (const NodeConfig& node : nodes) {
    for (const std::string& stage : transport_stage_names(process, node, &node == nodes.data())) {
      placements.push_back({node.name, stage, weight(stage)});
    }
    for (const std::string& stage : stage_names(process, node)) {
      placements.push_back({node.name, stage, weight(stage)});
    }
  }
  return placements;
}

/// Returns null if that fails, and the cores then keep polling.
std::shared_ptr<dataplane::SharedActivity> share_activity(const std::string& directory) {
  if (directory.empty()) return std::make_shared<dataplane::SharedActivity>();
  auto mapped = dataplane::map_activity(directory);
  if (mapped) return std::move(mapped).value();
  std::fprintf(stderr, "warning: %s\n", mapped.error().message.c_str());
  return nullptr;
}

}  // namespace

std::uint32_t workers_of(const ProcessConfig& process, const NodeConfig& node) {
  const auto* const mode = statemachine::find_execution_mode(process.execution);
  if (mode == nullptr || !mode->uses_several_workers) return 1;
  const std::uint32_t named = named_cpus(process, node.name, "worker");
  return named == 0 ? process.automatic_workers : std::min(named, statemachine::kWorkersMax);
}

std::vector<Cores::Entry> Cores::entries(const std::vector<std::unique_ptr<Node>>& nodes) {
  std::vector<Entry> entries;
  for (const std::unique_ptr<Node>& node : nodes) {
    for (Stage* stage : node->stages()) entries.push_back({node->name(), stage});
  }
  return entries;
}

/// One thread and its loop. The thread stays when its stages change, because the kernel cancels the
/// io_uring requests of a thread that exits.
class Cores::Core {
 public:
  /// A planned stage; `stage` is null while its node is not attached.
  struct Slot {
    dataplane::Placement placement;
    Stage* stage;
    bool outlives_node = false;
  };

  Core(const dataplane::CorePlan::Core& planned, dataplane::CpuList spare_cpus,
       std::vector<Slot> slots, bool has_all_stages, dataplane::Clock& clock)
      : cpu_(planned.cpu),
        allowed_cpus_(planned.allowed),
        spare_cpus_(std::move(spare_cpus)),
        slots_(std::move(slots)),
        loop_({}, {.idle = planned.idle, .has_all_stages = has_all_stages}, clock) {}

  std::string name() const { return "cpu" + std::to_string(cpu_); }
  bool has_one_stage() const { return slots_.size() == 1; }

  void add_counters(dataplane::Registry& registry) const {
    registry.add(name(), "core", loop_.counters());
    registry.add(name(), "stall_ns", loop_.stalls());
    add_stage_counters(registry, "");
  }

  /// An empty `node` stands for all.
  void add_stage_counters(dataplane::Registry& registry, const std::string& node) const {
    for (const Slot& slot : slots_) {
      if (!node.empty() && slot.placement.node != node) continue;
      const std::string group = "stage." + slot.placement.stage;
      registry.add(
          {slot.placement.node, group, "cpu", [cpu = cpu_] { return std::uint64_t{cpu}; }});
      if (slot.outlives_node)
        registry.add(slot.placement.node, group, slot.stage->stage_counters());
    }
  }

  /// Gives the node's slots those of `stages` that are planned here, and returns how many they are.
  std::size_t assign(const std::string& node, const std::vector<Stage*>& stages) {
    std::unique_lock lock(mutex_);
    std::size_t assigned = 0;
    for (Slot& slot : slots_) {
      if (slot.placement.node != node || slot.outlives_node) continue;
      const auto found = std::ranges::find(stages, slot.placement.stage, &Stage::name);
      slot.stage = found == stages.end() ? nullptr : *found;
      assigned += slot.stage != nullptr ? 1 : 0;
      outdated_ = true;
    }
    if (!outdated_ || !thread_.joinable()) return assigned;
    loop_.stop();
    changed_.notify_all();
    // Only stages that go need the wait. It lasts as long as any command that the core is
    // executing.
    if (stages.empty()) changed_.wait(lock, [this] { return !outdated_; });
    return assigned;
  }

  /// While the thread runs, the caller holds the mutex.
  std::vector<Stage*> attached() const {
    std::vector<Stage*> stages;
    for (const Slot& slot : slots_) {
      if (slot.stage != nullptr) stages.push_back(slot.stage);
    }
    return stages;
  }

  Status start(std::shared_ptr<dataplane::SharedActivity> activity) {
    loop_.enable_idle_backoff(std::move(activity));
    ending_ = false;
    return dataplane::start_thread(thread_, thread_name(), "for the stages of " + name(),
                                   [this] { run(); });
  }
  void request_stop() {
    const std::lock_guard lock(mutex_);
    ending_ = true;
    loop_.stop();
    changed_.notify_all();
  }
  void join() {
    if (thread_.joinable()) thread_.join();
  }

 private:
  /// A thread has the name of its only stage. Several stages would not fit, so it is then named
  /// after the process and the CPU, as in "server1/cpu0".
  std::string thread_name() const {
    if (slots_.size() == 1) return slots_.front().placement.stage;
    const std::string suffix = "/" + name();
    const std::size_t room = dataplane::kThreadNameBytesMax - suffix.size();
    return dataplane::this_thread_name().substr(0, room) + suffix;
  }

  void run() {
    // Without its own CPU a core still works, only slower: say so and go on.
    const Status placed = dataplane::place_this_thread(cpu_, allowed_cpus_);
    if (!placed) std::fprintf(stderr, "warning: %s\n", placed.error().message.c_str());
    dataplane::set_spare_cpus(spare_cpus_);
    std::unique_lock lock(mutex_);
    while (!ending_) {
      loop_.set_stages(attached());
      outdated_ = false;
      changed_.notify_all();
      if (loop_.stages().empty()) {
        changed_.wait(lock, [this] { return outdated_ || ending_; });
        continue;
      }
      lock.unlock();
      loop_.run();
      lock.lock();
    }
  }

  const std::uint32_t cpu_;
  const dataplane::CpuList allowed_cpus_;
  const dataplane::CpuList spare_cpus_;
  std::mutex mutex_;  // guards the slots' stages and the two flags
  std::condition_variable changed_;
  std::vector<Slot> slots_;
  bool outdated_ = false;  // the loop's stages are not those of the slots
  bool ending_ = false;
  dataplane::CoreLoop loop_;
  std::thread thread_;
};

Cores::Cores() = default;
Cores::~Cores() { stop(); }

Result<std::unique_ptr<Cores>> Cores::place(const std::vector<dataplane::Placement>& placements,
                                            const std::vector<Stage*>& stages,
                                            const ProcessConfig& process,
                                            const dataplane::Host& host) {
  const Result<dataplane::CorePlan> plan = plan_stages(process, placements, host);
  if (!plan) return plan.error();
  std::unique_ptr<Cores> cores(new Cores);
  cores->text_ = dataplane::to_string(plan.value(), placements);
  if (process.idle == "doze") cores->activity_directory_ = "";
  // A single node has no rings to other nodes, so it gains nothing from late timers.
  const bool is_whole_server =
      plan->cores.size() == 1 && placements.front().node != placements.back().node;
  for (const dataplane::CorePlan::Core& planned : plan.value().cores) {
    std::vector<Core::Slot> slots;
    for (const std::uint32_t i : planned.placements) {
      const std::string role = dataplane::role_of(placements[i].stage);
      const bool is_transport_stage =
          stages[i] != nullptr && (role == "transport" || role == "receiver" || role == "sender");
      slots.push_back({placements[i], stages[i], is_transport_stage});
    }
    cores->cores_.push_back(std::make_unique<Core>(planned, plan->spare_cpus, std::move(slots),
                                                   is_whole_server, cores->clock_));
  }
  return cores;
}

Result<std::unique_ptr<Cores>> Cores::plan(std::vector<Entry> entries, const ProcessConfig& process,
                                           const dataplane::Host& host) {
  std::vector<dataplane::Placement> placements;
  std::vector<Stage*> stages;
  for (Entry& entry : entries) {
    placements.push_back({std::move(entry.node), entry.stage->name(), weight(entry.stage->name())});
    stages.push_back(entry.stage);
  }
  return place(placements, stages, process, host);
}

Result<std::unique_ptr<Cores>> Cores::plan_nodes(const std::vector<NodeConfig>& nodes,
                                                 const ProcessConfig& process,
                                                 const dataplane::Host& host,
                                                 const std::vector<Entry>& transport_stages) {
  const std::vector<dataplane::Placement> placements = placements_of(nodes, process);
  std::vector<Stage*> stages;
  for (const dataplane::Placement& placement : placements) {
    const auto found = std::ranges::find_if(transport_stages, [&](const Entry& each) {
      return each.node == placement.node && each.stage->name() == placement.stage;
    });
    stages.push_back(found == transport_stages.end() ? nullptr : found->stage);
  }
  auto cores = place(placements, stages, process, host);
  if (cores && process.idle == "doze") cores.value()->activity_directory_ = process.runtime;
  return cores;
}

bool Cores::has_cpu_for_each_stage() const {
  return std::ranges::all_of(cores_, &Core::has_one_stage);
}

void Cores::add_counters(dataplane::Registry& registry) {
  for (const auto& core : cores_) core->add_counters(registry);
}

void Cores::restore_counters(dataplane::Registry& registry, const std::string& node) {
  for (const auto& core : cores_) core->add_stage_counters(registry, node);
}

void Cores::remove_counters(dataplane::Registry& registry) {
  for (const auto& core : cores_) registry.remove(core->name());
}

Status Cores::start() {
  const auto activity = activity_directory_ ? share_activity(*activity_directory_) : nullptr;
  for (const auto& core : cores_) {
    if (Status started = core->start(activity); !started) {
      stop();
      return started;
    }
  }
  page_toucher_.emplace();
  memory_releaser_.emplace();
  return {};
}

void Cores::stop() {
  for (const auto& core : cores_) core->request_stop();
  for (const auto& core : cores_) core->join();
  page_toucher_.reset();
  memory_releaser_.reset();
}

void Cores::attach(const std::string& node, const std::vector<Stage*>& stages) {
  std::size_t assigned = 0;
  for (const auto& core : cores_) assigned += core->assign(node, stages);
  CHECK(assigned == stages.size());
}

void Cores::detach(const std::string& node) {
  for (const auto& core : cores_) core->assign(node, {});
}

std::vector<std::vector<Stage*>> Cores::stages_by_core() const {
  std::vector<std::vector<Stage*>> all;
  for (const auto& core : cores_) all.push_back(core->attached());
  return all;
}

Status settle_process(const std::vector<NodeConfig>& nodes, const ProcessConfig& process,
                      const dataplane::Host& host) {
  const auto plan = plan_stages(process, placements_of(nodes, process), host);
  if (!plan) return {};
  const Status confined = dataplane::confine_process(plan->spare_cpus);
  const Status preferred =
      plan->memory_node ? dataplane::prefer_numa_node(*plan->memory_node) : Status();
  return confined ? preferred : confined;
}

Result<std::string> core_plan_text(const ProcessConfig& process, const NodeConfig& node,
                                   const dataplane::Host& host) {
  const auto cores = Cores::plan_nodes({node}, process, host);
  if (!cores) return cores.error();
  return cores.value()->text();
}

}  // namespace annulus::tools
