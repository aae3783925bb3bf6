// One value from the log of a continuous backup, unpacked, with the list of its commands.
#pragma once

#include <span>
#include <vector>

#include "consensus/learner/delivery.h"
#include "recovery/archive/archive_log.h"
#include "statemachine/batch/packed_batch.h"

namespace annulus::tools {

class RecordedBatch {
 public:
  /// Replaces the content by a copy of the record.
  void assign(const recovery::ArchiveRecord& record);
  /// Makes the commands from `first` on malformed, so that they change nothing. The batch keeps its
  /// index, and the others therefore take the same path through the engine as on the replicas.
  void disable_from(std::uint32_t first);

  const consensus::Delivery& delivery() const { return delivery_; }
  std::int64_t time_us() const { return time_us_; }
  /// They lie in the bytes of the delivery. A value that is no batch has none.
  std::span<const statemachine::Command> commands() const { return {commands_.data(), count_}; }

 private:
  statemachine::BatchUnpacker unpacker_{1};
  consensus::Delivery delivery_;
  std::int64_t time_us_ = 0;
  std::vector<statemachine::Command> commands_{statemachine::kCommandsPerBatchMax};
  std::uint32_t count_ = 0;
};

/// Returns null unless it is a system command of this kind that begins with a whole `Body`.
template <typename Body>
const Body* system_body(const statemachine::Command& command, statemachine::SystemCommand kind) {
  const bool matches = command.header->service == statemachine::kSystemService &&
                       command.header->flags == 0 && command.body.size() >= sizeof(Body) &&
                       command.body[0] == static_cast<std::byte>(kind);
  return matches ? reinterpret_cast<const Body*>(command.body.data()) : nullptr;
}

}  // namespace annulus::tools
