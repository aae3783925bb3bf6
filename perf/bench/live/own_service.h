// The options with which `annulus bench load` sends a user's commands to the user's service.
#pragma once

#include <cstdint>
#include <string>

#include "node/config.h"
#include "perf/bench/live/load_target.h"
#include "perf/bench/load/own_commands.h"

namespace annulus::bench {

struct OwnServiceOptions {
  std::string writes_file;
  std::string reads_file;
  bool is_hex = false;
  std::uint32_t entity_word = 0;  // It counts from 1, and 0 means that it is not known.
};

/// Opens the files that the shape's share of reads needs.
annulus::Result<OwnCommands> open_own_commands(const OwnServiceOptions& options,
                                               const LoadShape& shape);

/// Gives this program, which lacks the code of the cluster's own services, what a client needs to
/// find the group of a command. Call it before any thread runs.
Status offer_routing(const OwnServiceOptions& options, const std::string& service,
                     const tools::ClusterConfig& cluster);

}  // namespace annulus::bench
