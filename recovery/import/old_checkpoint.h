// Loads a checkpoint of a version up to 4. Its first part has the sessions and whatever belongs to
// no key class. Key classes may follow, each as of a later instance, and then the sessions once
// more as of the last instance.
#pragma once

#include <cstdint>
#include <map>
#include <memory>
#include <vector>

#include "recovery/import/class_importer.h"
#include "recovery/import/old_format.h"
#include "recovery/import/old_sessions.h"
#include "recovery/store/root_writer.h"
#include "statemachine/execution/engine.h"
#include "statemachine/storage/state_parts.h"

namespace annulus::recovery {

/// Loads the checkpoint of `head_block` into an engine that has not had a turn, and describes it in
/// `found`. The result is empty if it is intact, and otherwise says what is damaged; the engine is
/// empty then. It fails if the checkpoint does not fit.
Result<std::string> import_checkpoint(Disk& disk, std::span<const std::byte> head_block,
                                      std::uint32_t partitions, statemachine::Engine& engine,
                                      FoundRoot& found);

class OldCheckpoint {
 public:
  /// `state` has just been cleared. `partitions` is 1 unless the cluster's state is divided.
  OldCheckpoint(const statemachine::StateParts& state, const CheckpointHead& head,
                std::uint32_t partitions);

  /// Takes the entries of the list in their order. `bytes` is empty for an empty key class.
  Status add(const CheckpointSegment& segment, std::span<const std::byte> bytes);
  Status end();
  /// After end(): null unless the checkpoint was saved by class.
  std::unique_ptr<statemachine::Importer> take_importer() { return std::move(importer_); }

 private:
  struct SavedClass {
    consensus::Instance position{};
    std::vector<statemachine::SegmentId> segments;
  };
  struct SavedService {
    std::vector<SavedClass> classes;
    std::uint64_t weight = 0;  // as of the last instance
  };

  Status end_first_part();
  Status add_class(const CheckpointSegment& segment, std::span<const std::byte> bytes);
  Status add_weight(std::uint8_t service, std::span<const std::byte> bytes);
  Status adopt_classes(std::uint8_t service, const SavedService& saved) const;

  const statemachine::StateParts state_;
  const consensus::Instance first_instance_;
  const consensus::Instance last_instance_;
  SegmentKind part_ = SegmentKind::kFirst;
  const bool has_directory_;  // Version 4 has the sessions as a root does, cut into segments.
  std::vector<std::byte> directory_;
  OldSessions first_sessions_;
  OldSessions last_sessions_;
  std::map<std::uint8_t, SavedService> by_class_;
  std::unique_ptr<statemachine::Importer> importer_;
};

}  // namespace annulus::recovery
