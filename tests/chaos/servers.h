// The processes of a chaos run: three servers that are laid out like the reference cluster, and
// their hub. Nothing here waits for them, so that the load can continue.
#pragma once

#include <map>
#include <set>

#include "tests/chaos/clocks.h"
#include "tests/chaos/faulty_file.h"
#include "tests/chaos/network.h"
#include "tools/cli/dev/process_cluster.h"

namespace annulus::chaos {

class Servers {
 public:
  Servers(const RunOptions& options, const Network& network)
      : options_(options),
        network_(network),
        clocks_(options.directory),
        family_(options.directory, SIGKILL) {}

  /// Writes the configuration and starts the hub. It removes from `settings` what the machine or
  /// the transport cannot provide.
  Status prepare(Settings& settings);
  bool is_hub_ready() const;
  const tools::Config& config() const { return config_; }
  const Clocks& clocks() const { return clocks_; }
  bool fakes_clocks() const { return options_.everything && clocks_.has_library(); }

  /// With `mounts_files`, its log and checkpoints are faulty files until it ends.
  Status start(std::uint32_t server, bool mounts_files = false);
  void signal(std::uint32_t server, int signal);
  /// Succeeds once the process is gone, and the kernel has finished its writes.
  Status check_ended(std::uint32_t server) const;
  /// Notices the processes that have ended, and fails if one did so by itself or badly.
  Status reap();
  /// Succeeds if each of its nodes reports that it does its full part.
  Status check_health(std::uint32_t server) const;

  /// Starts a command of the program on this cluster. Only one runs at a time.
  void start_tool(const std::string& name, std::vector<std::string> arguments);
  bool is_tool_running() const { return !tool_.empty(); }
  std::string last_line_of(const std::string& name) const;
  /// The node is about to leave the cluster, so it is no longer checked.
  void forget_node(const std::string& name);

  /// The log comes first, and then the checkpoint of each replica.
  std::vector<std::string> data_files(std::uint32_t server) const;
  std::span<const std::unique_ptr<FaultyFile>> faulty_files(std::uint32_t server) const {
    return faulty_files_[server];
  }
  std::uint64_t count_log_lines(std::string_view text) const;
  /// Adds what the replicas' workers have counted since the last call. It misses what a server
  /// has counted between that call and its end.
  void add_worker_counts(std::map<std::string, std::uint64_t>& counts);

 private:
  void apply(Settings& settings, std::uint32_t groups);

  const RunOptions& options_;
  const Network& network_;
  const Clocks clocks_;
  std::map<std::string, std::uint64_t> last_counts_;  // by node and counter
  tools::Config config_;
  std::vector<tools::Server> servers_;
  std::string tool_;
  pid_t terminating_ = 0;  // the process that got SIGTERM
  std::set<std::uint32_t> founded_;
  std::map<std::string, std::uint32_t> ending_;  // the servers that were told to end, by name
  std::array<std::vector<std::unique_ptr<FaultyFile>>, kServers> faulty_files_;
  tools::ProcessFamily family_;  // It is destroyed first, because its processes use those files.
};

}  // namespace annulus::chaos
