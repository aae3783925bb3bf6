// The state of one group of a backup, loaded into a replica's engine outside of any cluster. A tool
// can change it, execute decided values on it, and write it as another backup. All calls block.
#pragma once

#include <cstdint>
#include <functional>
#include <vector>

#include "recovery/backup/backup_writer.h"
#include "statemachine/execution/engine.h"

namespace annulus::recovery {

class LoadedBackup {
 public:
  /// `options` are those of a replica with one worker. The services are empty, and outlive this.
  LoadedBackup(const statemachine::EngineOptions& options,
               const std::vector<statemachine::Service*>& services)
      : engine_(options, services, {deliveries_, replies_, proposals_, &exchange_}),
        support_(options.support) {}

  /// Call this or copy() once. It fails where a replica would refuse the state. The bytes reported
  /// to `progress` add up to GroupRoot::extent_bytes().
  Status load(const Backup& backup, const GroupRoot& root, const BackupProgress& progress);
  Status copy(LoadedBackup& source);
  /// Adds an image of each unit as it is now to the writer, and returns the root that lists them.
  Result<GroupRoot> save(BackupWriter& writer);

  /// Executes the next value that concerns the group. It fails if this program lacks the versions.
  Status execute(consensus::Delivery delivery);
  /// Passes over values that do not concern the group.
  void skip_to(consensus::Instance instance) { instance_ = instance; }
  /// Says which side the group takes in a split or a merge. A replica has that from the members.
  void assign(const consensus::PartitionBoard::Assigned& role) {
    exchange_.partitions().assign(role);
  }
  /// Completes a merge that both groups have just executed.
  Status take_over(LoadedBackup& givers);

  const statemachine::EngineState& state() { return engine_.state().engine; }
  statemachine::StateHashes hashes();

 private:
  /// It gets the parts of an image, each behind room for an extent's hash.
  using ImageSink = std::function<Status(std::span<std::byte> stored)>;

  void turn();
  Status begin_load(const Catalog& catalog);
  Status load_unit(const Backup& backup, std::uint32_t unit, const StoredUnit& stored,
                   const BackupProgress& progress);
  Status load_images_of(LoadedBackup& source);
  Status take_step(statemachine::LoadStep step);
  Catalog begin_images();
  Status read_image(std::uint32_t unit, const ImageSink& sink);

  dataplane::SpscRing<consensus::Delivery> deliveries_{2};
  consensus::ReplyRings replies_{2};
  dataplane::SpscRing<consensus::Proposal> proposals_{8};
  consensus::StateExchange exchange_;
  statemachine::Engine engine_;
  const consensus::VersionSupport support_;
  consensus::Instance instance_{};
  std::vector<std::byte> pack_;
};

}  // namespace annulus::recovery
