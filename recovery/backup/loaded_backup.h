// The state of one group of a backup, loaded into services outside of any cluster, so that a tool
// can change it and write it as another backup. All calls block.
#pragma once

#include <cstdint>
#include <vector>

#include "recovery/backup/backup_writer.h"
#include "statemachine/execution/engine.h"

namespace annulus::recovery {

class LoadedBackup {
 public:
  /// `options` are those of a replica with one worker. The services are empty, and outlive this.
  LoadedBackup(const statemachine::EngineOptions& options,
               const std::vector<statemachine::Service*>& services)
      : engine_(options, services, {deliveries_, replies_, proposals_, &exchange_}) {}

  /// Call it once. It fails where a replica would refuse the state. The bytes reported to
  /// `progress` add up to GroupRoot::extent_bytes().
  Status load(const Backup& backup, const GroupRoot& root, const BackupProgress& progress);
  /// Adds an image of each unit as it is now to the writer, and returns the root that lists them.
  Result<GroupRoot> save(BackupWriter& writer);

 private:
  void turn();
  Status load_unit(const Backup& backup, std::uint32_t unit, const StoredUnit& stored,
                   const BackupProgress& progress);
  Status take_step(statemachine::LoadStep step);
  Status save_image(std::uint32_t unit, BackupWriter& writer, Catalog& catalog);

  dataplane::SpscRing<consensus::Delivery> deliveries_{2};
  consensus::ReplyRings replies_{2};
  dataplane::SpscRing<consensus::Proposal> proposals_{8};
  consensus::StateExchange exchange_;
  statemachine::Engine engine_;
  consensus::Instance instance_{};
};

}  // namespace annulus::recovery
