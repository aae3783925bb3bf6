#include "node/server/health/verdict.h"

#include <algorithm>
#include <optional>

#include "consensus/learner/native_clients.h"
#include "node/assembly/gauge_names.h"
#include "node/assembly/guards/slow_command_watch.h"
#include "node/config/program_name.h"
#include "node/server/health/bottleneck.h"
#include "node/server/health/node_faults.h"
#include "node/server/health/slow_disk_watch.h"
#include "node/server/health/store_text.h"
#include "node/server/health/units.h"
#include "node/server/telemetry/telemetry.h"
#include "node/services.h"
#include "statemachine/execution/wait_gauge_names.h"

namespace annulus::tools {
namespace {

using Findings = std::vector<Finding>;
using Level = Finding::Level;

/// A store refuses a write that might not fit, so it never quite reaches its limit.
constexpr double kStoreFull = 0.98;
constexpr double kStoreNearlyFull = 0.9;
constexpr double kThrottledShare = 0.25;
constexpr double kAllWaitingShare = 0.3;
constexpr double kOverloadShare = 0.2;  // of one worker's time
constexpr double kDiskBusyShare = 0.8;
/// Under load a log always has a write in flight. That limits nothing if writes are this short.
constexpr double kQuickWriteNanos = 2e6;
constexpr double kLossShare = 0.01;
/// A share of rarer events would be mostly noise.
constexpr double kEventsPerSecondMin = 10;
constexpr double kSlowReplyNanos = 50e6;
constexpr double kCrowdedStallNanos = 500e6;  // in a second
/// An acceptor that waits so much for its CPU cannot tell how long its writes take.
constexpr double kCpuWaitShare = 0.2;

std::string status_advice() {
  return "`" + program_name() + " cluster status` and the logs say more.";
}

/// Each replica of a process hears all native clients, unless it has only just started.
std::string best_informed_replica(const Figures& figures) {
  std::pair<double, std::string> best;
  for (const auto& [replica, clients] : figures.by_node(consensus::kNativeStage, "clients")) {
    best = std::max(best, {clients, replica});
  }
  return best.second;
}

bool lacks_replica(const ClusterView& view) {
  std::uint64_t needed = 0;
  std::uint64_t served = 0;
  for (const NodeView& node : view.nodes) {
    if (node.kind != NodeKind::kReplica) continue;
    needed |= raw(node.partitions);
    if (node.presence != Presence::kDown) served |= raw(node.partitions);
  }
  return served != needed;
}

/// Each of these causes also brings about the later ones, so only the first is named.
std::optional<Finding> find_outage(const ClusterView& view, const Period& period) {
  const auto outage = [](const char* cause, const std::string& text, const std::string& advice) {
    return Finding{Level::kOutage, cause, text, advice};
  };
  if (view.is_starting) {
    return outage("starting", view.process + " is starting.", "Its log says what it waits for.");
  }
  for (const auto& [key, ms] : period.now.values) {
    if (key.stage != kSlowCommandStage) continue;
    return outage("slow_command",
                  node_of_label(key.node) + " has been executing " + key.name + " for " +
                      std::to_string(ms / 1'000) + " s, and later commands wait for it.",
                  "Do not restart nodes; see \"A slow command\" in the manual.");
  }
  if (view.acceptors != 0 && 2 * view.acceptors_heard <= view.acceptors) {
    return outage("majority",
                  "There is no majority: " + view.process + " hears " +
                      std::to_string(view.acceptors_heard) + " of " +
                      std::to_string(view.acceptors) + " acceptors.",
                  "If the others are gone for good, see \"Losing a majority\" in the manual.");
  }
  const bool follows_order = !period.now.by_node("order", "coordinator").empty();
  if (view.acceptors != 0 && follows_order && coordinator_name(view, period.now).empty()) {
    return outage("coordinator", view.process + " hears no coordinator.", status_advice());
  }
  if (lacks_replica(view)) {
    return outage("replica", "No replica answers for some or all of the keys.", "Start a replica.");
  }
  for (const auto& [proxy, ready] :
       period.now.by_node(kProxyReadyGauge.stage, kProxyReadyGauge.name)) {
    if (ready != 0) continue;
    return outage("proxy", proxy + " cannot get commands ordered.", "Its answer to PING says why.");
  }
  if (period.total_rate("client", "outcome_unknown") == 0) return {};
  return Finding{period.recorded("client_ns").count == 0 ? Level::kOutage : Level::kProblem,
                 "timeouts", "Commands time out on " + view.process + ".", status_advice()};
}

/// A server none of whose nodes runs is named in their place.
void find_absent_nodes(const ClusterView& view, Findings& findings) {
  std::vector<std::string> names;
  for (const NodeView& node : view.nodes) {
    if (node.presence != Presence::kDown) continue;
    const bool server_runs = std::ranges::any_of(view.nodes, [&](const NodeView& other) {
      return other.server == node.server && other.presence == Presence::kUp;
    });
    const std::string& name = server_runs ? node.name : node.server;
    if (std::ranges::count(names, name) == 0) names.push_back(name);
  }
  for (const std::string& name : names) {
    findings.push_back({Level::kProblem, "silent", name + " does not answer.",
                        "Start what has stopped, or check the network."});
  }
}

void find_faults(const Figures& figures, Findings& findings) {
  for (const NodeFault& fault : node_faults()) {
    if (fault.kind == NodeFault::Kind::kSlowDisk) continue;  // find_slow_disks() has it.
    for (const auto& [node, value] : figures.by_node(fault.figure.stage, fault.figure.name)) {
      if (value == 0) continue;
      findings.push_back({fault.is_warning() ? Level::kNote : Level::kProblem, fault.key(),
                          node + ": " + fault_sentence(fault.key()) + "."});
    }
  }
}

void find_full_stores(const ClusterView& view, const Figures& figures, Findings& findings) {
  const std::string advice =
      "Delete keys, or raise memory_mb, and maxmemory if CONFIG SET has lowered it.";
  const std::string split =
      " `" + program_name() + " cluster split` moves half of the keys to new servers.";
  for (const StoreUse& store : store_uses(figures)) {
    const double share =
        static_cast<double>(store.used_bytes) / static_cast<double>(store.limit_bytes);
    if (share < kStoreNearlyFull || store.can_evict) continue;
    const ServiceMaker* const maker = find_service(store.service);
    const bool can_split = view.can_split && maker != nullptr && maker->splits_online;
    findings.push_back({Level::kProblem, "memory",
                        "The store " + store.service + " is " +
                            (share < kStoreFull ? "nearly full" : "full") + ": writes beyond its " +
                            std::to_string(store.limit_bytes >> 20) + " MiB are refused.",
                        can_split ? advice + split : advice});
  }
}

bool find_throttling(const ClusterView& view, const Period& period, Findings& findings) {
  const dataplane::CpuThrottling& first = period.before.throttling;
  const dataplane::CpuThrottling& last = period.now.throttling;
  if (last.periods <= first.periods || last.throttled < first.throttled) return false;
  const double share = static_cast<double>(last.throttled - first.throttled) /
                       static_cast<double>(last.periods - first.periods);
  if (share < kThrottledShare) return false;
  findings.push_back({Level::kProblem, "cpu_quota",
                      "The limit is the CPU quota of " + view.process + ", " +
                          percent_text(last.quota) + " of a CPU, which runs out in " +
                          percent_text(share) + " of its periods.",
                      "Raise the container's CPU limit, or CPUQuota of the systemd unit."});
  return true;
}

/// An acceptor sees a write end only in its next turn, so its times then say nothing of the disk.
bool has_blocked_cpu(const Period& period, const std::string& acceptor) {
  const double cpu = period.now.value({acceptor, "stage.acceptor", "cpu"});
  return std::ranges::any_of(stage_loads(period), [&](const StageLoad& load) {
    return load.blocks_cpu && load.node != acceptor && static_cast<double>(load.cpu) == cpu;
  });
}

/// The period notices a slow disk sooner than the gauge, which also covers longer writes.
bool find_slow_disks(const Period& period, Findings& findings) {
  const std::size_t known = findings.size();
  for (const auto& [key, whole] : period.now.histograms) {
    if (key.second != recovery::kLogWriteHistogram) continue;
    const auto writes = period.recorded(key.second, key.first);
    const FigureKey gauge{key.first, kSlowLogWriteGauge.stage, kSlowLogWriteGauge.name};
    const double nanos =
        writes.count >= 2 ? static_cast<double>(writes.at(0.5)) : 1e6 * period.now.value(gauge);
    if (nanos < SlowDiskWatch::kSlow || has_blocked_cpu(period, key.first)) continue;
    findings.push_back(
        {Level::kProblem, "disk",
         "The disk of " + key.first + " is slow: a write takes " + duration_text(nanos) + ".",
         "Check what else uses the disk, the limits of its volume, and dmesg."});
  }
  return findings.size() != known;
}

bool find_packet_loss(const ClusterView& view, const Period& period, Findings& findings) {
  const double repairs = period.total_rate("link", "repairs");
  const double sent = std::max(period.total_rate("transport", "tx_frames"), repairs);
  if (repairs < kEventsPerSecondMin || repairs < kLossShare * sent) return false;
  findings.push_back({Level::kLimit, "network",
                      "The network loses packets: " + view.process + " has to repeat " +
                          percent_text(repairs / sent) + " of them.",
                      "Check the bandwidth and the drop counters of the cards and switches."});
  return true;
}

bool find_damaged_packets(const ClusterView& view, const Period& period, Findings& findings) {
  const double errors = period.total_rate("device", "rx_errors");
  if (errors < kEventsPerSecondMin) return false;
  findings.push_back({Level::kProblem, "network",
                      "The port of " + view.process + " refuses " + count_text(errors) +
                          " packets a second as damaged or too long.",
                      "Check its cable and transceiver, and that all nodes have the same mtu."});
  return true;
}

bool find_waiting_workers(const Period& period, Findings& findings) {
  const std::size_t known = findings.size();
  for (const WorkerWaits& waits : worker_waits(period)) {
    if (waits.share < kAllWaitingShare) continue;
    const std::string cause = waits.causes.empty() ? "" : ", mostly for " + waits.causes[0].text;
    findings.push_back({Level::kLimit, "all_workers_wait",
                        "All workers of " + waits.replica + " wait " + percent_text(waits.share) +
                            " of the time" + cause + ".",
                        "More workers do not help. Pass a script all of its keys, and avoid "
                        "commands on all keys."});
  }
  return findings.size() != known;
}

/// A replica sees only the proxy of a Redis client, so the finding of that proxy says more.
bool find_overload(const Period& period, Findings& findings) {
  const std::size_t known = findings.size();
  for (const auto& [node, nanos] : period.now.by_node(statemachine::kOverloadStage, "nanos")) {
    const double refused = period.rate({node, "proxy", "refused_overload"});
    const double share = period.rate({node, statemachine::kOverloadStage, "nanos"}) / 1e9;
    if (share < kOverloadShare && refused == 0) continue;
    std::pair<double, std::string> worst;
    for (const auto& [key, value] : period.now.values) {
      if (key.node != node || key.stage != statemachine::kOverloadCauseStage) continue;
      worst = std::max(worst, {period.rate(key), key.name});
    }
    std::string text = "Costly commands queue at " + node;
    if (worst.first > 0) text += ", mostly " + worst.second;
    if (refused > 0) text += ", and it refuses " + count_text(refused) + " a second";
    findings.push_back({refused > 0 ? Level::kProblem : Level::kLimit, "overload", text + ".",
                        "Send fewer or cheaper ones; see \"Overload\" in the manual."});
  }
  return findings.size() != known;
}

/// The kernel tells how long a thread has waited for its CPU. One that spins stalls instead.
double cpu_wait_share(const Period& period, const std::string& acceptor) {
  const auto cpu = std::llround(period.now.value({acceptor, "stage.acceptor", "cpu"}));
  const std::string core = "cpu" + std::to_string(cpu);
  const double nanos = std::max(period.rate({core, "core", "waited_nanos"}),
                                period.rate({core, "core", "stalled_nanos"}));
  return std::min(nanos / 1e9, 1.0);
}

/// Busy CPUs delay disks and links too, so this is asked only if no stage is the limit.
std::optional<Finding> find_busy_device(const ClusterView& view, const Period& period) {
  for (const auto& [key, whole] : period.now.histograms) {
    if (key.second != recovery::kLogWriteHistogram) continue;
    const auto writes = period.recorded(key.second, key.first);
    const auto nanos = static_cast<double>(writes.at(0.5));
    const double busy_seconds = nanos * static_cast<double>(writes.count) / 1e9;
    if (nanos < kQuickWriteNanos || busy_seconds < kDiskBusyShare * period.seconds()) continue;
    if (const double waits = cpu_wait_share(period, key.first); waits >= kCpuWaitShare) {
      return Finding{Level::kLimit, "cpu",
                     "The CPUs are oversubscribed: " + key.first + " waits for its CPU " +
                         percent_text(waits) + " of the time.",
                     "Move other processes away, or give it a CPU of its own in [cores]."};
    }
    return Finding{
        Level::kLimit, "disk",
        "The limit is the disk of " + key.first + ": a write takes " + duration_text(nanos) + ".",
        "Use a faster disk, or keep more commands in flight so that they share writes."};
  }
  const double blocked = period.total_rate("coordinator", "link_full");
  if (blocked < std::max(kEventsPerSecondMin, period.total_rate("coordinator", "proposals"))) {
    return {};
  }
  return Finding{Level::kLimit, "network",
                 "The limit is the network: " + view.process + " waits for its links at " +
                     count_text(8e-6 * period.total_rate("transport", "tx_bytes")) + " Mbit/s.",
                 "If the links can carry more, look for a busy stage on the other servers."};
}

void find_limits(const ClusterView& view, const Period& period, Findings& findings) {
  // The pauses of a quota would be mistaken for busy stages and slow disks.
  if (find_throttling(view, period, findings)) return;
  bool is_explained = find_slow_disks(period, findings);
  is_explained |= find_damaged_packets(view, period, findings);
  is_explained |= find_packet_loss(view, period, findings);
  is_explained |= find_overload(period, findings);
  if (find_waiting_workers(period, findings)) return;
  std::optional<Finding> stage = describe_bottleneck(stage_loads(period));
  if (stage && stage->level == Level::kLimit) return findings.push_back(*stage);
  if (is_explained) return;
  if (const auto device = find_busy_device(view, period)) return findings.push_back(*device);
  const auto is_note = [](const Finding& finding) { return finding.level == Level::kNote; };
  if (!stage || !std::ranges::all_of(findings, is_note)) return;
  if (static_cast<double>(client_latency(period).at(0.5)) >= kSlowReplyNanos) {
    const bool is_crowded = period.total_rate("core", "stalled_nanos") >= kCrowdedStallNanos;
    stage->advice = is_crowded
                        ? "Commands are slow and the cores stall; see what else uses these CPUs."
                        : "Commands are slow all the same, so look at the other servers.";
  }
  findings.push_back(*stage);
}

}  // namespace

std::vector<StoreUse> store_uses(const Figures& figures) {
  std::vector<StoreUse> stores;
  for (const auto& [key, limit] : figures.values) {
    if (key.name != "limit_bytes" || !key.stage.starts_with(kServiceStage) || limit == 0) continue;
    const StoreUse use{
        key.stage.substr(kServiceStage.size()),
        static_cast<std::uint64_t>(figures.value({key.node, key.stage, "used_bytes"})), limit,
        figures.value({key.node, key.stage, "can_free_space"}) != 0};
    const auto known = std::ranges::find(stores, use.service, &StoreUse::service);
    if (known == stores.end()) {
      stores.push_back(use);
    } else if (known->used_bytes < use.used_bytes) {
      *known = use;
    }
  }
  return stores;
}

NativeLoad native_load(const Period& period) {
  using consensus::kNativeStage;
  const std::string replica = best_informed_replica(period.now);
  const auto latency = period.recorded(consensus::kNativeLatency, replica);
  return {period.now.value({replica, kNativeStage, "clients"}),
          period.now.value({replica, kNativeStage, "commands_per_second"}),
          period.rate({replica, kNativeStage, "timeouts"}), latency.at(0.5), latency.at(0.99)};
}

dataplane::Histogram::Snapshot client_latency(const Period& period) {
  auto latency = period.recorded("client_ns");
  latency.merge(period.recorded(consensus::kNativeLatency, best_informed_replica(period.now)));
  return latency;
}

std::vector<WorkerWaits> worker_waits(const Period& period) {
  const auto share = [&](const FigureKey& key) { return std::min(period.rate(key) / 1e9, 1.0); };
  std::vector<WorkerWaits> all;
  for (const auto& [replica, turns] : period.now.by_node("stage.worker2", "turns")) {
    WorkerWaits waits{replica, share({replica, "worker", "all_waited_ns"})};
    for (const auto& [key, nanos] : period.now.values) {
      if (key.stage != statemachine::kWaitNanosStage || node_of_label(key.node) != replica)
        continue;
      // These gauges are renewed less often than the total.
      if (const double part = std::min(share(key), waits.share); part > 0) {
        waits.causes.push_back({key.name, part});
      }
    }
    std::ranges::sort(waits.causes, std::greater{}, &WorkerWaits::Cause::share);
    all.push_back(std::move(waits));
  }
  return all;
}

std::string coordinator_name(const ClusterView& view, const Figures& figures) {
  // Nodes remember a coordinator that can no longer decide anything.
  if (2 * view.acceptors_heard <= view.acceptors) return "";
  for (const auto& [observer, figure] : figures.by_node("order", "coordinator")) {
    const consensus::NodeId id{static_cast<std::uint32_t>(figure)};
    if (id == consensus::kNoNode) continue;
    for (const NodeView& node : view.nodes) {
      if (node.kind != NodeKind::kAcceptor || node.id != id) continue;
      return node.presence == Presence::kDown ? "" : node.name;
    }
    return "member " + std::to_string(raw(id));
  }
  return "";
}

std::vector<Finding> judge(const ClusterView& view, const Period& period) {
  Findings findings;
  if (const auto outage = find_outage(view, period)) findings.push_back(*outage);
  const std::string cause = findings.empty() ? "" : findings.front().cause;
  // A slow command can keep this process from hearing the others.
  if (cause == "starting" || cause == "slow_command") return findings;
  if (native_load(period).timeouts_per_second != 0) {
    findings.push_back({Level::kProblem, "native_timeouts", "Commands of native clients time out.",
                        "`" + program_name() + " trace` shows where slow commands wait."});
  }
  find_faults(period.now, findings);
  find_full_stores(view, period.now, findings);
  find_absent_nodes(view, findings);
  for (const NodeView& node : view.nodes) {
    if (node.waits.empty() || node.kind == NodeKind::kProxy || cause == "majority") continue;
    findings.push_back({Level::kProblem, "waiting", node.name + " " + node.waits + "."});
  }
  find_limits(view, period, findings);
  std::ranges::stable_sort(findings, {}, &Finding::level);
  return findings;
}

}  // namespace annulus::tools
