// Judges whether the standbys at a second site could take over now. `cluster status`, a promotion
// and every operation that could leave them useless go by this judgement. Each standby applies its
// first part to itself, for the alert.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "node/config/restored_config.h"
#include "node/server/status/cluster_report.h"
#include "node/server/survey/cluster_answers.h"

namespace annulus::tools {

/// Completes the sentence "The standby ..." with why it could not be promoted, or returns "". Once
/// the first site is lost, a standby need not be able to follow it.
std::string standby_obstacle(const NodeStatus& told, bool first_site_runs);
consensus::PartitionMask standby_partitions(const ClusterConfig& cluster, const NodeStatus& told);

/// Puts the standbys among the nodes, and the acceptors that those of this machine remember.
Config with_both_sites(const Config& config);
inline ClusterAnswers ask_both_sites(const Config& config) {
  return ask_cluster(with_both_sites(config));
}

/// Turns the report of a promotable standby into what it would be after some operation.
using StandbyChange = std::function<void(StandbyReport&)>;
/// The replicas that hold `joined` take `moved` over. If it is empty, new ones do.
StandbyChange after_move(consensus::PartitionMask moved, consensus::PartitionMask joined = {});

/// `answers` are those of ask_both_sites().
SecondSite judge_second_site(const Config& config, const ClusterAnswers& answers,
                             const StandbyChange& change = {});

/// The standbys that become the new cluster's servers. Those that answer come first.
std::vector<NewServer> promoted_servers(const ClusterConfig& cluster, const SecondSite& site);
/// Returns the file that they would run with, in the place of the present one.
Result<RestoredFile> plan_promotion(const Config& config, const SecondSite& site);

/// Judges the second site until it could take over, or the time is up.
SecondSite await_second_site(const Config& config, double seconds,
                             const StandbyChange& change = {});

constexpr const char* kIgnoreStandbysFlag = "--ignore-standbys";
/// Fails if the file has standbys that could not take over after `operation`, such as "the split".
/// With `is_ignored`, it only warns.
Status expect_second_site(const Config& config, const std::string& operation, bool is_ignored,
                          const StandbyChange& change = {});

}  // namespace annulus::tools
