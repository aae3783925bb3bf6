#include "node/server/stored_data.h"

#include <algorithm>
#include <filesystem>
#include <vector>

#include "node/assembly/log_file.h"
#include "node/assembly/node_checkpoint.h"

namespace annulus::tools {
namespace {

using consensus::FoundingId;
using consensus::kNoFounding;

FoundingId founding_stored_by(const ClusterConfig& cluster, const NodeConfig& node) {
  if (cluster.durability != Durability::kDisk || node.directory.empty()) return kNoFounding;
  return node.kind == NodeKind::kAcceptor ? logged_founding(cluster, node)
                                          : checkpointed_founding(cluster, node);
}

std::filesystem::path full_directory(const NodeConfig& node) {
  std::error_code ignored;
  const auto path = std::filesystem::absolute(node.directory, ignored).lexically_normal();
  return path.has_filename() ? path : path.parent_path();
}

/// Returns the node's directory, those within it and those beside it, each as a node of that kind.
std::vector<NodeConfig> directories_near(const NodeConfig& node) {
  if (node.directory.empty()) return {};
  std::error_code failure;
  const std::filesystem::path own = full_directory(node);
  std::vector<NodeConfig> found;
  for (const std::filesystem::path& parent : {own.parent_path(), own}) {
    for (std::filesystem::directory_iterator each(parent, failure), end; !failure && each != end;
         each.increment(failure)) {
      std::error_code ignored;
      if (each->is_directory(ignored)) found.emplace_back(node).directory = each->path();
    }
  }
  return found;
}

/// Returns the other acceptor whose log lies in the directory of `place`, unless the file gives
/// that acceptor the same disk. Returns null if there is none.
const NodeConfig* misplaced_owner(const ClusterConfig& cluster, const NodeConfig& own,
                                  const NodeConfig& place) {
  if (logged_founding(cluster, place) == kNoFounding) return nullptr;
  const auto log = read_superblock(place);
  const auto owner = std::ranges::find_if(cluster.nodes, [&](const NodeConfig& each) {
    return log && raw(each.id) == log->header.node;
  });
  if (owner == cluster.nodes.end() || owner->id == own.id) return nullptr;
  std::error_code failure;
  const bool shares_disk =
      on_same_machine(own, *owner) &&
      std::filesystem::equivalent(full_directory(place).parent_path(),
                                  full_directory(*owner).parent_path(), failure);
  return shares_disk ? nullptr : &*owner;
}

}  // namespace

FoundingId founding_on_disk(const ClusterConfig& cluster, const Server& server,
                            const NodeConfig& node) {
  if (node.kind == NodeKind::kProxy) return kNoFounding;
  FoundingId founding = founding_stored_by(cluster, node);
  for (const NodeConfig& other : server.nodes) {
    if (founding == kNoFounding) founding = founding_stored_by(cluster, other);
  }
  return founding;
}

std::string find_data_nearby(const ClusterConfig& cluster, const Server& server,
                             consensus::Instance restored) {
  for (const NodeConfig& node : server.nodes) {
    for (const NodeConfig& place : directories_near(node)) {
      if (logged_founding(cluster, place) != kNoFounding ||
          checkpointed_founding(cluster, place, restored) != kNoFounding) {
        return place.directory;
      }
    }
  }
  return "";
}

Status expect_own_disks(const ClusterConfig& cluster, const Server& server) {
  if (cluster.durability != Durability::kDisk) return {};
  for (const NodeConfig& node : server.nodes) {
    std::error_code failure;
    if (node.kind != NodeKind::kAcceptor || node.joins ||
        std::filesystem::exists(log_path(node), failure)) {
      continue;
    }
    std::vector<std::string> findings;
    for (const NodeConfig& place : directories_near(node)) {
      const NodeConfig* const owner = misplaced_owner(cluster, node, place);
      if (owner != nullptr) findings.push_back(place.directory + " holds that of " + owner->name);
    }
    // A directory with the logs of several other servers is shared storage, and nobody's disk.
    if (findings.size() != 1) continue;
    return Error{node.name + " has no log, but " + findings.front() +
                 ", so this seems to be the disk of another server. Give each server its own disk. "
                 "If that directory is only a leftover, move it to another place"};
  }
  return {};
}

}  // namespace annulus::tools
