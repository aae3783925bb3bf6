// Brings key classes that were saved as of different instances up to the last of them, by executing
// each logged write on the classes that do not contain it. OldCheckpoint makes it, and the engine
// then owns it.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <vector>

#include "recovery/import/old_sessions.h"
#include "statemachine/batch/packed_batch.h"
#include "statemachine/import/importer.h"
#include "statemachine/on_demand.h"
#include "statemachine/storage/state_parts.h"

namespace annulus::recovery {

class ClassImporter final : public statemachine::Importer {
 public:
  /// For each service that was saved by class, the instance of each class. They never descend.
  using Positions = std::map<std::uint8_t, std::vector<consensus::Instance>>;

  /// `last_sessions` are as of `through`. They have the answers of the writes before it, which
  /// cannot be computed from classes that are ahead.
  ClassImporter(const statemachine::StateParts& state, Positions positions,
                consensus::Instance through, OldSessions last_sessions);

  consensus::Instance through() const override { return through_; }
  bool replay(const consensus::Delivery& delivery, Job job) override;
  void finish() override;

 private:
  void replay_command(const statemachine::Command& command, const statemachine::BatchHeader& batch,
                      consensus::Instance instance, Job& job);
  void execute(consensus::Instance instance, const statemachine::AtomicCommand& command, Job& job);
  void execute_part(consensus::Instance instance, const statemachine::AtomicCommand& command,
                    bool in_group);

  const statemachine::StateParts state_;
  const Positions positions_;
  const consensus::Instance through_;
  const OldSessions last_sessions_;
  statemachine::BatchUnpacker unpacker_{1};
  std::vector<statemachine::Command> commands_{statemachine::kCommandsPerBatchMax};
  std::vector<std::uint32_t> classes_;  // of the current command
  std::vector<std::byte> reply_;        // which nobody reads
};

}  // namespace annulus::recovery
