#include "node/server/health/node_faults.h"

#include <algorithm>
#include <utility>

#include "consensus/order_figures.h"
#include "consensus/verification/history_check.h"
#include "consensus/verification/state_comparison.h"
#include "dataplane/dpdk/dpdk.h"
#include "dataplane/link/link_counters.h"
#include "node/assembly/divergence_advice.h"
#include "node/entities/service_gauges.h"
#include "node/services.h"
#include "proxy/protocol/tls/tls_reloader.h"
#include "proxy/state/counters.h"
#include "statemachine/execution/worker_counters.h"
#include "statemachine/storage/state_auditor.h"

namespace annulus::tools {
namespace {

constexpr const char* kWrongClock =
    "this machine's clock differs from the cluster's clock by more than 10 s; synchronize it. If "
    "the clocks of all machines are right, the cluster's clock is wrong: run CONFIG SET "
    "cluster-time now";

/// The names of counters are constants, so this may be called before main().
template <typename Enum>
GaugeName counter_in(const char* stage, Enum which) {
  return {stage, dataplane::Counters<Enum>::names()[std::to_underlying(which)]};
}

const NodeFault kNodeFaults[] = {
    {kCheckpointFailingGauge,
     "the replica cannot write its checkpoint; free space on its disk or replace the disk (its log "
     "has the reason)"},
    {counter_in("worker", statemachine::WorkerCounter::kUnsavedServices),
     "the state of a service is too large for checkpoints, or cannot be copied, so restarts take "
     "ever longer; the replica's log names the service and the reason. Raise its memory_mb on all "
     "nodes, or delete some of its data"},
    {counter_in("order", consensus::OrderFigure::kLogStalledSeconds),
     "the acceptor's disk hangs: a write to the acceptor's log has not completed for seconds, so "
     "the acceptor does not vote; stop no other acceptor, and check its disk and the kernel's log "
     "(dmesg)",
     NodeFault::Kind::kHungDisk},
    {kDiskHangsGauge,
     "the node's disk hangs: no read or write has completed for seconds; check the disk and the "
     "kernel's log (dmesg)",
     NodeFault::Kind::kHungDisk},
    {kSlowLogWriteGauge,
     "the acceptor's disk is slow: most writes to its log take more than 100 ms; check what else "
     "uses the disk, the limits of its volume, and the kernel's log (dmesg)",
     NodeFault::Kind::kSlowDisk},
    {counter_in("link", dataplane::LinkCounter::kLargePacketsLostTo),
     "a peer gets this node's small packets but not its large ones, so the path's MTU is too "
     "small; raise it, or lower 'mtu' in [cluster] for all nodes and clients"},
    {counter_in("history", consensus::HistoryCounter::kConflicts),
     "an acceptor holds other commands than this node, so logs were restored from an old copy; "
     "start all acceptors, and the node that differs from the majority stops and says what to do"},
    {counter_in("history", consensus::HistoryCounter::kRefused),
     "the node has stopped, because it holds another history than the logs of a majority of the "
     "acceptors; its log says what to do"},
    {recovery::kOtherBuildGauge,
     "the replica executes nothing, because another build of the program has executed commands of "
     "your services that are in no checkpoint; start the previous build, or see the replica's log "
     "for how to confirm this one"},
    {counter_in("comparison", consensus::ComparisonCounter::kDisputed),
     "the replica has stopped answering, because its state differs from another one's and no "
     "majority has sided with it; start the replicas that are down, or choose the state to keep "
     "with "
     "`cluster keep REPLICA`"},
    {counter_in("comparison", consensus::ComparisonCounter::kDiffering),
     "the state of this replica differs from that of another one (its log names it); reset the one "
     "that has stopped for good, or that you do not keep"},
    {counter_in("comparison", consensus::ComparisonCounter::kOutvoted),
     "the replica has stopped answering, because a majority of the replicas agree on another "
     "state, or another was chosen; stop it, move its directory away and start it again"},
    {counter_in("audit", statemachine::AuditCounter::kCorrupt),
     "the replica has stopped answering, because its state does not match its own hash; check its "
     "memory and its services, then stop it, move its directory away and start it again"},
    {counter_in("order", consensus::OrderFigure::kClockSkewSeconds), kWrongClock},
    {counter_in("proxy", proxy::ProxyCounter::kClockSkewSeconds), kWrongClock},
    {counter_in("device", dataplane::DeviceCounter::kOutOfService),
     "the server's DPDK port has stopped working and is being reset; if this lasts, see the log, "
     "and restart the server or its machine"},
    {recovery::kFilesMissingGauge,
     "a file in the node's directory was deleted, moved or truncated, so a restart would not find "
     "it; keep the node running, and see in its log whether it can write the file again"},
    {kPasswordReloadFailingGauge,
     "a password file cannot be used, so the proxy keeps its previous password, and a restart may "
     "fail; its log has the reason",
     NodeFault::Kind::kWarning},
    {counter_in("tls", proxy::TlsFileCounter::kCertificateInvalid),
     "a TLS certificate has expired or is not valid yet, so clients cannot connect; replace the "
     "file that the proxy's log names, or correct this machine's clock"},
    {counter_in("tls", proxy::TlsFileCounter::kCertificateExpiring),
     "a TLS certificate expires within 7 days; replace the file that the proxy's log names",
     NodeFault::Kind::kWarning},
    {counter_in("tls", proxy::TlsFileCounter::kReloadFailing),
     "the TLS files cannot be used, so the proxy keeps its previous certificate, and a restart may "
     "fail; its log has the reason",
     NodeFault::Kind::kWarning},
    {kParkedTimersGauge,
     "timers of an entity service have failed, and are parked until they succeed; the replica's "
     "log names one and its error. Correct the entity's data or on_timer(), or cancel the timer",
     NodeFault::Kind::kService},
    {kTimersLackMemoryGauge,
     "due timers of an entity service wait for memory, and their entities take only writes that "
     "remove data; remove some, or raise the service's memory_mb",
     NodeFault::Kind::kService},
};

}  // namespace

std::span<const NodeFault> node_faults() { return kNodeFaults; }

const NodeFault* find_node_fault(const std::string& key) {
  const NodeFault* const found = std::ranges::find(kNodeFaults, key, &NodeFault::key);
  return found != std::end(kNodeFaults) ? found : nullptr;
}

std::string fault_sentence(const std::string& key) {
  const NodeFault* const fault = find_node_fault(key);
  if (fault == nullptr) return "the node reports the fault '" + key + "'; see its log";
  const bool has_diverged = key.starts_with("comparison.");
  return fault->sentence + (has_diverged ? divergence_advice(service_names()) : "");
}

}  // namespace annulus::tools
