// Connects the members of a cluster on disk with their tables in the configuration file, which has
// the last word on their addresses. An acceptor does this each time it starts. A standby has no log
// with the members, and so keeps a list of the acceptors.
#pragma once

#include <string>

#include "consensus/acceptor/log.h"
#include "consensus/membership/address_book.h"
#include "dataplane/result.h"
#include "node/config.h"

namespace annulus::tools {

/// The end of every message about a node that runs at another address than the cluster expects.
constexpr const char* kHowAddressesChange =
    "To change addresses, stop all nodes, put the new addresses into the file on every machine, "
    "and "
    "start the nodes again; see \"Changing addresses\" in the manual";

/// The tables of the file's acceptors and replicas.
std::vector<consensus::AddressBook::Table> member_tables(const ClusterConfig& cluster);

/// The address book of the acceptor `node`, whose log holds `known`. Members that an earlier
/// release admitted name no table. They are recognized by their addresses, which is recorded in the
/// acceptor's directory for later starts. Fails if the acceptor itself cannot be recognized.
Result<consensus::AddressBook> load_address_book(const ClusterConfig& cluster,
                                                 const NodeConfig& node,
                                                 const consensus::RecoveredAcceptor& known);

/// Returns the acceptors that a standby has recorded in its directory. Its file may lack them.
std::vector<consensus::Member> remembered_acceptors(const ClusterConfig& cluster,
                                                    const NodeConfig& standby);
/// Records the acceptors of `members` there, unless they are recorded already.
Status remember_acceptors(const ClusterConfig& cluster, const NodeConfig& standby,
                          const consensus::Configuration& members);

/// Prints a warning and returns true if `members` have the node of this table at another address.
bool warn_if_misplaced(const NodeConfig& node, const consensus::Configuration& members);

}  // namespace annulus::tools
