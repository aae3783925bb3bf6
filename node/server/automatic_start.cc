#include "node/server/automatic_start.h"

#include <cstdio>
#include <thread>

#include "consensus/stages/founding_node.h"
#include "dataplane/random_epoch.h"
#include "node/assembly/restore.h"
#include "node/config/initial_members.h"
#include "node/server/folder_backup.h"
#include "node/server/founding_files.h"
#include "node/server/founding_mark.h"
#include "node/server/reporter/own_status.h"

namespace annulus::tools {
namespace {

/// Servers that are started together have created their cluster before the first report.
constexpr Nanos kFirstWaitReportAfter = consensus::FoundingOptions{}.quiet_period + kSecond;
constexpr Nanos kWaitReportEvery = 500 * kMillisecond;
/// A cluster is restored after a disaster, which some of its servers may not have survived.
constexpr Nanos kRestoredMajorityWaits = 10 * kSecond;

/// Returns "" if nothing on this machine forbids a new cluster.
std::string reason_not_to_create(const NodeContext& context) {
  const ClusterConfig& cluster = context.config.cluster;
  if (!context.flags.data_found.empty()) return context.flags.data_found;
  if (has_joiners(cluster)) return "the configuration has members with joins = true";
  if (is_restored_id(cluster.id) && raw(context.flags.restored) == 0) {
    return "the cluster's id is that of a restored backup, and there is no copy of that in " +
           folder_backup_path(context.config);
  }
  if (check_initial_members(cluster)) return founding_mark_objection(context.config, context.node);
  return "the configuration cannot begin one, as `config check` explains";
}

std::string server_name_at(const ClusterConfig& cluster, const dataplane::Endpoint& address) {
  const auto node = std::ranges::find(cluster.nodes, address, &NodeConfig::address);
  if (node == cluster.nodes.end()) return dataplane::to_string(address);
  const ServerConfig* const server = cluster.server_of(node->name);
  return server != nullptr ? server->name : node->name;
}

std::string describe_founding_wait(const NodeContext& context, const consensus::FoundingNode& stage,
                                   std::string reason, Nanos now) {
  const ClusterConfig& cluster = context.config.cluster;
  if (const auto holder = stage.node_with_data(now); holder && reason.empty()) {
    reason = server_name_at(cluster, *holder) + " has data";
  }
  const consensus::AcceptorSet awaited = stage.founding().awaited(now);
  std::string names;
  for (const NodeConfig& node : cluster.nodes) {
    if (node.kind != NodeKind::kAcceptor || node.id == context.node.id) continue;
    const auto place = context.ring.acceptor_index(node.id);
    if (reason.empty() && place && !contains(awaited, *place)) continue;
    names += (names.empty() ? "" : ", ") + server_name_at(cluster, node.address);
  }
  const std::string start = "has an empty disk, and waits for ";
  if (!reason.empty()) {
    return start + "an acceptor that has its log" + (names.empty() ? "" : " (" + names + ")") +
           ". It creates no cluster, because " + reason +
           "; see \"Starting a server\" in the manual";
  }
  return start + (names.empty() ? "any node with data" : names) +
         (is_restored_id(cluster.id)
              ? ". A restored cluster begins 10 s after most of its founders run with --auto and "
                "reach each other. If too many are lost, restore the backup onto other hosts"
              : ". A cluster is created only when all its founders run with --auto, reach each "
                "other and are empty");
}

consensus::FoundingNodeOptions founding_options(NodeContext& context, std::uint64_t token,
                                                bool may_create) {
  const ClusterConfig& cluster = context.config.cluster;
  consensus::FoundingNodeOptions options{
      .identity = {.cluster = cluster.id,
                   .epoch = dataplane::random_epoch(),
                   .handshake = &context.handshake},
      .founding = {.self = context.node.id,
                   .token = token,
                   .settings = consensus::fingerprint(context.ring, fingerprint(cluster)),
                   .may_create = may_create},
      .acceptors = {},
      .first = context.flags.restored + 1};
  if (is_restored_id(cluster.id)) options.founding.majority_waits = kRestoredMajorityWaits;
  for (const NodeConfig& node : cluster.nodes) {
    if (node.kind != NodeKind::kAcceptor || node.id == context.node.id) continue;
    options.acceptors.push_back(node.address);
  }
  return options;
}

void print_founding_step(const NodeConfig& node, const std::string& text) {
  std::printf("%s: %s\n", node.name.c_str(), text.c_str());
  std::fflush(stdout);
}

}  // namespace

Result<bool> choose_bootstrap_or_join(NodeContext& context) {
  using enum consensus::Founding::Verdict;
  const NodeConfig& node = context.node;
  const Result<std::uint64_t> token = ensure_token(node);
  if (!token) return token.error();
  const std::string reason = reason_not_to_create(context);
  dataplane::TscClock clock;
  consensus::FoundingNode stage(founding_options(context, *token, reason.empty()), context.ring,
                                *context.transport, clock.now());
  const consensus::Founding& founding = stage.founding();
  std::string reported = "has an empty disk, and asks whether the cluster exists";
  context.handshake.publish(candidate_status(node, reported));
  for (Nanos report_at = clock.now() + kFirstWaitReportAfter; founding.verdict() == kWait;) {
    if (context.cancelled.load(std::memory_order_relaxed)) return false;
    const Nanos now = clock.now();
    if (now >= report_at) {
      report_at = now + kWaitReportEvery;
      context.waited_for_admission.store(true, std::memory_order_relaxed);
      const std::string wait = describe_founding_wait(context, stage, reason, now);
      context.handshake.publish(candidate_status(node, wait));
      if (std::exchange(reported, wait) != wait) print_founding_step(node, wait);
    }
    if (stage.poll(now, 1).work == 0) std::this_thread::sleep_for(std::chrono::milliseconds(2));
    context.peers.hear();
  }
  // If the log cannot be made, that is a failed start, which ends the process.
  context.waited_for_admission.store(false, std::memory_order_relaxed);
  if (founding.verdict() == kJoin) {
    print_founding_step(node,
                        "its disk is empty but the cluster exists, so it joins as a new member");
    context.flags.join = true;
    return true;
  }
  const Status written = write_founders(node, context.config.cluster.id, founding.founders());
  if (!written) return written.error();
  print_founding_step(node, "is a founder of the cluster, whose disks were all empty");
  if (!is_restored_id(context.config.cluster.id)) {
    context.flags.bootstrap = true;
  } else if (const Status restored = restore_founder(context.config, node); !restored) {
    return restored.error();
  }
  return true;
}

}  // namespace annulus::tools
