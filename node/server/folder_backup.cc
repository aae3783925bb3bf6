#include "node/server/folder_backup.h"

#include <chrono>
#include <cstdio>
#include <filesystem>
#include <sstream>

#include "dataplane/hash.h"
#include "node/assembly/backup_build.h"
#include "node/assembly/node_checkpoint.h"
#include "node/assembly/restore.h"
#include "node/server/process/signals.h"

namespace annulus::tools {
namespace {

bool has_folder_backup(const Config& config) {
  std::error_code ignored;
  return config.cluster.durability == Durability::kDisk && is_restored_id(config.cluster.id) &&
         std::filesystem::exists(folder_backup_path(config), ignored);
}

Status restore_from_folder(const Config& config, const NodeConfig& node) {
  const auto backup = recovery::Backup::open(folder_backup_path(config));
  if (!backup) return backup.error();
  if (Status fits = expect_restorable(config, backup->manifest()); !fits) return fits;
  std::printf("%s: restores the backup that was taken at %s\n", node.name.c_str(),
              backup->manifest().time.c_str());
  std::fflush(stdout);
  auto notified = std::chrono::steady_clock::now();
  const recovery::BackupProgress progress = [&notified](std::uint64_t /*bytes*/) {
    const auto now = std::chrono::steady_clock::now();
    if (now - notified < std::chrono::seconds(10)) return;
    notified = now;
    extend_manager_timeout();
  };
  if (node.kind == NodeKind::kReplica) {
    if (Status same = expect_accepted_build(config.cluster, *backup); !same) return same;
    if (Status intact = backup->verify(progress); !intact) return intact;
  }
  return restore_directories(config.cluster, {&node, 1}, *backup, progress);
}

}  // namespace

std::string folder_backup_path(const Config& config) {
  std::string members = std::to_string(config.cluster.id);
  for (const NodeConfig& node : config.cluster.nodes) {
    if (node.kind != NodeKind::kReplica) continue;
    members.append(node.joins ? "+" : " ").append(std::to_string(raw(node.id)));
  }
  std::ostringstream name;
  name << "backup-" << std::hex
       << (dataplane::hash_bytes(std::as_bytes(std::span(members))) >> 32U);
  return std::filesystem::path(config.path).replace_filename(name.str());
}

consensus::Instance folder_backup_instance(const Config& config) {
  if (!has_folder_backup(config)) return {};
  const auto manifest = recovery::read_manifest(folder_backup_path(config));
  return manifest ? manifest->instance : consensus::Instance{};
}

Status restore_empty_replicas(const Config& config, const Server& server) {
  if (!has_folder_backup(config)) return {};
  for (const NodeConfig& node : server.nodes) {
    if (node.kind != NodeKind::kReplica || node.standby || node.directory.empty() ||
        !checkpoint_is_unused(node)) {
      continue;
    }
    if (const Status restored = restore_from_folder(config, node); !restored) {
      return Error{restored.error().message + "\nIf the restored cluster has already run, delete " +
                   folder_backup_path(config) + ", and " + node.name +
                   " gets its state from the other replicas"};
    }
  }
  return {};
}

Status restore_founder(const Config& config, const NodeConfig& acceptor) {
  CHECK(acceptor.kind == NodeKind::kAcceptor);
  return restore_from_folder(config, acceptor);
}

}  // namespace annulus::tools
