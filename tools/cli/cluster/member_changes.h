// Has a cluster's members changed, through the acceptors that run on this machine. For the
// subcommands of `annulus cluster`.
#pragma once

#include <chrono>
#include <string>

#include "consensus/membership/membership.h"
#include "node/config.h"
#include "node/server/status/member_list.h"

namespace annulus::tools {

/// Exit status: what was asked for is not done yet.
constexpr int kNotDone = 3;

/// How long an operator waits.
class Patience {
 public:
  explicit Patience(double seconds) : seconds_(seconds) {}
  /// Sleeps until it is worth looking again. False: the time is up.
  bool wait() const;

 private:
  std::chrono::steady_clock::time_point begun_ = std::chrono::steady_clock::now();
  std::chrono::duration<double> seconds_;
};

/// As the acceptor has them that knows most; fails if none answers.
Result<MemberList> members_now(const Config& config);
/// The file's acceptor or replica of that name.
Result<const NodeConfig*> find_member(const Config& config, const std::string& name);
/// Who stands at the node's address; null: nobody.
const ListedMember* member_at(const NodeConfig& node, const MemberList& members);
const ListedReplica* replica_at(const NodeConfig& node, const MemberList& members);
/// The partitions with which a replica is admitted: all of the group that holds its own, for it
/// gets their state.
Result<consensus::PartitionMask> group_for(const Config& config, const NodeConfig& node,
                                           const MemberList& members);

std::uint64_t new_operation();
/// Asks for a change, and waits until it is in force with `members`. Returns the exit status, and
/// has printed what is wrong.
int carry_out(const Config& config, const consensus::Change& change, const Patience& patience,
              MemberList& members);
/// Asks once for a change whose request expires. Returns true when it is in force with `members`,
/// and false when the request has expired.
Result<bool> attempt_change(const Config& config, const consensus::Change& change,
                            MemberList& members);

/// Withdraws a request that waits at an acceptor of this machine. Fails if that is too late.
Status cancel_request(const Config& config, std::uint64_t operation);
/// Withdraws the requests at this machine's acceptors that would admit a node of the server.
Status cancel_admission(const Config& config, const ServerConfig& server);
/// Returns a line for each request at this machine's acceptors. Each begins with a line break.
std::string pending_request_lines(const Config& config);

}  // namespace annulus::tools
