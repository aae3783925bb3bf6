#include "node/assembly/node_log.h"

#include <algorithm>
#include <cstdio>
#include <filesystem>

#include "consensus/membership/membership.h"
#include "node/assembly/log_file.h"

namespace annulus::tools {
namespace {

/// Whether the log is of somebody who was a member and, as the log itself knows, is none any more:
/// nothing that it promised counts for anybody.
bool taken_out(const NodeSetup& setup, const consensus::RecoveredAcceptor& known) {
  if (known.configuration.empty()) return false;
  const bool spoke = known.promised != consensus::kNoBallot || !known.accepted.empty();
  if (known.incarnation != 0 && !spoke) return false;  // it still waits to be admitted
  const consensus::Configuration last = consensus::decode(known.configuration, setup.ring);
  return std::none_of(last.acceptors.begin(), last.acceptors.end(),
                      [&](const consensus::Member& each) {
                        return known.incarnation != 0 ? each.incarnation == known.incarnation
                                                      : each.id == setup.node.id;
                      });
}

}  // namespace

Result<std::unique_ptr<recovery::AcceptorLog>> open_node_log(const NodeSetup& setup,
                                                             const RecordedSettings& settings) {
  const bool joins = setup.join || setup.node.joins;
  const LogStart start = setup.bootstrap ? LogStart::kBootstrap
                         : joins         ? LogStart::kJoin
                                         : LogStart::kAgain;
  std::uint64_t initial_members = initial_members_hash(setup.ring);
  if (setup.initial_members_unknown) {
    if (const auto superblock = read_superblock(setup.node)) initial_members = superblock->members;
  }
  auto log = open_log(setup.cluster, initial_members, setup.node, start, settings);
  if (!log || !setup.join || !taken_out(setup, (*log)->recovered())) return log;
  // Nobody is a member twice: it comes again as somebody new.
  log.value().reset();
  const std::string path = log_path(setup.node);
  const std::string aside = path + ".removed";
  std::error_code failure;
  std::filesystem::rename(path, aside, failure);
  if (failure) {
    return Error{path + ": belongs to a member that was removed, and cannot be renamed (" +
                 failure.message() + "); move it away, and start the acceptor with --join again"};
  }
  std::printf(
      "%s: was removed from the cluster and joins as a new member; its old log is now %s, which "
      "you may delete\n",
      setup.node.name.c_str(), aside.c_str());
  return open_log(setup.cluster, initial_members, setup.node, LogStart::kJoin, settings);
}

}  // namespace annulus::tools
