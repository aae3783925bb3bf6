#include "node/server/node_start.h"

#include <algorithm>
#include <cstdio>
#include <filesystem>
#include <thread>

#include "consensus/membership/candidate.h"
#include "dataplane/random_epoch.h"
#include "node/assembly/log_file.h"
#include "node/assembly/member_addresses.h"
#include "node/assembly/node_checkpoint.h"
#include "node/assembly/restore.h"
#include "node/assembly/version_support.h"
#include "node/server/automatic_start.h"
#include "node/server/founding_files.h"
#include "node/server/founding_mark.h"
#include "node/server/node_members.h"
#include "node/server/old_level_check.h"
#include "node/server/process/exit_status.h"
#include "node/server/reporter/own_status.h"
#include "node/server/stored_data.h"

namespace annulus::tools {
namespace {

/// Sleeps between two polls. Returns false if the start is to be given up.
bool pause_unless_cancelled(const NodeContext& context) {
  std::this_thread::sleep_for(std::chrono::milliseconds(1));
  return !context.cancelled.load(std::memory_order_relaxed);
}

/// A log that cannot be reached, such as a link to a missing disk, does not count as absent.
bool lacks_log(const NodeConfig& acceptor) {
  std::error_code failure;
  return std::filesystem::symlink_status(log_path(acceptor), failure).type() ==
         std::filesystem::file_type::not_found;
}

/// Settles how an acceptor's log is to be opened. Returns false if the start was cancelled.
Result<bool> prepare_for_log(NodeContext& context) {
  const NodeConfig& node = context.node;
  // The list of founders spares a log the FoundingCheck, so a new log must not inherit it.
  if (lacks_log(node) || (context.flags.bootstrap && log_is_unused(node))) {
    if (Status erased = erase_founders(node); !erased) return erased.error();
  }
  if (!context.flags.automatic || context.flags.join || node.joins || !lacks_log(node)) return true;
  return choose_bootstrap_or_join(context);
}

/// Whether the node would vote as an initial member without a record of having done so before. With
/// a log the flags do not matter, because the start that made it may have ended during the check.
bool is_empty_founder(const NodeContext& context, Node& node) {
  const consensus::AcceptorNode* const stage = node.acceptor();
  if (stage == nullptr) return false;
  if (context.config.cluster.durability == Durability::kMemory) return context.flags.bootstrap;
  return stage->acceptor().promised() == consensus::kNoBallot && log_is_unused(context.node);
}

/// A command with --bootstrap may be repeated after it has made the acceptor join.
void resume_joining(NodeContext& context) {
  if (!context.flags.bootstrap || context.node.kind != NodeKind::kAcceptor || context.node.joins ||
      context.config.cluster.durability != Durability::kDisk) {
    return;
  }
  const std::optional<recovery::Superblock> log = read_superblock(context.node);
  if (!log || log->incarnation == 0) return;
  context.flags.bootstrap = false;
  std::printf("%s: its log was made to join an existing cluster, so --bootstrap is ignored\n",
              context.node.name.c_str());
}

/// Waits until the cluster has a place for a replica that is new to it: then `ring` are the
/// members, and `node` has the id that they gave it. False if the process is to stop first.
Result<bool> find_place(NodeContext& context) {
  NodeConfig& node = context.node;
  consensus::Configuration& ring = context.ring;
  const Config& config = context.config;
  // A replica that starts again within its process has its assigned id already.
  const NodeConfig& table = *config.cluster.find(node.name);
  const std::uint64_t incarnation =
      consensus::make_incarnation(table.id, static_cast<std::uint32_t>(dataplane::random_epoch()));
  std::vector<dataplane::Endpoint> acceptors;
  for (const NodeConfig& each : config.cluster.nodes) {
    if (each.kind == NodeKind::kAcceptor) acceptors.push_back(each.address);
  }
  const consensus::PortIdentity identity{
      .cluster = config.cluster.id,
      .epoch = incarnation,
      .handshake = &context.handshake,
      .support = version_support(offered_versions(config.cluster.services))};
  consensus::ReplicaCandidate candidate(identity, ring, std::move(acceptors), node.address,
                                        incarnation, *context.transport);
  dataplane::TscClock clock;
  context.handshake.publish(joining_replica_status(config.cluster, node));
  auto told = consensus::Standing::kMember;
  bool warned = false;
  for (const Nanos begun = clock.now(); pause_unless_cancelled(context);) {
    const Nanos now = clock.now();
    candidate.poll(now);
    context.transport->flush(now);
    context.peers.hear();
    if (!context.peers.expect_same_settings()) break;
    if (const auto refusal = candidate.refusal()) {
      return Error{node.name + " cannot join, because the cluster " + *refusal};
    }
    if (const auto place = candidate.admitted()) {
      ring = candidate.configuration();
      node.id = ring.learners[*place].id;
      tell_standing(node.name, consensus::Standing::kMember, told);
      return true;
    }
    warned = warned || warn_if_misplaced(table, candidate.configuration());
    // A restarted member learns at once that it is a member, so only a longer wait is reported.
    if (now - begun > 100 * kMillisecond) {
      tell_standing(node.name, consensus::Standing::kJoining, told);
      context.waited_for_admission.store(true, std::memory_order_relaxed);
    }
  }
  return false;
}

Result<std::unique_ptr<Node>> make_from(NodeContext& context, Services& services) {
  const ProcessConfig& process = context.config.process;
  std::vector<dataplane::Transport*> thread_transports;
  for (const auto& each : context.thread_transports) thread_transports.push_back(each.get());
  return make_node({.cluster = context.config.cluster,
                    .ring = context.ring,
                    .node = context.node,
                    .transport = *context.transport,
                    .bootstrap = context.flags.bootstrap,
                    .join = context.flags.join,
                    .workers = workers_of(process, context.node),
                    .process = process,
                    .handshake = &context.handshake,
                    .initial_members_unknown = context.initial_members_unknown,
                    .start_from = context.start_from,
                    .restore = context.flags.restore,
                    .feeds = context.channels.feeds,
                    .thread_transports = thread_transports,
                    .local_replies = context.channels.replies,
                    .local_reads = context.channels.reads,
                    .founding = context.founding},
                   [&] { return std::move(services); });
}

}  // namespace

StartFlags flags_for(const ClusterConfig& cluster, const Server& server, const NodeConfig& node,
                     StartFlags given) {
  if (given.automatic && cluster.durability == Durability::kDisk &&
      std::ranges::any_of(server.nodes, [](const NodeConfig& each) {
        return each.kind == NodeKind::kAcceptor && lacks_log(each);
      })) {
    const bool has_checkpoint = std::ranges::any_of(server.nodes, [](const NodeConfig& each) {
      return each.kind == NodeKind::kReplica && !each.directory.empty() &&
             !checkpoint_is_unused(each);
    });
    if (has_checkpoint && raw(given.restored) == 0) {
      given.data_found = "a replica of this server has data";
    } else if (const std::string place = find_data_nearby(cluster, server, given.restored);
               !place.empty()) {
      given.data_found = place + " holds data of this cluster";
    }
    given.bootstrap = node.kind == NodeKind::kReplica;
  }
  if (node.kind == NodeKind::kAcceptor) return given;
  if (node.kind == NodeKind::kReplica && !node.joins && !given.restore.empty()) {
    return {.restore = given.restore};
  }
  const bool records = node.kind == NodeKind::kReplica && cluster.durability == Durability::kDisk &&
                       !node.directory.empty();
  // Without an acceptor, nothing here tells whether the cluster has data.
  if (!given.bootstrap || !records || !server.has(NodeKind::kAcceptor)) return {};
  const bool logs_unused = std::ranges::all_of(server.nodes, [](const NodeConfig& each) {
    return each.kind != NodeKind::kAcceptor || log_is_unused(each);
  });
  return {.bootstrap = logs_unused && checkpoint_is_unused(node)};
}

NodeContext::NodeContext(const Config& file, NodeConfig listed,
                         std::unique_ptr<dataplane::Transport> opened, StartFlags given)
    : config(file),
      node(std::move(listed)),
      transport(std::move(opened)),
      flags(std::move(given)),
      ring(node.kind == NodeKind::kProxy || node.standby ? client_configuration(config.cluster)
                                                         : ring_configuration(config.cluster)),
      handshake(shared_settings(config.cluster)),
      peers(config, node, handshake) {}

Result<std::unique_ptr<Node>> start_node(NodeContext& context, Services services) {
  if (!context.flags.restore.empty()) {
    const auto backup = recovery::Backup::open(context.flags.restore);
    if (!backup) return backup.error();
    auto first = first_configuration(context.config.cluster, *backup);
    if (!first) return first.error();
    if (context.node.kind == NodeKind::kAcceptor) context.ring = std::move(first).value();
  }
  if (Status same = expect_same_founding(context); !same) return same.error();
  resume_joining(context);
  const ClusterConfig& cluster = context.config.cluster;
  const bool has_log =
      context.node.kind == NodeKind::kAcceptor && cluster.durability == Durability::kDisk;
  if (has_log) {
    const Result<bool> is_prepared = prepare_for_log(context);
    if (!is_prepared) return is_prepared.error();
    if (!*is_prepared) return std::unique_ptr<Node>();
  }
  choose_members(context);
  const Result<bool> may_open = expect_no_older_node(context);
  if (!may_open) return may_open.error();
  if (!*may_open) return std::unique_ptr<Node>();
  if (context.node.kind == NodeKind::kReplica && context.node.joins) {
    const Result<bool> is_admitted = find_place(context);
    if (!is_admitted) return is_admitted.error();
    if (!*is_admitted) {
      if (Status same = context.peers.expect_same_settings(); !same) return same.error();
      return std::unique_ptr<Node>();
    }
  }
  const bool has_never_run = !context.node.directory.empty() && log_expected(context.node);
  auto made = make_from(context, services);
  if (!made) return made;
  std::optional<consensus::Founders> founders;
  if (has_log) {
    // With its token, an acceptor that loses only its log would pass for a late founder.
    if (Status erased = erase_token(context.node); !erased) return erased.error();
    if (Status erased = erase_founding_permit(context.node); !erased) return erased.error();
    founders = read_founders(context.node, cluster.id);
    if (founders) (*made)->acceptor()->admission().history().set_founders(*founders);
  }
  context.needs_founding_check = !has_never_run && !founders && is_empty_founder(context, **made);
  return made;
}

void note_founding(NodeContext& context, const consensus::AcceptorNode& acceptor) {
  if (context.is_marked || context.config.cluster.durability != Durability::kDisk) return;
  // The first value of a new cluster sets its feature level, which begins the second epoch.
  const bool exists = context.founding != consensus::kNoFounding ||
                      consensus::decode(acceptor.board().read(), context.ring).epoch > 1;
  if (!exists) return;
  context.is_marked = true;
  mark_as_founded(context.config, context.node);
}

Status prepare_to_join(NodeContext& context) {
  const StartFlags given = std::exchange(context.flags, {.join = true});
  context.ring = ring_configuration(context.config.cluster);
  context.initial_members_unknown = false;
  if (context.config.cluster.durability == Durability::kMemory) {
    print_error(context.node.name + ": took part in this cluster before, so " +
                (given.restore.empty() ? "--bootstrap" : "--restore") +
                " is ignored: remove it from the command that starts this node");
    return {};
  }
  std::printf("%s: its log is empty but the cluster exists, so %sit joins as a new member\n",
              context.node.name.c_str(), given.bootstrap ? "--bootstrap is ignored and " : "");
  const std::string path = log_path(context.node);
  std::error_code failure;
  std::filesystem::remove(path, failure);
  if (!failure) return {};
  return Error{path + ": holds no votes, but cannot be deleted (" + failure.message() +
               "); move it away, and start the acceptor with --join"};
}

bool will_rejoin(const NodeContext& context, const consensus::AcceptorNode& removed) {
  if (!context.flags.automatic || context.config.cluster.durability != Durability::kDisk) {
    return false;
  }
  const auto acceptors = consensus::decode(removed.board().read(), context.ring).acceptors;
  return std::ranges::count(acceptors, context.node.address, &consensus::Member::endpoint) != 0;
}

void prepare_to_rejoin(NodeContext& context) {
  context.flags = {.join = true};
  context.ring = ring_configuration(context.config.cluster);
  context.initial_members_unknown = false;
  std::printf("%s: was replaced while its server ran without this disk, so it joins again\n",
              context.node.name.c_str());
}

Status prepare_to_replace_copy(NodeContext& context) {
  context.flags = {.join = true, .automatic = context.flags.automatic};
  context.ring = ring_configuration(context.config.cluster);
  context.initial_members_unknown = false;
  return set_log_aside(context.node, "has a copied log that a silent member cannot vouch for,");
}

void tell_standing(const std::string& name, consensus::Standing now, consensus::Standing& told) {
  if (now == told) return;
  told = now;
  const char* text = "is a member of the cluster";
  switch (now) {
    case consensus::Standing::kMember:
      break;
    case consensus::Standing::kJoining:
      text = "waits to be admitted";
      break;
    case consensus::Standing::kRemoved:
      text = "was removed from the cluster, and no longer takes part";
      break;
    case consensus::Standing::kMajorityLost:
      text =
          "too many acceptors have lost their votes, so nothing can be decided. Keep the replicas "
          "running, and see \"Losing a majority\" in the manual";
      break;
  }
  std::printf("%s: %s\n", name.c_str(), text);
  std::fflush(stdout);
}

}  // namespace annulus::tools
