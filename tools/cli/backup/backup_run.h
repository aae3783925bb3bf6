// Takes one backup of a running cluster, with as many attempts as that needs. `annulus backup`
// calls it once, and a continuous backup for each of its full backups. All calls block.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "dataplane/transport.h"
#include "node/config.h"

namespace annulus::tools {

struct BackupArguments {
  std::string file;
  std::string directory;
  std::uint32_t megabytes_per_second = 100;
  std::uint32_t seconds = 60;
  bool without_quorum = false;
  /// The addresses of the replicas that may be read. If it is empty, any may.
  std::vector<std::string> sources = {};
  std::string release;
  /// The calendar time minus the steady clock, if a better one is known than this machine's.
  std::optional<std::int64_t> clock_base_us = {};
};

/// Fails unless the file's cluster can be backed up while it runs, and its secret can be read.
Result<Config> load_backup_config(const std::string& file);

/// Opens links to the cluster, through `tunnel_path` if this machine runs a DPDK server, and
/// otherwise on the route to `peer` or to any node. It sets `is_hopeless` if another call would
/// fail as well.
Result<std::unique_ptr<dataplane::Transport>> open_backup_links(
    const Config& config, const std::optional<dataplane::Endpoint>& peer, const char* tunnel_path,
    bool& is_hopeless);
/// Opens such links for another command, which makes only one attempt.
Result<std::unique_ptr<dataplane::Transport>> open_tool_links(const Config& config);

/// Returns a time by which the backup's instance was decided, in microseconds since 1970.
Result<std::int64_t> take_backup(const BackupArguments& arguments);

}  // namespace annulus::tools
