#include "tools/cli/backup/restore_folder.h"

#include <algorithm>
#include <cstdio>
#include <filesystem>
#include <set>
#include <sstream>

#include "dataplane/hosts/host_id.h"
#include "dataplane/quoting.h"
#include "node/assembly/backup_build.h"
#include "node/assembly/recorded_settings.h"
#include "node/assembly/restore.h"
#include "node/assembly/restored_groups.h"
#include "node/config/initial_members.h"
#include "node/config/partitions.h"
#include "node/config/program_name.h"
#include "node/config/restored_config.h"
#include "node/config/secret_file.h"
#include "node/server/folder_backup.h"
#include "recovery/directory.h"
#include "tools/cli/backup/verification.h"

namespace annulus::tools {
namespace {

namespace fs = std::filesystem;

/// Finds what the servers would refuse, while the old cluster can still be left running.
Status expect_startable(const Config& config, const recovery::Backup& backup) {
  if (const Status members = check_initial_members(config.cluster); !members) {
    return Error{members.error().message + ", or name the hosts of the new cluster"};
  }
  if (Status fits = expect_restorable(config, backup.manifest()); !fits) return fits;
  if (Status intact = verify_and_describe(backup); !intact) return intact;
  if (const auto first = first_configuration(config.cluster, backup); !first) return first.error();
  for (const NodeConfig& node : config.cluster.nodes) {
    if (node.kind != NodeKind::kReplica) continue;
    if (const auto root = root_for(config.cluster, node, backup); !root) return root.error();
  }
  return {};
}

bool runs_on_loopback(const ClusterConfig& cluster) {
  return is_loopback_host(dataplane::host_text(cluster.nodes.front().address.address));
}

/// Returns the files that the configuration expects in its own folder. Those of TLS may differ
/// between machines, and must then not be overwritten with the ones from here.
std::set<std::string> names_in_folder(const Config& config) {
  std::set<std::string> paths{config.cluster.secret_file};
  for (const NodeConfig& node : config.cluster.nodes) {
    paths.insert({node.password_file, node.sentinel.password_file});
    if (!runs_on_loopback(config.cluster)) continue;
    paths.insert({node.tls.cert_file, node.tls.key_file, node.tls.client_ca_file});
  }
  const std::string folder = resolve_secret_path(config.path, "");
  std::set<std::string> names;
  for (const std::string& path : paths) {
    if (!path.starts_with(folder)) continue;
    const std::string name = fs::path(path.substr(folder.size())).lexically_normal();
    if (!name.starts_with("../")) names.insert(name);
  }
  return names;
}

Status copy_into_folder(const fs::path& from, const fs::path& to) {
  std::error_code failure;
  fs::create_directories(to.parent_path(), failure);
  if (!failure) fs::copy_file(from, to, failure);
  if (!failure) return {};
  return Error{from.string() + ": cannot be copied to " + to.string() + ": " + failure.message()};
}

/// Data files never change, so they are linked where that is possible.
Status copy_backup(const recovery::Backup& backup, const fs::path& to) {
  const fs::path from = backup.directory();
  std::error_code failure;
  if (fs::create_directory(to, failure)) fs::permissions(to, fs::perms::owner_all, failure);
  if (failure) return Error{to.string() + ": cannot be created: " + failure.message()};
  for (const recovery::BackupFile& file : backup.manifest().files) {
    const std::string name = recovery::backup_file_name(file.number);
    if (!fs::is_symlink(from / name, failure)) {
      fs::create_hard_link(from / name, to / name, failure);
      if (!failure) continue;
    }
    if (Status copied = copy_into_folder(from / name, to / name); !copied) return copied;
  }
  return copy_into_folder(from / recovery::kManifestName, to / recovery::kManifestName);
}

/// The configuration comes last, so no server starts from an unfinished folder.
Status fill_folder(const Config& old, const RestoredFile& file, const recovery::Backup& backup,
                   const fs::path& folder, bool accepts_build) {
  Status status = copy_into_folder(old.path, folder / "previous.toml");
  for (const std::string& name : names_in_folder(file.config)) {
    if (status) status = copy_into_folder(resolve_secret_path(old.path, name), folder / name);
  }
  const fs::path copy = folder_backup_path(file.config);
  if (status) status = copy_backup(backup, copy);
  if (status && accepts_build) {
    status = write_durably(copy / acceptance_file_name(backup.manifest()), "");
  }
  if (status) status = write_durably(file.config.path, file.text);
  return status ? recovery::sync_directory(folder) : status;
}

/// The kernel does not have the address of a DPDK port, so the Redis port's is tried instead.
std::string login_host(const ClusterConfig& cluster, const ServerConfig& server) {
  const NodeConfig& node = *cluster.find(server.nodes.back());
  if (cluster.transport != TransportKind::kDpdk) return dataplane::host_text(node.address.address);
  if (!node.sentinel.announce_host.empty()) return node.sentinel.announce_host;
  return dataplane::is_wildcard(node.listen.address) ? server.name
                                                     : dataplane::host_text(node.listen.address);
}

void print_restored_groups(const ClusterConfig& cluster, const recovery::Manifest& manifest) {
  for (const NodeConfig& node : cluster.nodes) {
    if (node.kind != NodeKind::kReplica || manifest.groups.size() == 1) continue;
    std::printf("%s: begins with partitions %s\n", node.name.c_str(),
                partitions_text(partitions_of(groups_for(cluster, node, manifest))).c_str());
  }
}

}  // namespace

void print_restore_steps(const Config& config, const std::string& folder, bool has_new_hosts) {
  const ClusterConfig& cluster = config.cluster;
  std::vector<ServerConfig> servers = cluster.servers;
  for (const NodeConfig& node : cluster.nodes) {
    if (cluster.server_of(node.name) == nullptr) servers.push_back({node.name, {node.name}});
  }
  servers.append_range(cluster.standby_servers);
  const fs::path copy = folder_backup_path(config);
  const bool on_disk = cluster.durability == Durability::kDisk;
  const bool uses_units = on_disk && !runs_on_loopback(cluster);
  std::ostringstream out;
  out << "Wrote the new cluster's folder to " << folder << ".\n\n"
      << (uses_units ? "Copy it to each server, and restart that:\n"
                     : "Stop the old servers, and start each with this folder:\n");
  for (const ServerConfig& server : servers) {
    if (!uses_units) {
      out << "  " << program_name() << " node --config " << shell_path(config.path) << " --name "
          << server.name << (on_disk ? " --auto" : " --restore " + shell_path(copy.string()))
          << " &\n";
      continue;
    }
    const std::string login = "root@" + login_host(cluster, server);
    const std::string unit =
        (cluster.transport == TransportKind::kDpdk ? "annulus-dpdk@" : "annulus@") + server.name;
    out << "  rsync -rp " << shell_path(folder) << "/ " << login << ":/etc/annulus && ssh " << login
        << " '" << (has_new_hosts ? "systemctl enable " + unit + "; " : "") << "systemctl restart "
        << unit << "'\n";
  }
  if (uses_units) {
    out << "Without the package's unit, start each with:\n  " << program_name()
        << " node --name NAME --auto\n";
  }
  out << "\nThe cluster serves once most have started. Then delete " << folder
      << ", from which two new machines could begin again. When `" << program_name()
      << " cluster wait` succeeds, delete " << copy.filename().string() << " from every server.\n";
  if (on_disk) out << "The old data stays where previous.toml names it, until you delete it.\n";
  std::fputs(out.str().c_str(), stdout);
}

Result<Config> write_restore_folder(const Config& old, const recovery::Backup& backup,
                                    std::vector<NewServer> servers, const std::string& folder,
                                    bool accepts_build) {
  const auto file = plan_restored_file(old, backup.manifest(), std::move(servers), folder);
  Status status = file ? expect_startable(file->config, backup) : file.error();
  if (!status) {
    return Error{
        "nothing was written, because the backup cannot be restored with the settings of " +
        old.path + ":\n" + status.error().message};
  }
  std::error_code failure;
  if (!fs::create_directory(folder, failure)) {
    return Error{folder + ": " +
                 (failure ? "cannot be created: " + failure.message() : "exists already") +
                 "; name a new folder with --to"};
  }
  status = fill_folder(old, *file, backup, folder, accepts_build);
  if (!status) {
    fs::remove_all(folder, failure);
    return status.error();
  }
  print_restored_groups(file->config.cluster, backup.manifest());
  return file->config;
}

}  // namespace annulus::tools
