#include "node/server/health/node_faults.h"

#include "node/assembly/divergence_advice.h"
#include "node/services.h"

namespace annulus::tools {
namespace {

constexpr const char* kWrongClock =
    "this machine's clock differs from the cluster's clock by more than 10 s; synchronize it. If "
    "the clocks of all machines are right, the cluster's clock is wrong: run CONFIG SET "
    "cluster-time now";

constexpr NodeFault kNodeFaults[] = {
    {"cluster", "checkpoint_failing",
     "the replica cannot write its checkpoint; free space on its disk or replace the disk (its log "
     "has the reason)"},
    {"worker", "unsaved_services",
     "the state of a service is too large for checkpoints, or cannot be copied, so restarts take "
     "ever longer; the replica's log names the service and the reason. Raise its memory_mb on all "
     "nodes, or delete some of its data"},
    {"order", "log_stalled_seconds",
     "the acceptor's disk hangs: a write to the acceptor's log has not completed for seconds, so "
     "the acceptor does not vote; stop no other acceptor, and check its disk and the kernel's log "
     "(dmesg)"},
    {"cluster", "disk_hangs",
     "the node's disk hangs: no read or write has completed for seconds; check the disk and the "
     "kernel's log (dmesg)"},
    {"cluster", "slow_log_write_ms",
     "the acceptor's disk is slow: most writes to its log take more than 100 ms; check what else "
     "uses the disk, the limits of its volume, and the kernel's log (dmesg)"},
    {"link", "large_packets_lost_to",
     "a peer gets this node's small packets but not its large ones, so the path's MTU is too "
     "small; raise it, or lower 'mtu' in [cluster] for all nodes and clients"},
    {"history", "conflicts",
     "an acceptor holds other commands than this node, so logs were restored from an old copy; "
     "start all acceptors, and the node that differs from the majority stops and says what to do"},
    {"history", "refused",
     "the node has stopped, because it holds another history than the logs of a majority of the "
     "acceptors; its log says what to do"},
    {"checkpoint", "other_build",
     "the replica executes nothing, because another build of the program has executed commands of "
     "your services that are in no checkpoint; start the previous build, or see the replica's log "
     "for how to confirm this one"},
    {"comparison", "disputed",
     "the replica has stopped answering, because its state differs from another one's and no "
     "majority has sided with it; start the replicas that are down, or choose the state to keep "
     "with "
     "`cluster keep REPLICA`"},
    {"comparison", "differing",
     "the state of this replica differs from that of another one (its log names it); reset the one "
     "that has stopped for good, or that you do not keep"},
    {"comparison", "outvoted",
     "the replica has stopped answering, because a majority of the replicas agree on another "
     "state, or another was chosen; stop it, move its directory away and start it again"},
    {"audit", "corrupt",
     "the replica has stopped answering, because its state does not match its own hash; check its "
     "memory and its services, then stop it, move its directory away and start it again"},
    {"order", "clock_skew_seconds", kWrongClock},
    {"proxy", "clock_skew_seconds", kWrongClock},
    {"device", "out_of_service",
     "the server's DPDK port has stopped working and is being reset; if this lasts, see the log, "
     "and restart the server or its machine"},
    {"storage", "files_missing",
     "a file in the node's directory was deleted, moved or truncated, so a restart would not find "
     "it; keep the node running, and see in its log whether it can write the file again"},
    {"proxy", "password_reload_failing",
     "a password file cannot be used, so the proxy keeps its previous password, and a restart may "
     "fail; its log has the reason",
     true},
    {"tls", "certificate_invalid",
     "a TLS certificate has expired or is not valid yet, so clients cannot connect; replace the "
     "file that the proxy's log names, or correct this machine's clock"},
    {"tls", "certificate_expiring",
     "a TLS certificate expires within 7 days; replace the file that the proxy's log names", true},
    {"tls", "reload_failing",
     "the TLS files cannot be used, so the proxy keeps its previous certificate, and a restart may "
     "fail; its log has the reason",
     true},
};

}  // namespace

std::span<const NodeFault> node_faults() { return kNodeFaults; }

std::string fault_sentence(const std::string& key) {
  for (const NodeFault& fault : kNodeFaults) {
    if (fault.key() != key) continue;
    const bool has_diverged = key.starts_with("comparison.");
    return fault.sentence + (has_diverged ? divergence_advice(service_names()) : "");
  }
  return "the node reports the fault '" + key + "'; see its log";
}

}  // namespace annulus::tools
