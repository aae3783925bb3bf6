// Turns the addition, removal or replacement of a server into changes of single members. It leaves
// out those that are done, so an interrupted command can be repeated.
#pragma once

#include <string>
#include <vector>

#include "tools/cli/cluster/member_changes.h"

namespace annulus::tools {

/// The names of two servers, or of two nodes. One is empty unless it is a replacement.
struct Succession {
  consensus::ChangeVerb verb() const {
    if (leaving.empty()) return consensus::ChangeVerb::kAdd;
    return joining.empty() ? consensus::ChangeVerb::kRemove : consensus::ChangeVerb::kReplace;
  }

  std::string leaving;
  std::string joining;
};

/// Fails unless `name` is empty or a server of the file.
Status expect_server(const Config& config, const std::string& name);

/// Fails if the file lacks a member. A new table could then repeat its name and ids.
Status expect_current_file(const Config& config, const MemberList& members);

/// Fails if the server or node that leaves is the only acceptor, or the only replica of its group.
/// Its successor would have nobody to learn from.
Status expect_replaceable(const Config& config, const Succession& names, const MemberList& members);

/// Whether a standby that is down might know none of the acceptors that remain without `leaving`.
bool may_lose_standbys(const Config& config, const std::string& leaving, const MemberList& members);

/// Returns the changes of nodes that remain. Acceptors come last, because the command may be
/// talking to the cluster through the one that leaves.
Result<std::vector<Succession>> plan_server_change(const Config& config, const Succession& servers,
                                                   const MemberList& members);

/// Waits until all joining nodes answer, since a change for a node that does not run would block
/// later ones. It tells the operator how to start `server`. Returns false if the time is up.
bool await_joining_nodes(const Config& config, const std::string& server,
                         const std::vector<Succession>& steps, const Patience& patience);

/// Deletes the table of a server that is no longer a member, and tells the operator to stop it.
void forget_server(const Config& config, const ServerConfig& server);

}  // namespace annulus::tools
