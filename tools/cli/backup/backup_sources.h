// Chooses the replicas that a backup reads, from what the nodes of a cluster say about themselves.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "node/server/survey/cluster_answers.h"
#include "recovery/backup/program_build.h"

namespace annulus::tools {

struct BackupSource {
  std::string name;  // for messages
  dataplane::Endpoint address;
  consensus::PartitionMask partitions{};
  consensus::Instance position{};  // It has executed at least so much.
  bool has_disk = false;           // Otherwise it builds the checkpoint in memory.
  std::string shortage = {};       // It says why the checkpoint would not fit there, or is empty.
  std::optional<recovery::ProgramBuild> build = {};  // see NodeStatus::build
};

struct BackupPlan {
  /// One of each group, so that they hold each partition once.
  std::vector<BackupSource> sources;
  /// They are to order the marker. There are none for a backup without a quorum.
  std::vector<dataplane::Endpoint> acceptors;
};

/// By address: the replica with the lowest number is preferred, and the default is 0.
using SourceRanks = std::map<std::string, int>;

/// Fails with what the cluster lacks at the moment. `without_quorum` applies only if there is none.
Result<BackupPlan> plan_backup(const ClusterConfig& cluster, const ClusterAnswers& answers,
                               const SourceRanks& ranks, bool without_quorum);

/// Returns the replicas that have their whole state.
std::vector<BackupSource> whole_replicas(const ClusterConfig& cluster,
                                         const ClusterAnswers& answers);
/// Returns each of their builds once.
std::vector<recovery::ProgramBuild> builds_of(const std::vector<BackupSource>& replicas);

/// Whether a majority of the acceptors has answered, and has its votes.
bool has_quorum(const ClusterAnswers& answers);
/// Whether the replica has answered, and has its whole state.
bool is_whole(const ClusterConfig& cluster, const ClusterAnswers& answers,
              const BackupSource& replica);

}  // namespace annulus::tools
