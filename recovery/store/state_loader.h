// Loads a checkpoint of any version into the state of a replica that has not started yet.
// CheckpointFile::open() uses it.
#pragma once

#include <memory>
#include <optional>

#include "recovery/import/old_checkpoint.h"
#include "recovery/store/checkpoint_sink.h"
#include "statemachine/storage/importer.h"
#include "statemachine/storage/state_parts.h"

namespace annulus::recovery {

class StateLoader final : public CheckpointSink {
 public:
  StateLoader(const statemachine::StateParts& state, std::uint32_t partitions)
      : state_(state), partitions_(partitions) {}

  void begin(const CheckpointHead& head) override;
  Status add(const CheckpointSegment& segment, std::span<const std::byte> bytes) override;
  Status end() override;
  void give_up() override;

  /// After end(): null unless the state has key classes that are ahead of the head's instance.
  std::unique_ptr<statemachine::Importer> take_importer() {
    return old_ ? old_->take_importer() : nullptr;
  }

 private:
  const statemachine::StateParts state_;
  const std::uint32_t partitions_;
  std::optional<OldCheckpoint> old_;  // empty for the current version
};

}  // namespace annulus::recovery
