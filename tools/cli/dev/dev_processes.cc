// `annulus dev --processes`: starts the processes, says which have ended and what the others
// warn of, stops them all.
#include <cstdio>
#include <filesystem>
#include <fstream>
#include <map>

#include "tools/cli/command_line.h"
#include "tools/cli/dev/dev.h"
#include "tools/cli/process/log_channel.h"
#include "tools/cli/process/signals.h"

namespace annulus::tools {
namespace {

/// What nodes write to their logs, and a person should hear of: warnings once the cluster serves,
/// and errors from the start, for a node may fail while the others get ready without it.
class Warnings {
 public:
  Warnings(const ProcessFamily& family, const ClusterConfig& cluster) {
    for (const Server& server : servers_of(cluster)) {
      Log& log = logs_[server.name];
      log.path = family.log_path(server.name);
      log.served = std::ifstream(log.path, std::ios::ate | std::ios::binary).tellg();
      if (family.pid(server.name) == 0) log.told = log.served;  // watch_start() has said why
    }
  }

  void tell() {
    for (auto& [name, log] : logs_) {
      std::ifstream file(log.path, std::ios::binary);
      file.seekg(log.told);
      // A line that does not end yet is for the next time.
      for (std::string line; std::getline(file, line) && !file.eof(); log.told = file.tellg()) {
        line = std::string(without_timestamp(line));
        const bool warns = line.starts_with("warning: ") && log.told >= log.served;
        if (!warns && !line.starts_with("error: ")) continue;
        std::printf("%s: %s\n", name.c_str(), line.c_str());
        std::fflush(stdout);
      }
    }
  }

 private:
  struct Log {
    std::string path;
    std::streamoff served = 0;
    std::streamoff told = 0;
  };
  std::map<std::string, Log> logs_;
};

std::string restart_command(const ProcessCluster& cluster, const std::string& process) {
  std::string command = program_name();
  if (process != "hub")
    return command + " node --config " + cluster.config().path + " --name " + process;
  for (const std::string& word : cluster.hub_arguments()) command += " " + word;
  return command;
}

/// The nodes write their files again if the directory is deleted, but these are of no use without
/// the configuration.
void restore_config(const ProcessCluster& cluster) {
  const std::string& path = cluster.config().path;
  std::error_code failure;
  if (std::filesystem::exists(path, failure) || !cluster.write_config()) return;
  std::printf("warning: %s was deleted or moved, and has been written again\n", path.c_str());
}

}  // namespace

Status run_dev_processes(const ProcessClusterOptions& options, const StopSignals& signals) {
  auto prepared = ProcessCluster::prepare(options);
  if (!prepared) return prepared.error();
  const ProcessCluster& cluster = prepared.value();
  ProcessFamily family(cluster.directory(), options.death_signal);
  if (Status started = cluster.start(family, signals); !started) return started;
  if (options.memif && options.hub_ports_more != 0) {
    const NodeConfig client = extra_client(cluster.config().cluster, cluster.directory());
    std::printf("a client may have address %s and device %s\n",
                dataplane::to_string(client.address).c_str(), client.device.c_str());
  }
  Warnings warnings(family, cluster.config().cluster);
  std::printf("ready\n");
  std::fflush(stdout);
  do {
    if (options.disk) restore_config(cluster);
    warnings.tell();
    for (std::string ended; !(ended = family.reap()).empty();) {
      warnings.tell();
      std::printf("%s has ended; start it again with: %s\n", ended.c_str(),
                  restart_command(cluster, ended).c_str());
    }
    std::fflush(stdout);
  } while (!signals.wait(200));
  return {};
}

}  // namespace annulus::tools
