// Where an acceptor's log lies, and when it is made.
#pragma once

#include <memory>
#include <optional>
#include <string>

#include "consensus/ring.h"
#include "node/config.h"
#include "recovery/log/acceptor_log.h"

namespace annulus::tools {

class RecordedSettings;
struct NodeMachine;
struct NodeSetup;

/// "DIRECTORY/acceptor.log".
std::string log_path(const NodeConfig& node);

/// Of a cluster whose acceptors are about to make their logs: notes beside each that there was none
/// yet, so that a start which ends before all are made can be made again.
Status expect_logs(const ClusterConfig& cluster);
/// This acceptor never had a log, and so never promised or voted: it may be bootstrapped, whatever
/// the others have done.
bool log_expected(const NodeConfig& node);

/// True if the acceptor has no log, or one in which it has never accepted a value.
bool log_is_unused(const NodeConfig& node);

/// The newest valid superblock of the node's log. Returns nothing if there is no log or it cannot
/// be read; open_node_log() then says why.
std::optional<recovery::Superblock> read_superblock(const NodeConfig& node);

/// The founding whose data the node's log holds. It is kNoFounding if the log is missing, empty,
/// unreadable or of another cluster.
consensus::FoundingId logged_founding(const ClusterConfig& cluster, const NodeConfig& node);

/// The members under which the acceptor has acted last. Returns nothing if those are the initial
/// ones, and in the cases in which logged_founding() finds no log.
std::optional<consensus::Configuration> logged_members(const ClusterConfig& cluster,
                                                       const NodeConfig& node);

/// How a log identifies the acceptors that the cluster was created with.
std::uint64_t initial_members_hash(const consensus::Configuration& initial_members);

/// Opens the log in the node's directory. It makes a new one for a bootstrap or a join, and sets
/// that of a removed member aside.
Result<std::unique_ptr<recovery::AcceptorLog>> open_node_log(const NodeSetup& setup,
                                                             const RecordedSettings& settings);
/// Renames the log of an acceptor that is to join as a new member, and says so with the `reason`.
Status set_log_aside(const NodeConfig& node, const std::string& reason);
/// Opens the log on NodeMachine::disk, which it takes.
Result<std::unique_ptr<recovery::AcceptorLog>> open_machine_log(const NodeSetup& setup,
                                                                NodeMachine& machine);

/// Memory of the log of `node`.
std::string log_memory_plan(const ClusterConfig& cluster, const NodeConfig& node);

}  // namespace annulus::tools
