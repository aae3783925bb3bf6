// The services and the engine of one group of replicas, outside of any cluster. The commands that
// convert or replay a backup use it.
#pragma once

#include "node/config.h"
#include "node/services.h"
#include "recovery/backup/loaded_backup.h"

namespace annulus::tools {

class OfflineReplica {
 public:
  /// `services` are those of the cluster, and are empty.
  OfflineReplica(const ClusterConfig& cluster, Services services);
  explicit OfflineReplica(const ClusterConfig& cluster)
      : OfflineReplica(cluster, service_factory(cluster.services)()) {}

  /// Shows its progress under the name `activity`.
  Status load(const recovery::Backup& backup, const char* activity, std::size_t group = 0);
  statemachine::Service& service(std::uint8_t id) { return *services_[id]; }
  recovery::LoadedBackup& engine() { return engine_; }

 private:
  Services services_;
  recovery::LoadedBackup engine_;
};

}  // namespace annulus::tools
